//! The [`Adapter`] trait, which executes a remediation and verifies its effect, and its types.
//!
//! An adapter trusts neither a reply nor a health page. It measures a [`Witness`] before the action
//! and derives its verdict by comparing a new measurement with it. The executor, not the adapter,
//! decides whether to act, and acts at most once.
//!
//! * Every external call has a deadline. A hang, a reset, or an exit without a readable answer is
//!   *unknown* for `execute` and *unreachable* for `probe`.
//! * The idempotency key is the proposal id, which re-issues share. `AlreadyApplied` must be proven
//!   by a probe, never from memory.
//! * `execute` evaluates the preconditions again.

pub(crate) mod fencing;
pub(crate) mod permit;
pub mod plan;
pub mod role;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use borsh::{BorshDeserialize, BorshSerialize};
use futures::FutureExt as _;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::ProposalId;
use quorate_attest::number::FencingToken;
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_member::host::orphan::kill_orphans;
use quorate_member::host::patience::timeout;
use quorate_member::primitive::step::{Done, Step, StepError};
use quorate_member::primitive::{
    Action, Observation, PREFLIGHT_MAX, Parameters, Precondition, Preflight, PrepareRefused,
    Witness,
};
use quorate_member::table::AdapterConfigError;
use thiserror::Error;
use tokio_util::sync::CancellationToken;

pub(crate) use self::permit::PermitOffers;
pub use self::permit::{Armed, Carried, NotOffered, Permission, Permits};
pub use self::plan::{Plan, plan_of};
use self::role::Roles;

/// A prepared action: plan, witness and preconditions. Preparing has no effect on the target.
///
/// It is journalled, so that after a crash the effect is verified against the original witness.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Prepared {
    /// The action.
    pub action: Action,
    /// The plan whose digest was voted on.
    pub plan: Plan,
    /// The measurement before the action.
    pub witness: Witness,
    /// The conditions as they were when it was prepared.
    pub preconditions: Vec<Precondition>,
}

impl Prepared {
    /// Returns why it must not be executed: a precondition is unmet, or none was measured.
    #[must_use]
    pub fn why_not(&self) -> Option<String> {
        if self.preconditions.is_empty() {
            return Some("the adapter measured no precondition".into());
        }
        Precondition::require(&self.preconditions).err()
    }

    /// Returns the first precondition that failed or could not be measured.
    #[must_use]
    pub fn unmet(&self) -> Option<&Precondition> {
        Precondition::first_unmet(&self.preconditions)
    }
}

/// An action that an adapter is asked to assess.
#[derive(Debug, Clone, Copy)]
pub struct Case<'a> {
    /// The action.
    pub action: &'a Action,
    /// The plan that is voted on.
    pub plan: &'a Plan,
    /// The time for each measurement.
    pub deadline: Duration,
    /// Why the adapter is asked. Most adapters measure the same for every purpose.
    pub purpose: Purpose,
}

/// The reason for an assessment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Only the witness and the preconditions are needed.
    Prepare,
    /// Voters need to know whether the action can be finished and verified. The witness is not used.
    Preflight,
    /// The executor prepares the action, and also needs to know the data that it keeps.
    Execute,
}

/// An adapter's measurement of a [`Case`].
#[derive(Debug, Clone, Default)]
pub struct Assessment {
    /// The target's state before the action.
    pub witness: Witness,
    /// The preconditions, and whatever else the purpose calls for.
    pub preflight: Preflight,
    /// Whether `preflight` states the data that the action keeps, which spares the executor a second measurement.
    pub has_forecast: bool,
}

impl Assessment {
    /// Returns an assessment that has only a witness and preconditions.
    pub fn new(witness: Witness, preconditions: Vec<Precondition>) -> Self {
        (witness, Preflight::new(preconditions)).into()
    }

    pub(crate) fn prepared(self, Case { action, plan, .. }: Case<'_>) -> Prepared {
        let (witness, preconditions) = (self.witness, self.preflight.preconditions);
        Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions }
    }
}

impl From<(Witness, Preflight)> for Assessment {
    fn from((witness, preflight): (Witness, Preflight)) -> Self {
        Self { witness, preflight, has_forecast: false }
    }
}

/// The authority and the deadlines under which an action is executed.
#[derive(Debug, Clone)]
pub struct Order {
    /// The idempotency key: equal for every re-issue of one action.
    pub proposal: ProposalId,
    /// The fencing token of the decision.
    pub token: FencingToken,
    /// The time limit of the effect, after which the child process is killed.
    pub deadline: Duration,
    /// The additional time for a forensic copy, for an adapter that [copies](Adapter::copies).
    pub copy: Duration,
    /// Cancelled by an `abandon`: the process group of the action is killed at once.
    pub stop: CancellationToken,
}

impl Order {
    /// Returns the limits of a step that starts now, and may take the whole deadline.
    #[must_use]
    pub fn step(&self) -> Step {
        let end = tokio::time::Instant::now() + self.deadline;
        Step { tag: self.proposal, token: self.token.to_string(), end, stop: self.stop.clone() }
    }

    /// Runs `work`, or drops it and returns `None` when operators abandon the action.
    pub(crate) fn unless_abandoned<F: Future>(
        &self,
        work: F,
    ) -> impl Future<Output = Option<F::Output>> {
        // Boxed, because the steps of an action are large futures that would be stored twice.
        let work = Box::pin(work);
        async move {
            tokio::select! {
                // A step that watches `stop` itself must not preempt its caller's answer to the abandon.
                biased;
                () = self.stop.cancelled() => {
                    kill_orphans(&self.proposal);
                    None
                }
                done = work => Some(done),
            }
        }
    }

    /// Returns the order for the time that slow checks have not `used`.
    ///
    /// # Errors
    /// They used over half of it. If time ran out between a stop and a start, the member would stay down.
    pub(crate) fn after_checks(&self, used: Duration) -> Result<Self, Execution> {
        if used > self.deadline / 2 {
            return Err(Execution::refused(
                "the checks before the action took more than half of `action.execute_ms`; raise it, or \
                 reduce this host's load",
            ));
        }
        Ok(Self { deadline: self.deadline.saturating_sub(used), ..self.clone() })
    }

    /// Runs `work` for at most `limit`, unless operators abandon the action.
    pub(crate) fn within<F: Future>(
        &self,
        limit: Duration,
        work: F,
    ) -> impl Future<Output = Result<F::Output, Interruption>> {
        self.unless_abandoned(tokio::time::timeout(limit, work))
            .map(|ended| ended.ok_or(Interruption::Abandoned)?.map_err(|_| Interruption::TimedOut))
    }
}

/// The reason why a step of an action was dropped. The caller knows whether it may have had an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum Interruption {
    #[error("operators abandoned the action")]
    Abandoned,
    #[error("the deadline passed")]
    TimedOut,
}

/// The result of [`Adapter::execute`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Execution {
    /// The answer, as it is reported.
    pub answer: Answer,
    /// An explanation, for operators and the agent's log.
    pub detail: String,
}

impl Execution {
    /// Creates a result with its explanation.
    #[must_use]
    pub fn new(answer: Answer, detail: impl Into<String>) -> Self {
        Self { answer, detail: detail.into() }
    }

    pub(crate) fn applied(detail: impl ToString) -> Self {
        Self::new(Answer::Applied, detail.to_string())
    }

    pub(crate) fn failed(why: impl ToString) -> Self {
        Self::new(Answer::Failed, why.to_string())
    }

    pub(crate) fn unknown(why: impl ToString) -> Self {
        Self::new(Answer::Unknown, why.to_string())
    }

    /// Returns the result of an action that touched nothing.
    pub(crate) fn refused(why: impl ToString) -> Self {
        Self::new(Answer::RefusedPrecondition, why.to_string())
    }
}

impl From<StepError> for Execution {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Refused(why) => Self::refused(why),
            StepError::Superseded(why) => Self::new(Answer::RefusedStaleFence, why),
            StepError::Failed(why) => Self::failed(why),
            StepError::Unknown(why) => Self::unknown(why),
        }
    }
}

impl From<Result<Done, StepError>> for Execution {
    fn from(ended: Result<Done, StepError>) -> Self {
        match ended {
            Ok(Done::Changed(detail)) => Self::applied(detail),
            Ok(Done::Already(detail)) => Self::new(Answer::AlreadyApplied, detail),
            Err(error) => error.into(),
        }
    }
}

/// The result of [`Adapter::verify`]: the effect and its measurement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeasuredEffect {
    /// The effect, as it is reported.
    pub effect: Effect,
    /// The measurement after the action.
    pub after: Witness,
    /// The difference from the witness, for display.
    pub difference: String,
}

impl MeasuredEffect {
    /// Returns the verdict on a target that could not be measured.
    pub(crate) fn unmeasured(why: impl ToString) -> Self {
        Self {
            effect: Effect::Inconclusive,
            after: Witness::default(),
            difference: why.to_string(),
        }
    }
}

/// An adapter's capabilities and limitations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The system it drives.
    pub system: String,
    /// The kinds it can execute.
    pub kinds: Vec<Kind>,
    /// Of them, those whose preconditions are evidence enough for this agent's vote.
    pub judges: Vec<Kind>,
    /// Limitations of the real system.
    pub gaps: Vec<String>,
}

impl Description {
    /// Describes an adapter whose preconditions are evidence enough for every kind that it executes.
    pub(crate) fn judging(system: &str, kinds: &[Kind], gaps: &[&str]) -> Self {
        Self { judges: kinds.to_vec(), ..Self::not_judging(system, kinds, gaps) }
    }

    /// Describes an adapter whose preconditions justify no vote.
    pub(crate) fn not_judging(system: &str, kinds: &[Kind], gaps: &[&str]) -> Self {
        let gaps = gaps.iter().map(ToString::to_string).collect();
        Self { system: system.to_owned(), kinds: kinds.to_vec(), judges: Vec::new(), gaps }
    }
}

/// A driver that probes, changes and verifies one system.
#[async_trait]
pub trait Adapter: Send + Sync + fmt::Debug {
    /// Returns its capabilities and limitations.
    fn describe(&self) -> Description;

    /// Returns the targets of the named actions that it has for `run`.
    fn actions(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns whether preparing `action` gives the owner's program values that no pattern restricts.
    fn checks_any_value(&self, _action: &Action) -> bool {
        false
    }

    /// Returns the parameters that it reads, unless they are those that the registry has for its table.
    /// Playbooks are checked against them.
    fn parameters(&self) -> Option<Parameters> {
        None
    }

    /// Checks the parameters that a playbook's step fixes against this adapter's configuration.
    fn check_params(&self, _kind: Kind, _params: &[Param]) -> Result<(), PrepareRefused> {
        Ok(())
    }

    /// Checks, for this agent's vote, that it measures the fault that the action remedies. The
    /// default leaves that to the preconditions. No effect.
    async fn is_needed(&self, _action: &Action, _deadline: Duration) -> Result<(), String> {
        Ok(())
    }

    /// Returns whether Quorate knows what the action does. A user's own program can do anything, so its
    /// preconditions never replace the operators' votes.
    fn is_built_in(&self, _action: &Action) -> bool {
        true
    }

    /// Returns whether the action may restart this host's member, although that is not its target. No effect.
    async fn restarts_member(&self, _action: &Action) -> bool {
        false
    }

    /// Returns its optional roles.
    fn roles(&self) -> Roles<'_> {
        Roles::default()
    }

    /// Measures the target. No effect.
    async fn probe(&self, action: &Action, deadline: Duration) -> Observation;

    /// Takes the witness and the preconditions. No effect on the target.
    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused>;

    /// Returns the action with its witness and its preconditions.
    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let case = Case { action, plan, deadline, purpose: Purpose::Prepare };
        Ok(self.assess(case).await?.prepared(case))
    }

    /// Measures, before any vote, whether the action can be finished and verified.
    async fn preflight(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        Ok(self
            .assess(Case { action, plan, deadline, purpose: Purpose::Preflight })
            .await?
            .preflight)
    }

    /// Executes the action within the order's deadline.
    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution;

    /// Applies a ban in force that this host lacks, outside the slot. The action's `ttl-ms` is the
    /// time that is left.
    async fn reapply(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.execute(prepared, order).await
    }

    /// Measures the effect against the witness. Waits for the stability window, if there is one.
    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect;

    /// Removes what an interrupted execution left half done, before its effect is probed.
    ///
    /// It never completes or repeats the action, and may be called many times.
    async fn clean_up(&self, _prepared: &Prepared) {}

    /// Returns whether an action of this kind can continue where this agent cannot kill it, as on a
    /// server. If such an action does not answer, only its effect or an operator ends it.
    fn goes_on(&self, _kind: Kind) -> bool {
        false
    }

    /// Returns whether its `declare-dead` starts the survivor with the gate's permission. An effect
    /// without that permission is then never reported as effective.
    fn starts_alone(&self, _action: &Action) -> bool {
        false
    }

    /// Returns whether it copies a data directory for this kind, in time proportional to the data.
    fn copies(&self, _kind: Kind) -> bool {
        false
    }

    /// Returns the size of that copy, with an allowance for each file, from which its deadline follows.
    /// Without one, the copy may take the rest of the decision's window. No effect.
    async fn bytes_to_copy(&self, _action: &Action) -> Option<u64> {
        None
    }

    /// Begins work that shortens the execution of a decided action, which comes `within` that time or never. It has
    /// no effect on the target, and returns at once.
    async fn while_waiting(&self, _action: &Action, _proposal: ProposalId, _within: Duration) {}

    /// Returns the time that slow devices, or the undo of a failed step, may add to the order's deadline.
    fn device_time(&self, _action: &Action) -> Duration {
        Duration::ZERO
    }

    /// Returns the current step of a long execution, which operators see while they wait.
    fn progress(&self) -> Option<String> {
        None
    }

    /// Executes the planned rollback. The witness is that of the harmful action.
    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution;

    /// Verifies the rollback of `proposal`. The action has the inverse kind, so most adapters
    /// verify it like any action of that kind.
    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        proposal: &ProposalId,
        deadline: Duration,
    ) -> MeasuredEffect {
        let _ = proposal;
        self.verify(prepared, deadline).await
    }
}

/// The adapter of a table, or why the table is refused.
pub(crate) type Built = Result<Arc<dyn Adapter>, AdapterConfigError>;

/// Runs the adapter's preflight within [`PREFLIGHT_MAX`]. `deadline` is that of each of its calls. A
/// survivor whose adapter reports no position there is asked for its current one.
pub(crate) async fn measure_preflight(
    adapter: &dyn Adapter,
    action: &Action,
    plan: &Plan,
    deadline: Duration,
) -> Result<Preflight, PrepareRefused> {
    let measuring = timeout(PREFLIGHT_MAX, adapter.preflight(action, plan, deadline));
    let mut measured = measuring.await.map_err(|_| PrepareRefused::NoWitness {
        why: format!("the adapter did not finish within {} s", PREFLIGHT_MAX.as_secs()),
    })??;
    if measured.position.is_none() && !measured.replaces_data && action.kind == Kind::DeclareDead {
        measured.position =
            timeout(deadline * 2, adapter.roles().position(deadline)).await.ok().flatten();
    }
    Ok(measured)
}
