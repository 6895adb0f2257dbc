//! The charter's multi-word lines.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::id::{AdapterName, ClusterId, Digest, Domain, MemberId, PlaybookId, RuleName, Word};
use crate::key::VerifierKey;
use crate::log_time::Span;
use crate::mutant;
use crate::operator_statement::Scope;
use crate::remediation::Class;
use crate::text::{decimal, or_word, unless, words};

/// Parses a count of operators, voices or coordinators.
pub(super) fn count(word: &str) -> Option<u32> {
    decimal(word).and_then(|number| u32::try_from(number).ok())
}

/// Splits a value into exactly `N` words, separated by single spaces.
fn words<const N: usize>(value: &str) -> Option<[&str; N]> {
    let words: Vec<&str> = value.split(' ').collect();
    words.try_into().ok()
}

/// `operator <domain|-> <vkey>`: a person's key.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{} {key}", or_word(self.domain.as_ref(), "-"))]
pub struct OperatorLine {
    /// Its party, if the charter has parties. Otherwise it is used only for `doctor`'s warnings.
    pub domain: Option<Domain>,
    /// The key, of type 0x01.
    pub key: VerifierKey,
}

impl OperatorLine {
    pub(super) fn read(value: &str) -> Option<Self> {
        let [domain, key] = words(value)?;
        Some(Self { domain: unless("-", domain)?, key: key.parse().ok()? })
    }
}

words! {
    /// The behaviour of a member's gate when it cannot reach the coordinators.
    #[derive(BorshSerialize, BorshDeserialize)]
    pub enum Gate {
        /// Start. Such a cluster can never declare a member dead.
        Open => "open",
        /// Do not start. This is the default, and *dead-stays-dead* requires it.
        Closed => "closed",
    }
}

/// `cluster <label> <adapter> open|closed`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[allow(missing_docs, reason = "the fields are the words of the line")]
#[display("{name} {adapter} {gate}")]
pub struct ClusterLine {
    pub name: ClusterId,
    pub adapter: AdapterName,
    pub gate: Gate,
}

impl ClusterLine {
    /// Returns whether its members are mere hosts that run actions.
    pub fn guards_nothing(&self) -> bool {
        self.adapter.as_str() == crate::run::ADAPTER
    }

    pub(super) fn read(value: &str) -> Option<Self> {
        let [name, adapter, gate] = words(value)?;
        Some(Self {
            name: name.parse().ok()?,
            adapter: adapter.parse().ok()?,
            gate: gate.parse().ok()?,
        })
    }
}

/// `member <cluster> <member> <domain|->`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[allow(missing_docs, reason = "the fields are the words of the line")]
#[display("{cluster} {member} {}", or_word(self.domain.as_ref(), "-"))]
pub struct MemberLine {
    pub cluster: ClusterId,
    pub member: MemberId,
    /// Its failure domain, whose observers share one vote. With `None` it has its own vote.
    pub domain: Option<Domain>,
}

impl MemberLine {
    pub(super) fn read(value: &str) -> Option<Self> {
        let [cluster, member, domain] = words(value)?;
        Some(Self {
            cluster: cluster.parse().ok()?,
            member: member.parse().ok()?,
            domain: unless("-", domain)?,
        })
    }
}

words! {
    /// The voting role of an agent.
    #[derive(BorshSerialize, BorshDeserialize)]
    pub enum AgentMode {
        /// Votes from its own probes.
        Observer => "observer",
        /// Executes and reports, and never votes.
        Mute => "mute",
    }
}

/// `agent <cluster> <member> observer|mute <vkey>`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[allow(missing_docs, reason = "the fields are the words of the line")]
#[display("{cluster} {member} {mode} {key}")]
pub struct AgentLine {
    pub cluster: ClusterId,
    /// The member it runs beside.
    pub member: MemberId,
    pub mode: AgentMode,
    /// The key, of type 0x01.
    pub key: VerifierKey,
}

impl AgentLine {
    pub(super) fn read(value: &str) -> Option<Self> {
        let [cluster, member, mode, key] = words(value)?;
        Some(Self {
            cluster: cluster.parse().ok()?,
            member: member.parse().ok()?,
            mode: mode.parse().ok()?,
            key: key.parse().ok()?,
        })
    }
}

/// `class <cluster|*> <class> <num>/<den> <min> <operators> <veto span> <start window span>`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{scope} {class} {policy}")]
pub struct ClassLine {
    /// The clusters that the line applies to.
    pub scope: Scope,
    /// The class; never [`Class::Abandon`].
    pub class: Class,
    /// The approval policy.
    pub policy: ClassPolicy,
}

/// The approval policy of a class: `max(min, ⌊n·numerator/denominator⌋ + 1)` of n voices must
/// approve, including `operators` distinct operators.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize, derive_more::Display,
)]
#[display("{numerator}/{denominator} {min} {operators} {veto} {start}")]
pub struct ClassPolicy {
    /// The numerator of the fraction that must be exceeded.
    pub numerator: u32,
    /// Its denominator.
    pub denominator: u32,
    /// The minimum number of approvals.
    pub min: u32,
    /// The minimum number of distinct operators among them.
    pub operators: u32,
    /// The veto window after the approval.
    pub veto: Span,
    /// The start window after the decision's not-before.
    pub start: Span,
}

impl ClassPolicy {
    /// Returns how many of `voices` must approve. The product cannot overflow: both factors are 32
    /// bits.
    pub fn need(&self, voices: u32) -> u32 {
        let share =
            u64::from(voices) * u64::from(self.numerator) / u64::from(self.denominator.max(1));
        let over = u32::try_from(share).unwrap_or(u32::MAX).saturating_add(1);
        over.max(self.min) - u32::from(mutant::is("threshold-minus-one"))
    }
}

impl ClassLine {
    pub(super) fn read(value: &str) -> Option<Self> {
        let [scope, class, fraction, min, operators, veto, start] = words(value)?;
        let (numerator, denominator) = fraction.split_once('/')?;
        let class = class.parse().ok().filter(|class| *class != Class::Abandon)?;
        let policy = ClassPolicy {
            numerator: count(numerator)?,
            denominator: count(denominator)?,
            min: count(min)?,
            operators: count(operators)?,
            veto: veto.parse().ok()?,
            start: start.parse().ok()?,
        };
        Some(Self { scope: Scope::read(scope)?, class, policy })
    }
}

/// The decisions that a budget line limits.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    BorshSerialize,
    BorshDeserialize,
    derive_more::Display,
)]
pub enum Limited {
    /// All decisions of one cluster and class.
    #[display("{_0}")]
    Class(Class),
    /// All decisions on one target.
    #[display("target")]
    Target,
    /// All decisions.
    #[display("global")]
    Global,
}

impl Limited {
    fn read(word: &str) -> Option<Self> {
        match word {
            "target" => Some(Self::Target),
            "global" => Some(Self::Global),
            class => class
                .parse()
                .ok()
                .filter(|class| !matches!(class, Class::Abandon | Class::Charter))
                .map(Self::Class),
        }
    }
}

/// `budget <cluster|*> <class|target|global> <burst> <period span> <cooldown span>`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{scope} {limited} {limit}")]
pub struct BudgetLine {
    /// The clusters that the line applies to.
    pub scope: Scope,
    /// The decisions that it limits.
    pub limited: Limited,
    /// The limit.
    pub limit: BudgetLimit,
}

/// A token bucket of `burst` decisions that gains one every `period`, with a `cooldown` after each
/// completion.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize, derive_more::Display,
)]
#[allow(missing_docs, reason = "the fields are the words of the line")]
#[display("{burst} {period} {cooldown}")]
pub struct BudgetLimit {
    pub burst: u32,
    pub period: Span,
    pub cooldown: Span,
}

impl BudgetLine {
    pub(super) fn read(value: &str) -> Option<Self> {
        let [scope, limited, burst, period, cooldown] = words(value)?;
        let limit = BudgetLimit {
            burst: count(burst)?,
            period: period.parse().ok()?,
            cooldown: cooldown.parse().ok()?,
        };
        Some(Self { scope: Scope::read(scope)?, limited: Limited::read(limited)?, limit })
    }
}

/// `rule <cluster|*> <label> <word>`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[allow(missing_docs, reason = "the fields are the words of the line")]
#[display("{scope} {rule} {value}")]
pub struct RuleLine {
    pub scope: Scope,
    pub rule: RuleName,
    pub value: Word,
}

impl RuleLine {
    pub(super) fn read(value: &str) -> Option<Self> {
        let [scope, rule, value] = words(value)?;
        Some(Self {
            scope: Scope::read(scope)?,
            rule: rule.parse().ok()?,
            value: value.parse().ok()?,
        })
    }
}

/// `playbook <label> <digest>`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[allow(missing_docs, reason = "the fields are the words of the line")]
#[display("{playbook} {digest}")]
pub struct PlaybookLine {
    pub playbook: PlaybookId,
    pub digest: Digest,
}

impl PlaybookLine {
    pub(super) fn read(value: &str) -> Option<Self> {
        let [playbook, digest] = words(value)?;
        Some(Self { playbook: playbook.parse().ok()?, digest: digest.parse().ok()? })
    }
}
