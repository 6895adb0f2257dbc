//! The member beside this agent, as the survivor of a declaration.

use std::path::Path;
use std::time::Duration;

use quorate_attest::id::{ProposalId, Word};
use quorate_attest::reading::declared::skip;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use quorate_member::copies::Copies;
use quorate_member::lineage::Lineage;
use quorate_member::primitive::alone::{AloneSettings, Attempt, Depth, Flaw, Seen, StartAlone};
use quorate_member::primitive::{Action, Declared, PrepareRefused};
use quorate_member::probe::Probe;
use quorate_member::service::Service;
use quorate_member::service::readiness::is_healthy;

use super::lineage::forked;
use super::old_data::OldData;
use super::restore::Restores;
use crate::action::{PermitOffers, Prepared};
use crate::observe::agent_state::AgentState;

/// The time limit of a status, where the caller has none.
const STATUS: Duration = Duration::from_secs(10);

/// A [`Declaration`](super::Declaration) for one request.
#[derive(Debug)]
pub(super) struct Survivor<'a> {
    pub(super) system: &'a dyn StartAlone,
    pub(super) settings: &'a AloneSettings,
    pub(super) member: &'a str,
    pub(super) service: Option<&'a Service>,
    pub(super) copies: &'a Copies,
    pub(super) agent: &'a AgentState,
    pub(super) permits: &'a PermitOffers,
    pub(super) lineage: &'a Lineage,
    pub(super) restores: &'a Restores,
    pub(super) old: OldData<'a>,
    /// The time limit of one call to a member.
    pub(super) ask: Duration,
}

/// Checks once that the started member is ready for [`StartAlone::after`].
pub(super) async fn is_up(
    system: &dyn StartAlone,
    probe: Option<&Probe>,
    attempt: &Attempt,
) -> Result<(), String> {
    if let Some(own) = probe {
        return is_healthy(own).await;
    }
    let seen = system.observe(attempt, Depth::Status, STATUS).await;
    seen.flaw.map_or(Ok(()), |flaw| Err(flaw.to_string()))
}

pub(super) fn parse(action: &Action) -> Result<Declared, PrepareRefused> {
    if action.kind != Kind::DeclareDead {
        return Err(PrepareRefused::KindUnknown { kind: action.kind });
    }
    action.declared().ok_or_else(|| action.refuse_param("survivor", "it is missing"))
}

impl Survivor<'_> {
    /// Returns the declaration that was `prepared`, and its start alone. Fails if the witness cannot be read.
    pub(super) fn attempt(
        &self,
        prepared: &Prepared,
        tag: Option<ProposalId>,
    ) -> Result<(Declared, Attempt), String> {
        let declared = parse(&prepared.action).map_err(|refused| refused.to_string())?;
        let (keys, Prepared { action, plan, witness, preconditions }) =
            (&self.settings.witness, prepared.clone());
        if let Some(key) = keys.required.iter().find(|key| witness.get(key).value().is_none()) {
            return Err(format!("the witness lacks the measurement `{key}`"));
        }
        let (kept, name) = (keys.data_in(&witness), plan.digest.to_string());
        Ok((declared, Attempt { witness, preconditions, name, kept, tag, ..Attempt::new(action) }))
    }

    pub(super) async fn status(&self, attempt: &Attempt) -> Seen {
        self.system.observe(attempt, Depth::Status, STATUS).await
    }

    /// Returns the agent's configuration file, for the gate, if the member can go on alone without a restart now.
    pub(super) async fn stays_running(&self, attempt: &Attempt) -> Option<&Path> {
        let config = self.settings.without_restart.as_deref()?;
        let answers = attempt.start != Some(StartKind::First)
            && !matches!(self.status(attempt).await.flaw, Some(Flaw::Silent(_)))
            && is_up(self.system, self.settings.probe.as_ref(), attempt).await.is_ok();
        answers.then_some(config)
    }

    /// Returns whether the data directory has yet to be created.
    pub(super) fn lacks_directory(&self) -> bool {
        self.settings.creates_directory && matches!(self.copies.data_dir.try_exists(), Ok(false))
    }

    /// Returns all that a forensic copy covers now.
    pub(super) async fn all_copies(&self) -> Result<Copies, String> {
        Ok(self.copies.clone().with_others(self.system.footprint(false).await?.copied))
    }

    /// Records that `decision` has left the history of the kept data for the one called `now`.
    pub(super) fn note_fork(
        &self,
        attempt: &Attempt,
        now: Option<Word>,
        decision: u64,
        counts_anew: bool,
    ) {
        let mut data = forked(attempt.kept.clone(), now, decision);
        data.forks
            .extend(attempt.skipped.as_ref().and_then(|it| skip(it.start, it.end - it.start)));
        if counts_anew {
            // Its positions compare with no earlier one, so only the end of the old history stays.
            data.forks.retain(|fork| Some(&fork.history) != attempt.kept.history.as_ref());
            data.forks.drain(..data.forks.len().saturating_sub(1));
        }
        self.lineage.adopt(data);
    }
}
