//! The procedure for actions that are only the commands of a host's owner: `run`, modes and revocations.
//!
//! * Each has a check, a command and a verification. Only the command may change anything, because the other two
//!   are repeated, and the check also runs for proposals that are never decided.
//! * The check gives the witness and the preconditions, for the preflight and again before the claim. The host may
//!   have changed during the vote.
//! * The verdict comes from the verification, which is all that runs after a crash. Nobody knows then how far the
//!   command got, or whether it is safe to repeat.
//! * Quorate does not know what a command does, so it never rolls one back.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{
    Action, Observation, Precondition, Preflight, PrepareRefused, Witness,
};
use quorate_platform::wait::Wait;
use tokio::time::Instant;

use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};

/// The pause between two verifications.
const POLL: Duration = Duration::from_millis(500);
/// The time that the last verification gets, however late it begins.
const LAST_VERIFICATION: Duration = Duration::from_secs(3);

/// The result of a check: the measurement, and the conditions that must hold before the command.
pub(crate) type Checked = (Witness, Preflight);

/// Returns the result of a check that has one condition.
pub(crate) fn checked(witness: Witness, name: &str, result: Result<String, String>) -> Checked {
    (witness, Preflight::new(vec![Precondition::of(name, result)]))
}

/// One kind of table with the owner's commands.
#[async_trait]
pub(crate) trait Commands: Send + Sync + fmt::Debug + 'static {
    /// Whether the effect may follow the command's end, so that the verification is repeated.
    const IS_AWAITED: bool;

    /// Returns its kinds and limitations.
    fn describe(&self) -> Description;

    /// See [`Adapter::actions`].
    fn actions(&self) -> Vec<String> {
        Vec::new()
    }

    /// See [`Adapter::checks_any_value`].
    fn checks_any_value(&self, _action: &Action) -> bool {
        false
    }

    /// See [`Adapter::check_params`].
    fn check_params(&self, _kind: Kind, _params: &[Param]) -> Result<(), PrepareRefused> {
        Ok(())
    }

    /// Checks whether the command may run. No effect.
    async fn check(&self, action: &Action, deadline: Duration) -> Result<Checked, PrepareRefused>;

    /// Runs the command.
    async fn command(&self, action: &Action, order: &Order) -> Execution;

    /// Measures the effect once, within `limit`. No effect.
    async fn verify(&self, prepared: &Prepared, limit: Duration) -> MeasuredEffect;

    /// Returns whether `witness` shows a restriction in force, which is then not applied again.
    fn is_in_force(&self, _witness: &Witness) -> bool {
        false
    }
}

/// Returns the adapter that executes `commands`.
pub(crate) fn adapter(commands: impl Commands) -> Arc<dyn Adapter> {
    Arc::new(Procedure(commands))
}

#[derive(Debug)]
struct Procedure<C>(C);

#[quorate_macros::async_impl]
impl<C: Commands> Adapter for Procedure<C> {
    fn describe(&self) -> Description {
        self.0.describe()
    }

    fn actions(&self) -> Vec<String> {
        self.0.actions()
    }

    fn checks_any_value(&self, action: &Action) -> bool {
        self.0.checks_any_value(action)
    }

    fn check_params(&self, kind: Kind, params: &[Param]) -> Result<(), PrepareRefused> {
        self.0.check_params(kind, params)
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        Observation::of(&self.0.check(action, deadline).await.unwrap_or_default().0)
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        self.0.check(case.action, case.deadline).await.map(Into::into)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.0.command(&prepared.action, order).await
    }

    async fn reapply(&self, prepared: &Prepared, order: &Order) -> Execution {
        if self.0.is_in_force(&prepared.witness) {
            return Execution::new(Answer::AlreadyApplied, "it is on");
        }
        self.execute(prepared, order).await
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let end = Instant::now() + deadline;
        let wait = Wait::until(end, POLL);
        loop {
            let left = end.saturating_duration_since(Instant::now());
            let verdict = self.0.verify(prepared, left.max(LAST_VERIFICATION)).await;
            let may_change = matches!(verdict.effect, Effect::Ineffective | Effect::Inconclusive);
            if !(C::IS_AWAITED && may_change && wait.again().await) {
                return verdict;
            }
        }
    }

    async fn rollback(&self, prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused(format!("{} has no rollback", prepared.action.kind))
    }
}
