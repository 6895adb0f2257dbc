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

pub(crate) mod addresses;
pub mod alone;
pub(crate) mod ban;
pub mod chain;
mod declared;
pub(crate) mod evidence;
pub(crate) mod fencing;
mod forecast;
pub mod operation;
mod parameters;
pub(crate) mod permit;
pub mod plan;
mod preflight;
mod reader;
pub(crate) mod restart;
pub mod role;
mod snapshots;
pub mod starts;
pub mod step;
pub mod system;
pub mod witness;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use borsh::{BorshDeserialize, BorshSerialize};
use futures::FutureExt as _;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::{AdapterName, Digest, ProposalId, Word};
use quorate_attest::number::FencingToken;
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::proposal::{PLANNED_PARAM, Param, Proposal};
use quorate_attest::remediation::Kind;
use thiserror::Error;
use tokio_util::sync::CancellationToken;

pub(crate) use self::declared::Declared;
pub use self::parameters::{Carrier, Parameter, Parameters};
pub(crate) use self::permit::PermitOffers;
pub use self::permit::{Armed, Carried, NotOffered, Permission, Permits};
use self::plan::ROLLBACK_PARAM;
pub use self::plan::{Plan, plan_of};
pub use self::preflight::Preflight;
pub(crate) use self::preflight::{PREFLIGHT_MAX, measure_preflight};
pub(crate) use self::reader::LIMIT;
pub use self::reader::{
    Cutoff, DiskError, DiskRead, FileGroup, MemberReader, Opening, ReaderStyle, Symptom, Unsaved,
};
use self::role::Roles;
pub use self::snapshots::Snapshots;
use self::step::{Done, Step, StepError};
pub use self::witness::{Measure, Witness};
use crate::host::orphan::kill_orphans;

/// A request to an adapter: a kind, a target and parameters, exactly as voted on.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Action {
    /// The kind of remediation.
    pub kind: Kind,
    /// The target, for example `member:n4`.
    pub target: Word,
    /// The `param` lines of the proposal, without `rollback`.
    #[borsh(serialize_with = "params::write", deserialize_with = "params::read")]
    pub params: Vec<Param>,
}

impl Action {
    /// Returns the action that `proposal` asks for.
    #[must_use]
    pub fn of(proposal: &Proposal) -> Self {
        let params = proposal.param.iter().filter(|param| param.key.as_str() != ROLLBACK_PARAM);
        Self {
            kind: proposal.kind,
            target: proposal.target.clone(),
            params: params.cloned().collect(),
        }
    }

    /// Returns whether this is a planned restart, whose member may be working.
    #[must_use]
    pub fn is_planned_restart(&self) -> bool {
        self.kind == Kind::Restart && self.param(PLANNED_PARAM) == Some("yes")
    }

    /// Returns whether this restart is due even if its member passes its probe.
    pub(crate) fn restarts_despite_answers(&self) -> bool {
        self.is_planned_restart() || self.kind == Kind::Restart && self.param(HUNG_PARAM).is_some()
    }

    /// Returns whether this is a planned restart that accepts whatever data its member has.
    pub(crate) fn adopts_data(&self) -> bool {
        // The log does not count a restart as planned if it repeats that parameter.
        let is_single =
            self.params.iter().filter(|it| it.key.as_str() == PLANNED_PARAM).count() == 1;
        is_single
            && self.is_planned_restart()
            && AcceptedLoss::among(&self.params) == AcceptedLoss::Any
    }

    /// Returns the first word of the parameter `key`, if present.
    #[must_use]
    pub fn param(&self, key: &str) -> Option<&str> {
        self.params.iter().find(|param| param.key.as_str() == key).map(|param| param.value.as_str())
    }
}

/// The parameter `hung yes` of a `restart`: the member's own agent finds it hung, whatever probes say.
pub(crate) const HUNG_PARAM: &str = "hung";

/// Parameters on disk: their lines, which only read back as what was written.
mod params {
    use borsh::io::{Error, ErrorKind, Read, Result, Write};
    use borsh::{BorshDeserialize as _, BorshSerialize as _};
    use quorate_attest::proposal::Param;

    pub(super) fn write<W: Write>(params: &[Param], writer: &mut W) -> Result<()> {
        let lines: Vec<String> = params.iter().map(ToString::to_string).collect();
        lines.serialize(writer)
    }

    pub(super) fn read<R: Read>(reader: &mut R) -> Result<Vec<Param>> {
        let lines = Vec::<String>::deserialize_reader(reader)?;
        let param = |line: String| line.parse().map_err(|e| Error::new(ErrorKind::InvalidData, e));
        lines.into_iter().map(param).collect()
    }
}

/// One condition that must hold before the effect, as measured.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Precondition {
    /// Its name, for example `not-answering`.
    pub name: String,
    /// Whether it held.
    pub held: ConditionResult,
    /// The measurement, for display.
    pub fact: String,
}

impl Precondition {
    pub(crate) fn new(name: &str, held: ConditionResult, fact: impl Into<String>) -> Self {
        Self { name: name.to_owned(), held, fact: fact.into() }
    }

    /// Returns a condition that was measured, and `holds` or not.
    pub(crate) fn check(name: &str, holds: bool, fact: impl Into<String>) -> Self {
        Self::new(name, if holds { ConditionResult::Yes } else { ConditionResult::No }, fact)
    }

    /// Returns a condition that holds if `result` is `Ok`; either side is its fact.
    pub(crate) fn of(name: &str, result: Result<String, String>) -> Self {
        Self::check(name, result.is_ok(), result.unwrap_or_else(|why| why))
    }

    pub(crate) fn holds(&self) -> bool {
        self.held == ConditionResult::Yes
    }

    /// Returns the first of `conditions` that failed or could not be measured.
    pub(crate) fn first_unmet(conditions: &[Self]) -> Option<&Self> {
        conditions.iter().find(|condition| !condition.holds())
    }

    /// Checks that all `conditions` hold. The error is the name and fact of the first that does not.
    pub(crate) fn require(conditions: &[Self]) -> Result<(), String> {
        Self::first_unmet(conditions).map_or(Ok(()), |it| Err(format!("{}: {}", it.name, it.fact)))
    }
}

/// The result of checking a condition. *Unreachable is not dead*, so it can be unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum ConditionResult {
    /// It held.
    Yes,
    /// It did not.
    No,
    /// It could not be measured.
    Unknown,
}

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

/// A measurement of a target. Taking it needs no token and has no effect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observation {
    /// The signals by name.
    pub signals: BTreeMap<String, Measure>,
}

impl Observation {
    /// Returns each measurement of `witness` as a signal.
    pub(crate) fn of(witness: &Witness) -> Self {
        let signals = witness.iter().map(|(name, measure)| (name.to_owned(), measure.clone()));
        Self { signals: signals.collect() }
    }
}

/// A problem that an adapter has detected. It proves nothing: each voter measures again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The signal of a playbook's `detect` that is present.
    pub signal: String,
    /// The target to act on.
    pub target: Word,
    /// The parameters that the playbook's step `needs`.
    pub params: Vec<Param>,
    /// Digests of the evidence, if any.
    pub evidence: Vec<Digest>,
    /// For a stall, whether this agent's own member still takes part in consensus. If so, its agent lets the
    /// other candidates go first.
    pub takes_part: bool,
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

/// The reason why an action could not be prepared. Nothing was touched.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the fields are the facts that the message shows")]
pub enum PrepareRefused {
    #[error("no adapter of this agent executes {kind}")]
    KindUnknown { kind: Kind },
    /// Another adapter than the one that was voted on would act.
    #[error(
        "[adapter.{table}] of this agent would execute {kind}, but the charter names \
             {charter}: configure [adapter.{charter}] for it"
    )]
    OtherAdapter {
        kind: Kind,
        /// The adapter of the charter, which every plan names.
        charter: AdapterName,
        /// The table that executes it here.
        table: String,
    },
    #[error("this adapter cannot act on target {target}: {why}")]
    TargetRefused { target: String, why: String },
    /// A parameter is missing or cannot be read.
    #[error("parameter {key} of {kind}: {why}")]
    ParamRefused { kind: Kind, key: String, why: String },
    /// The target could not be measured, so there is no witness.
    #[error("cannot take a witness: {why}")]
    NoWitness { why: String },
}

impl PrepareRefused {
    pub(crate) fn no_witness(why: impl ToString) -> Self {
        Self::NoWitness { why: why.to_string() }
    }
}

/// A driver that probes, changes and verifies one system.
#[async_trait]
pub trait Adapter: Send + Sync + fmt::Debug {
    /// Returns its capabilities and limitations.
    fn describe(&self) -> Description;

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
    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused>;

    /// Measures, before any vote, whether the action can be finished and verified.
    ///
    /// It has no effect on the target. The default reports the preconditions of [`prepare`](Self::prepare) and the
    /// member's [`position`](role::ClusterView::position).
    async fn preflight(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        let prepared = self.prepare(action, plan, deadline).await?;
        let position = self.roles().position(deadline).await;
        Ok(Preflight { position, ..Preflight::new(prepared.preconditions) })
    }

    /// Prepares the action for its executor, which also needs the data that the action keeps. An adapter
    /// that measures both at once returns that part of its [`preflight`](Self::preflight) too.
    async fn prepare_to_execute(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<(Prepared, Option<Preflight>), PrepareRefused> {
        Ok((self.prepare(action, plan, deadline).await?, None))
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

    /// Returns the size of that copy, from which its deadline follows. Without one, the copy may take
    /// the rest of the decision's window. No effect.
    async fn bytes_to_copy(&self, _action: &Action) -> Option<u64> {
        None
    }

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

/// The result of stopping the member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Halted {
    /// This agent saw it run and end.
    Stopped,
    /// Its pid file or unit shows it as ended, but this agent did not see it end. Another instance
    /// may be running.
    Ended(String),
    /// It is still running, for this reason.
    Runs(String),
    /// Its state is unknown, so it must not be reported as stopped.
    Unknown(String),
}
