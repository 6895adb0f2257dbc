//! The parts of a validated playbook.

use std::fmt;

use quorate_attest::id::{AdapterName, Digest, FactKey, ParamKey, PlaybookId, Sentence, Word};
use quorate_attest::ladder::{Rto, Severity};
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Param;
use quorate_attest::remediation::{Class, Kind};

use super::Criterion;
use super::measured::Selector;
use super::refused::Place;

/// A fixed list of words: each reads back as itself, and anything else is refused with the list.
macro_rules! listed {
    ($(#[$doc:meta])* $name:ident, $what:literal { $($(#[$each:meta])* $variant:ident => $word:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($(#[$each])* $variant),+ }

        impl $name {
            /// All of them.
            pub(crate) const ALL: &'static [Self] = &[$(Self::$variant),+];
            pub(super) const WHAT: &'static str = $what;

            /// Returns the word in the file.
            #[must_use]
            pub(crate) const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word),+ }
            }

            /// Returns the one of a word.
            #[must_use]
            pub fn read(word: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| one.as_str() == word)
            }

            pub(super) fn known() -> String {
                let words: Vec<_> = Self::ALL.iter().map(|one| one.as_str()).collect();
                words.join(", ")
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.pad(self.as_str())
            }
        }
    };
}

listed! {
    /// The source of a signal.
    Source, "source of signals" {
        /// The agents' own probes.
        Agents => "agents",
        /// An alert, which opens a draft.
        Alert => "alert",
        /// A person says so.
        Operator => "operator",
        /// Publicly verifiable evidence, such as two signatures or a forged event.
        Evidence => "evidence",
        /// A time of day or year.
        Schedule => "schedule",
    }
}

listed! {
    /// Whether one signal is enough.
    Matching, "way to match signals" {
        /// Any of them.
        Any => "any",
        /// All of them.
        All => "all",
    }
}

listed! {
    /// The kind of a playbook's targets.
    TargetKind, "kind of target" {
        /// `member:<name>`.
        Member => "member",
        /// `peer:<name>`: a peer of the guarded system.
        Peer => "peer",
        /// `pubkey:<64 hex>`: a publisher's key, as relays ban it.
        Pubkey => "pubkey",
        /// `key:<name>`.
        Key => "key",
        /// `vault:<name>`.
        Vault => "vault",
        /// `region:<name>`.
        Region => "region",
        /// `dependency:<name>`.
        Dependency => "dependency",
        /// `archive:<name>`: a log, backup or data set.
        Archive => "archive",
        /// The cluster as a whole.
        Cluster => "cluster",
    }
}

impl TargetKind {
    /// Returns whether a target is one of these.
    #[must_use]
    pub(crate) fn fits(self, target: &Word) -> bool {
        match target.as_str().split_once(':') {
            Some((kind, name)) => kind == self.as_str() && !name.is_empty(),
            None => self == Self::Cluster && target.as_str() == self.as_str(),
        }
    }
}

listed! {
    /// Which recorded end of the step before opens a step.
    Opens, "end that opens a step" {
        /// It was executed and changed nothing.
        Ineffective => "ineffective",
        /// It failed, did harm, or was refused by its own precondition.
        Failed => "failed",
        /// Operators gave it up (`action abandon`): no clock ends an attempt.
        Deadline => "deadline",
        /// It had its effect: the next part of one procedure.
        Effective => "effective",
    }
}

listed! {
    /// A machine check that must pass before an incident is closed.
    Check, "closing check" {
        /// All nodes healthy and reporting.
        MembersHealthy => "members-healthy",
        /// A leader is elected.
        LeaderElected => "leader-elected",
        /// All objects, vaults and heights are there.
        DataAccessible => "data-accessible",
        /// Integrity equal to the baseline, or better.
        IntegrityBaseline => "integrity-baseline",
        /// A write succeeds.
        WriteSucceeds => "write-succeeds",
        /// A read succeeds.
        ReadSucceeds => "read-succeeds",
        /// Metrics flow.
        MetricsFlowing => "metrics-flowing",
        /// Alerts are resolved.
        AlertsResolved => "alerts-resolved",
        /// The incident is documented.
        IncidentDocumented => "incident-documented",
        /// The process lives and was not started again within its window.
        ProcessStable => "process-stable",
        /// RPC answers.
        RpcAnswers => "rpc-answers",
        /// The height grows.
        HeightGrows => "height-grows",
        /// There are peers.
        PeersConnected => "peers-connected",
        /// The height is the other nodes'.
        HeightEquals => "height-equals",
        /// The witness's data is still there.
        WitnessHolds => "witness-holds",
        /// State roots agree on every replica.
        RootsEqual => "roots-equal",
        /// Exactly one side accepts writes.
        OneWritable => "one-writable",
        /// A publication from the banned key is refused, and not stored.
        BanRefused => "ban-refused",
        /// A publication from a key that is not banned is accepted.
        ControlAccepted => "control-accepted",
        /// Storage proofs succeed as often as promised.
        ProofsSucceed => "proofs-succeed",
        /// No shard lists the isolated node.
        ShardsMoved => "shards-moved",
        /// Every entry was replayed, and the state hash is the expected one.
        ReplayEqual => "replay-equal",
        /// Every observer reaches every member.
        MatrixComplete => "matrix-complete",
        /// Everything queued has arrived, once.
        BacklogDrained => "backlog-drained",
        /// The old key signs nothing that counts.
        KeyVoid => "key-void",
        /// Free space is above its threshold.
        SpaceFree => "space-free",
        /// The limits are in force.
        LimitsInForce => "limits-in-force",
    }
}

/// A condition on a signal.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum Condition {
    /// Reports a failure, or does not answer.
    #[display("down")]
    Down,
    /// Does not answer. Never a proof of death.
    #[display("unreachable")]
    Unreachable,
    /// Is not there; not the same as zero.
    #[display("absent")]
    Absent,
    /// Is there.
    #[display("present")]
    Present,
    /// Compares as a decimal number or a word.
    #[display("{with} {value}")]
    Compares {
        /// How.
        with: Comparison,
        /// With what: a decimal number, or for equality any word.
        value: String,
    },
}

listed! {
    /// The comparison for a signal's value.
    Comparison, "condition" {
        /// At least.
        AtLeast => ">=",
        /// At most.
        AtMost => "<=",
        /// Differs.
        Differs => "!=",
        /// Above.
        Above => ">",
        /// Below.
        Below => "<",
        /// Equal.
        Equals => "=",
    }
}

/// One signal: what is measured, what it must be, for how long, and by how many.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signal {
    /// Its name; the agents' own probe of a member is `member`.
    pub name: FactKey,
    /// The condition.
    pub is: Condition,
    /// For how long without a break.
    pub lasting: Span,
    /// How many observers must see it themselves.
    pub observers: u32,
    pub(super) observers_at: Place,
    pub(super) selector: Option<Selector>,
}

/// The trigger of a playbook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Detect {
    /// The source of the signals.
    pub source: Source,
    /// Whether one signal is enough.
    pub matching: Matching,
    /// At least one.
    pub signals: Vec<Signal>,
}

/// One step of the escalation sequence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// Its name within the playbook.
    pub name: ParamKey,
    /// The remediation.
    pub kind: Kind,
    /// The kind's class.
    pub class: Class,
    /// Whether agents may open it; otherwise an operator must.
    pub automatic: bool,
    /// How often it is tried: 1 to 10, the first time included.
    pub attempts: u32,
    /// The least time between the end of an attempt and the next decision.
    pub pause: Span,
    /// How long the proposal of an attempt may wait for its decision. No attempt ends by it.
    pub deadline: Span,
    /// The index of the step whose end opens it; `None` for the first.
    pub after: Option<usize>,
    /// The outcomes of that step that open it.
    pub on: Vec<Opens>,
    /// Parameters of every proposal of this step.
    pub params: Vec<Param>,
    /// Parameters that depend on the incident, supplied by an operator.
    pub needs: Vec<ParamKey>,
    pub(super) kind_at: Place,
    /// The position in the file of each parameter and need.
    pub(super) named: Vec<(ParamKey, Place)>,
}

/// A rule that raises an incident's severity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rise {
    /// Up to which severity.
    pub to: Severity,
    /// After how long.
    pub after: Option<Span>,
    /// On which fact.
    pub when: Option<FactKey>,
}

/// An incident's severity and response times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Urgency {
    /// The initial severity.
    pub level: Severity,
    /// The time allowed for the first response.
    pub first_response: Span,
    /// The time allowed for resolution.
    pub resolution: Span,
    /// Rules that raise the severity.
    pub rise: Vec<Rise>,
}

/// A checked playbook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Playbook {
    /// Its id, such as `s35`.
    pub id: PlaybookId,
    /// SHA-256 of the file's bytes: what the charter pins.
    pub digest: Digest,
    /// The title, encoded like a reason. [`Sentence::to_text`] returns it as written.
    pub title: Sentence,
    /// The system it is written for; `any` for every one.
    pub system: AdapterName,
    /// The kind of target that its steps act on.
    pub target: TargetKind,
    /// Its trigger.
    pub detect: Detect,
    /// The steps, weakest first; empty exactly if it only records.
    pub steps: Vec<Step>,
    /// The facts to measure before each step. Informational: the adapter takes its own witness.
    pub witness: Vec<FactKey>,
    /// The checks that must pass before the incident is closed.
    pub closing: Vec<Check>,
    /// The time after a success during which a recurrence belongs to the same incident.
    pub quiet: Span,
    /// Its severity and response times.
    pub urgency: Urgency,
    /// The recovery time promised, if one is.
    pub rto: Option<Rto>,
    /// The escalation contacts, nearest first.
    pub people: Vec<ParamKey>,
    /// The evidence file's name, with `<cluster>`, `<number>`, `<kind>`, `<date>`.
    pub evidence: String,
    /// Additional evidence files that this playbook requires.
    pub evidence_also: Vec<String>,
    /// The one target for which its signals are measured, if `detect.target` names one.
    pub(super) measured_target: Option<Word>,
    /// The criteria that the tables `[[check]]` give its closing checks.
    pub(super) criteria: Vec<(Check, Criterion)>,
}
