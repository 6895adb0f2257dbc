//! The counter at which a person on the host asks for a hold, or for its end. It writes down what is
//! asked; who touches the member does the rest, and the answers say how far it has come.

use std::path::PathBuf;

use quorate_attest::id::Nonce;
use quorate_attest::id::Sentence;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::judge::Who;
use super::keeper::GatekeeperHalt;
use super::wire::Answer;
use crate::host::clock::Clock;
use crate::host::held;
use crate::host::hold::{Hold, Stage, Standstill, Told, readmission};
use crate::journal::JournalHandle;
use crate::log::trust::View;

/// What holds are made of, in an agent that stops its member and sees how it is.
#[derive(Debug, Clone)]
pub struct Holding {
    /// Where `gate.held` lies.
    pub data_dir: PathBuf,
    /// What was measured of the member.
    pub standstill: watch::Receiver<Standstill>,
    /// What the coordinators have heard of it.
    pub told: watch::Receiver<Option<Told>>,
    /// Whether this agent can stop its member and see how it is. A hold that stands is released without.
    pub can_hold: bool,
}

/// How far a hold has come, as a person sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Progress {
    /// There is none.
    Free,
    /// It is written down; the member may still run.
    Stopping,
    /// The member does not run. No coordinator has heard of it yet.
    Stopped,
    /// The fact is signed, and coordinators hold it.
    Signed,
    /// The fact is withdrawn; the member may not start yet.
    Releasing,
}

/// All that an answer needs.
pub(super) struct Counter<'a> {
    pub(super) who: &'a Who,
    pub(super) journal: &'a JournalHandle,
    pub(super) clock: &'a Clock,
    pub(super) view: &'a watch::Receiver<View>,
    pub(super) holding: Option<&'a Holding>,
}

impl Counter<'_> {
    /// Holds the member: in the journal, then for the gates, before anything is stopped.
    pub(super) async fn hold(&self, reason: &str) -> Result<Answer, GatekeeperHalt> {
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
        if let Err(failure) = getrandom::fill(&mut bytes) {
            return failed(format!("cannot draw a nonce: {failure}"));
        }
        let (cluster, member) = (self.who.cluster.clone(), self.who.member.clone());
        let known = self.view.borrow().history().map(|log| readmission(log, &cluster, &member));
        let Some(readmission) = known else {
            return failed("this agent knows nothing of the log yet: ask again".into());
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
            // One that is on its way out is no ground for anything any more: this is a new one.
            let is_over = |held: &&Hold| matches!(held.stage, Stage::Releasing(_));
            let standing = journal.held().filter(|held| !is_over(held)).cloned();
            let hold = standing.unwrap_or(asked);
            journal.hold(Some(&hold)).map(|()| hold)
        });
        let hold = held.await??;
        if let Err(failure) = held::write(&holding.data_dir, &hold) {
            return failed(format!("gate.held cannot be written: {failure}"));
        }
        tracing::warn!(member = %hold.member, reason = %hold.reason.to_text(), "it is held stopped");
        self.standing().await
    }

    /// Begins the release, unless the log buries the member.
    pub(super) async fn release(&self) -> Result<Answer, GatekeeperHalt> {
        if self.holding.is_none() {
            return Ok(self.cannot());
        }
        let dead = {
            let view = self.view.borrow();
            let history = view.history();
            history.is_some_and(|log| log.tombstoned(&self.who.cluster).contains(&self.who.member))
        };
        if dead {
            let member = &self.who.member;
            let why = format!("{member} is declared dead or fenced: only `readmit` brings it back");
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

    /// How far it has come.
    pub(super) async fn standing(&self) -> Result<Answer, GatekeeperHalt> {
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
        Ok(Answer::Hold { progress, hold: Some(hold.text()) })
    }

    fn cannot(&self) -> Answer {
        let member = &self.who.member;
        let why = format!(
            "this agent cannot stop {member} and measure that it did: its configuration has neither \
             [member_process], nor [adapter.systemd] unit with [probe] address"
        );
        Answer::Failed { why }
    }
}
