//! A system's own actions, and its part in a restart, as primitives.
//!
//! A system measures and acts, and states what it finds as facts. The agent's procedure checks again before
//! the effect, limits the time, repeats the comparison and names the verdict, so these rules hold for
//! every system.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::remediation::Kind;
use tokio::time::Instant;

use super::step::{Done, Step, StepError};
use super::{Action, Precondition, Preflight, PrepareRefused, Witness};

/// The usual pause between two comparisons.
const PAUSE: Duration = Duration::from_millis(200);

/// The primitives of an action that one system defines.
///
/// For a restart, which the member's manager executes, they cover the member's data and its cluster. That
/// witness must not use the names of the manager's measurements.
#[async_trait]
pub trait Operations: Send + Sync + fmt::Debug {
    /// Takes the witness and the preconditions. No effect.
    ///
    /// It is called again right before the effect, with the first witness as `before`. The second
    /// witness is not used.
    async fn examine(
        &self,
        action: &Action,
        before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<Examined, PrepareRefused>;

    /// Makes the change, and may be dropped at any point. Before a restart, it lets a working member hand
    /// its duties over.
    async fn perform(
        &self,
        _action: &Action,
        _before: &Witness,
        _step: &Step,
    ) -> Result<Done, StepError> {
        Ok(Done::Already(String::new()))
    }

    /// Measures once, and compares the result with `before`.
    async fn compare(&self, action: &Action, before: &Witness, watch: &mut Watch) -> Comparison;

    /// Takes back what [`perform`](Self::perform) has changed. It may be called many times.
    async fn undo(&self, _action: &Action, _what: Undo<'_>) -> Result<Done, StepError> {
        Ok(Done::Already(String::new()))
    }
}

/// The actions that a system executes itself.
#[derive(Debug, Clone)]
pub struct OwnActions {
    /// Their primitives.
    pub system: Arc<dyn Operations>,
    /// Their kinds.
    pub kinds: Vec<Kind>,
    /// The kinds that have a rollback.
    pub reversible: &'static [Kind],
    /// The answer to the rollback of any other kind.
    pub no_rollback: &'static str,
    /// Whether an action can continue where the agent cannot kill it, as on a server.
    pub goes_on: bool,
}

impl OwnActions {
    /// Describes actions that have no rollback, and end when the agent drops them.
    #[must_use]
    pub fn new(system: Arc<dyn Operations>, kinds: &[Kind]) -> Self {
        let no_rollback = "this action has no rollback; propose a new decision";
        Self { system, kinds: kinds.to_vec(), reversible: &[], no_rollback, goes_on: false }
    }
}

/// The result of [`Operations::examine`].
#[derive(Debug, Clone, Default)]
pub struct Examined {
    /// The measurement against which the effect is compared.
    pub witness: Witness,
    /// The preconditions, and what else operators see before they vote.
    pub preflight: Preflight,
    /// The fact that shows that the change has been made, if it has.
    pub already: Option<String>,
}

impl Examined {
    /// Returns a result with only a witness and preconditions.
    #[must_use]
    pub fn new(witness: Witness, preconditions: Vec<Precondition>) -> Self {
        Self { witness, preflight: Preflight::new(preconditions), already: None }
    }
}

/// The part of an action that [`Operations::undo`] takes back.
#[derive(Debug, Clone, Copy)]
pub enum Undo<'a> {
    /// Whatever a failed or interrupted action has left half done. A finished change stays.
    Leftovers,
    /// The finished change of a [reversible](OwnActions::reversible) kind.
    Change(&'a Step),
}

/// A series of comparisons with one witness.
#[derive(Debug)]
pub struct Watch {
    /// The time of the first comparison.
    pub began: Instant,
    /// The time for the whole series.
    pub deadline: Duration,
    /// The time from the first comparison within which the change should show. It begins as the
    /// deadline, and a system that knows its own pace lowers it.
    pub patience: Duration,
    /// The pause before the next comparison.
    pub pause: Duration,
    note: Option<Box<dyn Any + Send + Sync>>,
}

impl Watch {
    /// Begins a series.
    #[must_use]
    pub fn new(deadline: Duration) -> Self {
        Self { began: Instant::now(), deadline, patience: deadline, pause: PAUSE, note: None }
    }

    /// Keeps `note` for the next comparison.
    pub fn keep(&mut self, note: impl Any + Send + Sync) {
        self.note = Some(Box::new(note));
    }

    /// Takes the note that an earlier comparison has kept.
    pub fn recall<T: Any>(&mut self) -> Option<T> {
        self.note.take()?.downcast().ok().map(|note| *note)
    }
}

/// One measurement after an action, compared with the witness.
#[derive(Debug, Clone)]
pub struct Comparison {
    /// The result of the comparison.
    pub found: Found,
    /// The measurement.
    pub after: Witness,
}

/// What one measurement shows, with a description for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// The change shows, and nothing is lost.
    Reached(String),
    /// The change does not show yet.
    Awaited(String),
    /// It does not show, and waiting would not help.
    Stuck(String),
    /// There is less than before, or other data, but the rest may still arrive.
    Behind(String),
    /// Data is lost. New writes would soon hide that.
    Lost(String),
    /// The measurement has failed, or shows too little.
    Unknown(String),
}

impl Found {
    /// Adds the measurement that it was derived from.
    #[must_use]
    pub fn with(self, after: Witness) -> Comparison {
        Comparison { found: self, after }
    }
}

impl From<Found> for Comparison {
    fn from(found: Found) -> Self {
        found.with(Witness::default())
    }
}
