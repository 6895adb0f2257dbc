//! Deterministic rejections.
//!
//! A rejection is the same on every replica. It carries its cause, the facts behind it, the time to
//! retry and the remedy. Disk errors are faults, never rejections.

mod meaning;

pub(crate) use meaning::{ack_command, override_command};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{
    CharterId, ClusterId, JournalInstance, KeyName, MemberId, Origin, ProposalId, RuleName, Word,
};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::{DecisionNumber, Epoch, FencingToken, LeafIndex, Sequence};

use crate::message::budget_key::BudgetKey;
use crate::message::command::MachineVersion;
use crate::message::outcome::Ending;

/// The name of the preflight rule in refusals.
pub(crate) const PREFLIGHT_RULE: &str = "preflight";
/// The name of the closing checklist in refusals.
pub(crate) const CLOSING_RULE: &str = "closing";

/// A refusal by a named rule.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct RuleRefused {
    pub rule: RuleName,
    pub cluster: ClusterId,
    pub proposal: Option<ProposalId>,
    /// The facts behind the refusal, as names and values.
    pub facts: Vec<(String, String)>,
    /// The time at which the refusal ends by itself.
    pub next_allowed: Option<LogTime>,
    pub lifted_by: Lift,
}

impl RuleRefused {
    /// Returns a refusal that neither time nor an operator lifts.
    pub(crate) fn new<'a>(
        rule: RuleName,
        cluster: &ClusterId,
        proposal: Option<ProposalId>,
        facts: impl IntoIterator<Item = (&'a str, String)>,
    ) -> Self {
        let facts = facts.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let cluster = cluster.clone();
        Self { rule, cluster, proposal, facts, next_allowed: None, lifted_by: Lift::Nothing }
    }
}

/// The way to lift a rule's refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Lift {
    /// An override signed by this many operators.
    Override(u32),
    /// An operator's acknowledgement.
    Acknowledgement,
    /// None: it takes another proposal, or other facts.
    Nothing,
}

/// The reason why a command was rejected. `reason()` is stable; messages may change.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize, thiserror::Error)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum Rejection {
    #[error("the log has no charter yet")]
    NotFounded,
    #[error("the log already has its first charter")]
    AlreadyFounded,
    /// The entry's machine version is not in force.
    #[error("rules version {have} is not in force; the current one is {want}")]
    VersionNotInForce {
        /// The entry's.
        have: MachineVersion,
        /// The one in force.
        want: MachineVersion,
    },
    #[error("the statement is for the log {have}, but this is {want}")]
    WrongOrigin {
        have: Origin,
        /// This log's origin.
        want: Origin,
    },
    #[error("the statement is for epoch {have}, but epoch {want} is required")]
    EpochMismatch {
        have: Epoch,
        /// The one in force.
        want: Epoch,
    },
    /// The proposal names another charter of the same epoch.
    #[error("the proposal names charter {have}, but {want} is in force")]
    CharterMismatch {
        /// The proposal's.
        have: CharterId,
        /// The one in force.
        want: CharterId,
    },
    /// The statement does not match its proposal, for example in its expiry.
    #[error("the statement's `{field}` does not match proposal {proposal}")]
    WrongProposal {
        proposal: ProposalId,
        /// The field that differs.
        field: String,
    },
    #[error("`{field}`: {why}")]
    Malformed { field: String, why: String },
    /// An expiry lies outside what is allowed.
    #[error("the expiry {} is not between {} and {}", have.utc(), min.utc(), max.utc())]
    ExpiryOutOfRange {
        /// The statement's expiry.
        have: LogTime,
        /// The earliest allowed.
        min: LogTime,
        /// The latest allowed.
        max: LogTime,
    },
    #[error("there is no {name}{}", maybe("; the nearest name is ", nearest.as_ref()))]
    UnknownTarget {
        /// The requested name.
        name: String,
        /// The most similar known name.
        nearest: Option<String>,
    },
    /// The proposal is neither open nor among the recently ended ones.
    #[error("no proposal {proposal} is known")]
    UnknownProposal { proposal: ProposalId },
    #[error("{cluster} has no decision {number} to which this applies")]
    UnknownDecision { cluster: ClusterId, number: DecisionNumber },
    /// The key is not a voting key of the charter in force.
    #[error("the charter of epoch {epoch} does not list this key of {name}")]
    UnknownValidator {
        /// The name on the signature line.
        name: String,
        /// The epoch in force.
        epoch: Epoch,
    },
    #[error("{name} is not permitted to do this; allowed: {admits}")]
    RoleNotAllowed {
        name: String,
        /// The permitted signers.
        admits: String,
    },
    /// The statement must be signed by another key.
    #[error("{name} may not sign for {owner}")]
    NotYours {
        name: String,
        /// The key that must sign.
        owner: String,
    },
    #[error("{proposal} has ended: {ending}")]
    ProposalClosed { proposal: ProposalId, ending: Ending },
    /// Too many open proposals by one proposer.
    #[error("{proposer} has {limit} proposals open{}", next(Some(next_allowed)))]
    CallerLimited {
        proposer: KeyName,
        limit: u64,
        /// The earliest expiry among them.
        next_allowed: LogTime,
    },
    /// Too many open proposals for one cluster.
    #[error("{cluster} has reached its limit of {limit}{}", next(Some(next_allowed)))]
    Overloaded {
        cluster: ClusterId,
        limit: u64,
        /// The earliest expiry among them.
        next_allowed: LogTime,
    },
    /// The key signed two conflicting votes. Evidence is recorded and neither counts.
    #[error(
        "{key} signed conflicting statements on {proposal}: neither counts, evidence at leaf \
         {evidence}"
    )]
    Equivocation { key: KeyName, proposal: ProposalId, evidence: LeafIndex },
    /// The agent has already reported a different result of this decision.
    #[error(
        "{agent} reported {token} as {first}, now as {second}{}",
        maybe(", evidence at leaf ", evidence.as_ref())
    )]
    ReportConflict {
        token: FencingToken,
        agent: KeyName,
        /// The first result.
        first: String,
        /// The new result.
        second: String,
        evidence: Option<LeafIndex>,
    },
    /// The agent's journal was rolled back or replaced since its last claim.
    #[error(
        "the journal of {agent} is {instance} at {have}, but the log records {held} at {recorded}"
    )]
    JournalRolledBack {
        agent: KeyName,
        /// The instance on record.
        held: JournalInstance,
        /// The instance in the claim.
        instance: JournalInstance,
        recorded: Sequence,
        /// The sequence in the claim.
        have: Sequence,
    },
    /// The facts are older than the charter accepts.
    #[error("the facts are {} old, at most {} is accepted", age.words(), window.words())]
    StaleEvidence {
        /// Their age.
        age: Span,
        /// The oldest accepted.
        window: Span,
    },
    /// The agent has sent a newer observation before: its counter went back.
    #[error("{agent} sent observation {newest} before, this is {have}")]
    StaleObservation {
        agent: KeyName,
        have: Sequence,
        /// The newest known.
        newest: Sequence,
    },
    /// The decision is not the newest of its cluster.
    #[error("the token {token} is not the newest, which is {highest}")]
    StaleToken {
        /// The submitted token.
        token: FencingToken,
        /// The newest.
        highest: FencingToken,
    },
    #[error("the slot of {cluster}, held by {by} since {}, awaiting {}", since.utc(), names(awaited))]
    SlotBusy {
        cluster: ClusterId,
        /// Its holder.
        by: FencingToken,
        /// The time at which it was taken.
        since: LogTime,
        /// The executors that have not reported.
        awaited: Vec<KeyName>,
    },
    /// The slot is free: there is nothing to continue or abandon.
    #[error("nothing holds the slot of {cluster}")]
    SlotFree { cluster: ClusterId },
    /// The target has used up its attempts.
    #[error(
        "the breaker of {cluster} {target}, open after {attempts} of {cap} attempts{}",
        next(next_allowed.as_ref())
    )]
    BreakerOpen {
        cluster: ClusterId,
        target: Word,
        attempts: u64,
        cap: u64,
        /// The time at which the count clears, if it does.
        next_allowed: Option<LogTime>,
    },
    /// The member is declared dead; only `readmit` changes that.
    #[error("{member} of {cluster} is declared dead by decision {decision}")]
    DeclaredDead {
        cluster: ClusterId,
        member: MemberId,
        /// The decision that declared it.
        decision: DecisionNumber,
    },
    /// The same declaration was made before.
    #[error("decision {decision} of {cluster} declared the same")]
    AlreadyDeclared {
        cluster: ClusterId,
        /// The decision that made it.
        decision: DecisionNumber,
    },
    /// The time is outside the start window.
    #[error("{}{}", window(*now, *not_before, *expires), next(Some(not_before).filter(|from| *from > now)))]
    OutsideWindow {
        /// Log time.
        now: LogTime,
        /// The start of the window.
        not_before: LogTime,
        /// The end of the window.
        expires: LogTime,
    },
    #[error("{0}")]
    Rule(Box<RuleRefused>),
    /// The rate limit of a key is used up.
    #[error(
        "the budget {key}: {burst}, then one per {}{}", period.words(), next(Some(next_allowed))
    )]
    BudgetExhausted {
        key: BudgetKey,
        /// Units that may be saved up.
        burst: u64,
        /// One unit comes back per this span.
        period: Span,
        /// The time of the next unit.
        next_allowed: LogTime,
    },
    /// The cooldown after an earlier action is still running.
    #[error("the cooldown {key} after {by}{}", next(Some(next_allowed)))]
    Cooldown {
        key: BudgetKey,
        /// The decision whose completion started it.
        by: FencingToken,
        /// Its end.
        next_allowed: LogTime,
    },
    /// A fresher fact shows that the action is not needed any more.
    #[error("{proposal} is not needed: {why}")]
    Superseded {
        proposal: ProposalId,
        /// The fact.
        why: String,
    },
    #[error("closing {incident} requires exactly one evidence file, but {found} are named")]
    EvidenceRequired { incident: Word, found: u64 },
    /// The request id was used for something else.
    #[error("the request id was used for another request")]
    RequestIdReused { id: [u8; 16] },
    /// The resulting leaf would break a rule of the log.
    #[error("the log refuses it ({rule}): {why}")]
    LeafRefused {
        /// The rule of the log that is broken.
        rule: String,
        why: String,
    },
    /// The rules in force are too old to decide. Only admission gives this answer.
    #[error(
        "the charter has rules version {}, under which nothing new is decided or changed; each \
         operator must run `quorate upgrade` first",
        have.0
    )]
    UpgradePending { have: MachineVersion },
}

impl Rejection {
    pub(crate) fn malformed(field: &str, why: impl ToString) -> Self {
        Self::Malformed { field: field.to_owned(), why: why.to_string() }
    }
}

fn names(names: &[KeyName]) -> String {
    names.iter().map(KeyName::as_str).collect::<Vec<_>>().join(" ")
}

fn window(now: LogTime, from: LogTime, until: LogTime) -> String {
    let (now, from, until_utc) = (now.utc(), from.utc(), until.utc());
    if until == LogTime::MAX {
        format!("{now} is before {from}")
    } else {
        format!("{now} is not between {from} and {until_utc}")
    }
}

fn next(time: Option<&LogTime>) -> String {
    // The maximum time means that only an operator can end it.
    let time = time.filter(|time| **time < LogTime::MAX).map(|time| time.utc());
    maybe("; next allowed ", time.as_ref())
}

fn maybe<V: std::fmt::Display>(words: &str, value: Option<&V>) -> String {
    value.map_or_else(String::new, |value| format!("{words}{value}"))
}
