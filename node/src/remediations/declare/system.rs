//! What a declaration asks of a system, beyond the steps of [`StartAlone`].

use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{ProposalId, Word};
use quorate_attest::reading::Reading;
use quorate_attest::start::StartKind;

use crate::action::alone::{Attempt, Flaw, StartAlone};
use crate::action::{Action, Declared, Preflight, PrepareRefused, Prepared, Witness};
use crate::member::copies::Copies;
use crate::probe::{Presence, Probe};

/// The occasion of an examination.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Occasion<'a> {
    /// A vote or a claim.
    Prepare,
    /// Operators will see the result, so slow checks and warnings are worth their time.
    Preflight,
    /// The member is stopped next. The earlier witness stays, so only the conditions count.
    Again(&'a Prepared),
}

/// A request for a system's own checks.
#[derive(Debug)]
pub(crate) struct Request<'a> {
    pub(crate) action: &'a Action,
    pub(crate) declared: &'a Declared,
    /// Whether this agent's member is the survivor.
    pub(crate) survives: bool,
    pub(crate) occasion: Occasion<'a>,
    /// The caller's deadline.
    pub(crate) deadline: Duration,
    /// The time limit of one call.
    pub(crate) ask: Duration,
    /// The bytes that the forensic copy needs; 0 without one.
    pub(crate) copy_bytes: u64,
}

/// Whether another member answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Liveness {
    /// It does, and knows a leader.
    WithLeader,
    /// It accepts connections, and is not known to have a leader.
    Alone,
    /// It accepts no connection.
    No,
    /// It cannot be asked from here.
    Unknown,
}

impl Liveness {
    /// Asks by the member's `probe`, if it has one.
    pub(crate) async fn by(probe: Option<Probe>, limit: Duration) -> Self {
        let Some(probe) = probe else { return Self::Unknown };
        if probe.presence(limit).await == Presence::Somebody { Self::Alone } else { Self::No }
    }

    /// Returns a predicate for a message about the member.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::WithLeader => "answers and knows a leader",
            Self::Alone => "accepts connections",
            Self::No => "does not answer",
            Self::Unknown => "cannot be asked",
        }
    }
}

/// A system whose cluster can be declared dead.
#[async_trait]
pub(crate) trait Declarable: StartAlone {
    /// Takes the witness and checks the system's own preconditions. The estimate leaves the copy out.
    async fn examine(&self, request: &Request<'_>) -> Result<(Witness, Preflight), PrepareRefused>;

    /// Reads the position from a witness, and the history if the system [has one](super::survivor::Histories).
    fn kept(&self, witness: &Witness) -> Result<Reading, String>;

    /// Asks another member for a sign of life.
    async fn liveness(&self, member: &str, limit: Duration) -> Liveness;

    /// Returns all that a forensic copy covers; `None` if [`StartAlone::stage`] has yet to create it.
    async fn copies(&self) -> Result<Option<Copies>, String>;

    /// Returns the agent's configuration file, for the gate, if the member can go on alone without a restart now.
    async fn stays_running(&self, _start: Option<StartKind>) -> Option<PathBuf> {
        None
    }

    /// Reads the stopped member's position, if `witness` has it only from the agent's memory.
    async fn read_again(&self, _witness: &Witness) -> Option<u64> {
        None
    }

    /// Returns whether [`StartAlone::before`] changes the data.
    fn changes_data(&self, _start: Option<StartKind>) -> bool {
        false
    }

    /// Durably notes the copy from before such a change, if an ordinary start on the changed data could found a
    /// cluster. The system's part in the gate refuses that start, and removes the note at the start alone.
    fn set_unfinished(&self, _copy: Option<ProposalId>) -> Result<(), String> {
        Ok(())
    }

    /// Reads that note.
    fn unfinished(&self) -> Option<ProposalId> {
        None
    }

    /// Asks the started member for the id of its history, if its witness has none.
    async fn history(&self) -> Option<Word> {
        None
    }

    /// Compares the member's data with the witness, beyond its position, and describes the comparison.
    async fn holds(&self, _attempt: &Attempt, _within: Duration) -> Result<Option<String>, Flaw> {
        Ok(None)
    }

    /// Records what the member's later starts must know, once it serves alone.
    async fn note_success(&self) {}
}
