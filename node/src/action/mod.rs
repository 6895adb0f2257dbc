//! Adapters: how a remediation is carried out on a real system, and how its effect is checked.
//!
//! An adapter never trusts an answer or a health page. It measures a [`Witness`] before the
//! action, and its verdict is the difference of a new measurement against that witness. An adapter
//! decides nothing: whether to act, and that it acts once, is `execute`.
//!
//! * A deadline is passed to every outside call. A hang, a reset or an exit code without an answer
//!   that can be read is *unknown* for `execute` and *unreachable* for `probe`.
//! * The idempotency key is the proposal id, equal across re-issues. `AlreadyApplied` needs proof
//!   by probe, never by memory.
//! * Preconditions are evaluated again inside `execute`.

mod parameters;
pub(crate) mod permit;
pub mod plan;
mod preflight;
pub mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::{AdapterName, Digest, MemberId, ProposalId, Word};
use quorate_attest::number::FencingToken;
use quorate_attest::proposal::{PLANNED_PARAM, Param, Proposal};
use quorate_attest::remediation::Kind;
use thiserror::Error;
use tokio_util::sync::CancellationToken;

pub use self::parameters::{Carrier, Parameter, Parameters};
pub(crate) use self::permit::PermitOffers;
pub use self::permit::{Armed, Carried, NotOffered, Permission, Permits};
use self::plan::ROLLBACK_PARAM;
pub use self::plan::{Plan, plan_of};
pub use self::preflight::Preflight;
pub use self::witness::{Measure, Witness};
use crate::host::GateConfig;

/// What is asked of an adapter: a kind, a target and parameters, exactly as they were voted on.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Action {
    /// The kind of remediation.
    pub kind: Kind,
    /// What it acts on, for example `member:n4`.
    pub target: Word,
    /// The `param` lines of the proposal, without `rollback`.
    #[borsh(serialize_with = "params::write", deserialize_with = "params::read")]
    pub params: Vec<Param>,
}

impl Action {
    /// What `proposal` asks for.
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

    /// The first word of the parameter `key`, if the action has it.
    #[must_use]
    pub fn param(&self, key: &str) -> Option<&str> {
        self.params.iter().find(|param| param.key.as_str() == key).map(|param| param.value.as_str())
    }
}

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
    pub held: Held,
    /// What was measured, for people.
    pub fact: String,
}

impl Precondition {
    /// Returns a condition that holds if `result` is `Ok`; either side is its fact.
    pub(crate) fn of(name: &str, result: Result<String, String>) -> Self {
        let held = if result.is_ok() { Held::Yes } else { Held::No };
        Self { name: name.to_owned(), held, fact: result.unwrap_or_else(|why| why) }
    }
}

/// Whether a condition held. *Unreachable is not dead*, so there is a third answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Held {
    /// It held.
    Yes,
    /// It did not.
    No,
    /// It could not be measured.
    Unknown,
}

/// An action made ready: plan, witness and preconditions. It has had no effect on the target.
///
/// The journal keeps it, so that after a crash the effect is verified against the witness that
/// was measured before the action, not against a later one.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Prepared {
    /// What was prepared.
    pub action: Action,
    /// The plan whose digest was voted on.
    pub plan: Plan,
    /// What was measured before.
    pub witness: Witness,
    /// The conditions as they were when it was prepared.
    pub preconditions: Vec<Precondition>,
}

impl Prepared {
    /// Why it must not be carried out, if so: a precondition does not hold, or none was measured.
    #[must_use]
    pub fn why_not(&self) -> Option<String> {
        if self.preconditions.is_empty() {
            return Some("the adapter measured no precondition".into());
        }
        self.unmet().map(|unmet| format!("{}: {}", unmet.name, unmet.fact))
    }

    /// The first precondition that does not hold, or could not be measured.
    #[must_use]
    pub fn unmet(&self) -> Option<&Precondition> {
        self.preconditions.iter().find(|condition| condition.held != Held::Yes)
    }
}

/// Under which authority an action is carried out, and until when.
#[derive(Debug, Clone)]
pub struct Order {
    /// The idempotency key: equal for every re-issue of one action.
    pub proposal: ProposalId,
    /// The fencing token of the decision.
    pub token: FencingToken,
    /// How long the effect may take. The child process is killed when it is over.
    pub deadline: Duration,
    /// How long a forensic copy may take besides, for an adapter that [copies](Adapter::copies).
    pub copy: Duration,
    /// Cancelled by an `abandon`: the process group of the action is killed at once.
    pub stop: CancellationToken,
}

/// What `execute` answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Execution {
    /// The answer, as it is reported.
    pub answer: Answer,
    /// What happened, for people and for the log of this agent.
    pub detail: String,
}

impl Execution {
    /// An answer with its explanation.
    #[must_use]
    pub fn new(answer: Answer, detail: impl Into<String>) -> Self {
        Self { answer, detail: detail.into() }
    }
}

/// What `verify` found: the effect, with the measurement it rests on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// The effect, as it is reported.
    pub effect: Effect,
    /// What was measured after the action.
    pub after: Witness,
    /// The difference against the witness, for people.
    pub difference: String,
}

/// What an adapter sees of a target now. Measuring needs no token and has no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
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

/// Trouble that an adapter finds by itself: which, of whom, and what only the adapter knows of it. It
/// proves nothing: whoever votes measures anew.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The signal of a playbook's `detect` that is present.
    pub signal: String,
    /// What to act on.
    pub target: Word,
    /// What an action must be told of it: what the playbook's step `needs`.
    pub params: Vec<Param>,
    /// What proves it, if anything does.
    pub evidence: Vec<Digest>,
}

/// What an adapter says of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The system it drives.
    pub system: String,
    /// The kinds it can carry out.
    pub kinds: Vec<Kind>,
    /// Of them, those whose preconditions are evidence enough for this agent's vote.
    pub judges: Vec<Kind>,
    /// What the real system cannot do or show.
    pub gaps: Vec<String>,
}

/// Why an action could not be made ready. Nothing was touched.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PrepareRefused {
    /// No adapter of this agent carries out that kind.
    #[error("no adapter of this agent carries out {kind}")]
    KindUnknown {
        /// The kind that was asked for.
        kind: Kind,
    },
    /// Another adapter than the one that was voted on would act.
    #[error(
        "[adapter.{table}] of this agent would carry out {kind}, and the charter names {charter}: \
         configure [adapter.{charter}] for it"
    )]
    OtherAdapter {
        /// The kind that was asked for.
        kind: Kind,
        /// The adapter of the charter, which every plan names.
        charter: AdapterName,
        /// The table that carries it out here.
        table: String,
    },
    /// The target is not one this adapter can act on.
    #[error("target {target} is not one this adapter can act on: {why}")]
    TargetRefused {
        /// The target that was asked for.
        target: String,
        /// Why it is refused.
        why: String,
    },
    /// A parameter is missing or cannot be read.
    #[error("parameter {key} of {kind}: {why}")]
    ParamRefused {
        /// The kind that was asked for.
        kind: Kind,
        /// The parameter.
        key: String,
        /// Why it is refused.
        why: String,
    },
    /// The target could not be measured, so there is no witness.
    #[error("no witness can be taken: {why}")]
    NoWitness {
        /// Why.
        why: String,
    },
}

/// How one system is probed, changed and checked.
#[async_trait]
pub trait Adapter: Send + Sync + fmt::Debug {
    /// What it can do, and what it cannot.
    fn describe(&self) -> Description;

    /// What it must be told besides the target. A playbook is held against it.
    fn parameters(&self) -> Parameters {
        Parameters::UNTOLD
    }

    /// Measures the target. No effect.
    async fn probe(&self, action: &Action, deadline: Duration) -> Observation;

    /// Takes the witness and the preconditions. No effect on the target.
    ///
    /// # Errors
    /// [`PrepareRefused`] if the action is not one this adapter can carry out.
    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused>;

    /// Measures whether the action can be finished and verified, before anybody votes.
    ///
    /// It has no effect on the target. The default reports the preconditions of
    /// [`prepare`](Self::prepare) and the member's [`position`](Self::position).
    ///
    /// # Errors
    /// [`PrepareRefused`] if the adapter cannot execute the action or take its witness.
    async fn preflight(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        let prepared = self.prepare(action, plan, deadline).await?;
        let position = self.position(deadline).await;
        Ok(Preflight { position, ..Preflight::new(prepared.preconditions) })
    }

    /// Returns the current revision or height of this agent's member, if it has one and answers.
    ///
    /// The agent polls it, so it must be cheap.
    async fn position(&self, _deadline: Duration) -> Option<u64> {
        None
    }

    /// Whether one of the digests that a proposal names is evidence against its target, verified here
    /// anew and bound to whoever made it. No effect. An observer bans nobody by an adapter that
    /// cannot tell: then only operators do.
    async fn evidence(
        &self,
        _action: &Action,
        _named: &[Digest],
        _deadline: Duration,
    ) -> Precondition {
        let fact = "this adapter verifies no evidence".to_owned();
        Precondition { name: "evidence".into(), held: Held::Unknown, fact }
    }

    /// The trouble that `kind` is the remedy for, as it is now. No effect.
    ///
    /// For `force-view-change` it returns one finding for each candidate, best first. It is called once
    /// a second for that kind, and every five seconds for others.
    async fn find(&self, _kind: Kind, _deadline: Duration) -> Vec<Finding> {
        Vec::new()
    }

    /// Returns whether this agent's own member still takes part in consensus during `stall`, which
    /// [`find`](Self::find) returned. If so, its agent lets the other candidates go first.
    async fn takes_part(&self, _stall: &Finding, _deadline: Duration) -> bool {
        false
    }

    /// Carries the action out, within the deadline of the order.
    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution;

    /// Returns those of `targets` that one reading of a list shows as banned. The agent checks each
    /// of the others with [`prepare`](Self::prepare).
    ///
    /// # Errors
    /// The cause, if the list cannot be read.
    async fn listed(&self, _targets: &[Word], _deadline: Duration) -> Result<Vec<Word>, String> {
        Ok(Vec::new())
    }

    /// Applies a ban in force that this host lacks, outside the slot. The action's `ttl-ms` is the
    /// time that is left.
    async fn reapply(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.execute(prepared, order).await
    }

    /// Returns the guarded system's voters that are not among the charter's `members`, and whether
    /// each works. The agent polls the adapter that executes `remove-member`, so it must be cheap.
    async fn voters_outside(
        &self,
        _members: &BTreeSet<MemberId>,
        _deadline: Duration,
    ) -> BTreeMap<MemberId, bool> {
        BTreeMap::new()
    }

    /// Measures the effect against the witness. Waits for the stability window, if there is one.
    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> Verdict;

    /// Removes what an interrupted execution left half done, before its effect is probed.
    ///
    /// It never completes or repeats the action, and may be called many times.
    async fn clean_up(&self, _prepared: &Prepared) {}

    /// Returns the adapter that carries out `readmit` with `method join`, if this system can join a
    /// member on the empty directory that `gate` names.
    fn joiner(&self, _gate: &GateConfig) -> Option<Arc<dyn Adapter>> {
        None
    }

    /// Whether what it has begun of this kind may go on where this agent cannot kill it, as on a server.
    /// Then nothing but its effect, or people, end one that has not answered.
    fn goes_on(&self, _kind: Kind) -> bool {
        false
    }

    /// Whether its `declare-dead` starts the survivor by the permission that a gate takes. Then an effect
    /// without that permission is somebody else's, and never called effective.
    fn starts_alone(&self) -> bool {
        false
    }

    /// Whether it copies a data directory for this kind. That takes as long as the data is large.
    fn copies(&self, _kind: Kind) -> bool {
        false
    }

    /// Returns the judge of restarts that another adapter carries out on this cluster's members.
    fn restart_judge(&self) -> Option<Arc<dyn RestartJudge>> {
        None
    }

    /// Records that the member has just answered this agent's probe, which ends its startup.
    fn note_answer(&self) {}

    /// Returns whether the member has started recently and has not answered since. Only a planned
    /// restart interrupts a startup.
    async fn is_starting(&self) -> bool {
        false
    }

    /// Stops the member beside this agent, where this adapter runs it.
    async fn stop_member(&self, _deadline: Duration) -> Halted {
        Halted::Unknown("what restarts it cannot stop it".to_owned())
    }

    /// Carries out the planned way back. The witness is the one of the action that did harm.
    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution;

    /// Measures the way back of `proposal`. The action carries the kind that takes its own back, so
    /// that most adapters verify it like any action of that kind.
    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        proposal: &ProposalId,
        deadline: Duration,
    ) -> Verdict {
        let _ = proposal;
        self.verify(prepared, deadline).await
    }
}

/// The part of a cluster's adapter that judges restarts of this agent's member.
#[async_trait]
pub trait RestartJudge: Send + Sync + fmt::Debug {
    /// Measures the cluster before a restart and says whether the restart is safe. The witness must
    /// not use the names of the restarting adapter's measurements.
    async fn before(&self, deadline: Duration) -> (Witness, Vec<Precondition>);

    /// Compares the restarted member with `before`. It may wait up to `deadline` for it to catch up.
    async fn after(&self, before: &Witness, deadline: Duration) -> Verdict;
}

/// What came of stopping the member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Halted {
    /// It was seen to run, and to end.
    Stopped,
    /// What names it says that it has ended; it was not seen to. Another one of it may run.
    Ended(String),
    /// It runs, and why.
    Runs(String),
    /// It cannot be told: nobody may say that it stopped.
    Unknown(String),
}
