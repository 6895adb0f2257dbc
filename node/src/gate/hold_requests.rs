//! Handles an operator's requests to hold or release the member. It records the request and reports
//! progress; the work loop stops the member.

use std::path::PathBuf;

use quorate_attest::id::{Nonce, Sentence};
use quorate_member::host::clock::Clock;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::judge::Who;
use super::wire::Answer;
use crate::journal::{JournalHalt, JournalHandle};
use crate::log::trust::View;
use crate::state::held;
use crate::state::hold::{Hold, Stage, Standstill, StopDelivery, readmission};

/// The state that an agent needs to serve holds.
#[derive(Debug, Clone)]
pub struct Holding {
    /// The directory of `gate.held`.
    pub data_dir: PathBuf,
    /// The member's measured state.
    pub standstill: watch::Receiver<Standstill>,
    /// Its delivery to the coordinators.
    pub told: watch::Receiver<Option<StopDelivery>>,
    /// Whether this agent can stop its member and confirm it. A release does not need that.
    pub can_hold: bool,
}

/// The progress of a hold, as shown to operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Progress {
    /// There is none.
    Free,
    /// It is recorded; the member may still be running.
    Stopping,
    /// The member is stopped. No coordinator has the fact yet.
    Stopped,
    /// The fact is signed, and coordinators hold it.
    Signed,
    /// The fact is withdrawn; the member may not start yet.
    Releasing,
}

/// All that an answer needs.
pub(super) struct HoldRequests<'a> {
    pub(super) who: &'a Who,
    pub(super) journal: &'a JournalHandle,
    pub(super) clock: &'a Clock,
    pub(super) view: &'a watch::Receiver<View>,
    pub(super) holding: Option<&'a Holding>,
    /// Why the stop stays unconfirmed.
    pub(super) obstacle: Option<String>,
}

impl HoldRequests<'_> {
    /// Holds the member: in the journal, then for the gates, before anything is stopped.
    pub(super) async fn hold(&self, reason: &str) -> Result<Answer, JournalHalt> {
        let Some(holding) = self.holding.filter(|holding| holding.can_hold) else {
            return Ok(self.cannot());
        };
        let failed = |why: String| Ok(Answer::Failed { why });
        let reason = match Sentence::parse_reason(reason) {
            Ok(reason) => reason,
            Err(error) => return failed(error.to_string()),
        };
        let checked = self.view.borrow().history().map(|log| log.charter().check_reason(&reason));
        if let Some(Err(error)) = checked {
            return failed(error.to_string());
        }
        let mut bytes = [0; 16];
        if let Err(failure) = quorate_member::host::simulated::random(&mut bytes) {
            return failed(format!("cannot generate a nonce: {failure}"));
        }
        let (cluster, member) = (self.who.cluster.clone(), self.who.member.clone());
        let known = self.view.borrow().history().map(|log| readmission(log, &cluster, &member));
        let Some(readmission) = known else {
            return failed("this agent has not verified the log yet: try again".into());
        };
        let asked = Hold {
            cluster,
            member,
            readmission,
            since: self.clock.now(),
            reason,
            nonce: Nonce::from_bytes(bytes),
            stage: Stage::Holding,
        };
        let held = self.journal.with(move |journal| {
            let hold = asked.unless_standing(journal.held());
            journal.hold(Some(&hold)).map(|()| hold)
        });
        let hold = held.await??;
        if let Err(failure) = held::write(&holding.data_dir, &hold) {
            return failed(failure.to_string());
        }
        tracing::warn!(member = %hold.member, reason = %hold.reason.to_text(), "the member is held stopped");
        self.standing().await
    }

    /// Begins the release, unless the log buries the member.
    pub(super) async fn release(&self) -> Result<Answer, JournalHalt> {
        if self.holding.is_none() {
            return Ok(self.cannot());
        }
        let dead = {
            let view = self.view.borrow().clone();
            let history = view.history();
            history.is_some_and(|log| log.tombstoned(&self.who.cluster).contains(&self.who.member))
        };
        if dead {
            let member = &self.who.member;
            let why = format!(
                "{member} is declared dead or fenced: only `readmit`, or the start that has fenced \
                 it, brings it back"
            );
            return Ok(Answer::Failed { why });
        }
        let now = self.clock.now();
        let released = self.journal.with(move |journal| {
            let held = journal.held().filter(|held| held.stage == Stage::Holding).cloned();
            let Some(held) = held else { return Ok(()) };
            journal.hold(Some(&Hold { stage: Stage::Releasing(now), ..held }))
        });
        released.await??;
        self.standing().await
    }

    /// Returns the hold's progress.
    pub(super) async fn standing(&self) -> Result<Answer, JournalHalt> {
        let Some(holding) = self.holding else { return Ok(self.cannot()) };
        let Some(hold) = self.journal.with(|journal| journal.held().cloned()).await? else {
            return Ok(Answer::Hold { progress: Progress::Free, hold: None });
        };
        let stopped = Standstill::Stopped(Some(hold.digest()));
        let is_told = holding.told.borrow().is_some_and(|told| told.said == stopped && told.by > 0);
        let progress = match hold.stage {
            Stage::Releasing(_) => Progress::Releasing,
            Stage::Holding | Stage::Buried if *holding.standstill.borrow() != stopped => {
                Progress::Stopping
            }
            Stage::Holding | Stage::Buried if is_told => Progress::Signed,
            Stage::Holding | Stage::Buried => Progress::Stopped,
        };
        if let (Progress::Stopping, Some(obstacle)) = (progress, &self.obstacle) {
            let why = format!("{obstacle}; {} stays held, without a signed stop", self.who.member);
            return Ok(Answer::Failed { why });
        }
        Ok(Answer::Hold { progress, hold: Some(hold.text()) })
    }

    fn cannot(&self) -> Answer {
        let member = &self.who.member;
        let why = format!(
            "this agent cannot stop {member} and confirm the stop: its configuration has \
                 neither [member_process], nor [probe] address with [adapter.systemd] unit or \
                 [adapter.service]"
        );
        Answer::Failed { why }
    }
}
