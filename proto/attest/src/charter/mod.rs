//! The charter: a deployment's keys, clusters, approval policies, budgets and rules.
//!
//! It is leaf 0, each amendment is a leaf, and agents pin it. An amendment needs the operator
//! threshold of both the old and the new charter (*authority*). [`Charter::parse`] rejects a
//! charter that cannot work or would weaken a guarantee. [`Charter::warnings`] lists the classes
//! that the loss of one operator or member would block.

mod address;
mod agent_keys;
pub(crate) mod electorate;
mod enforcers;
mod hosts;
mod limits;
mod line;
mod loss;
mod parties;
mod party_checks;
mod reach;
mod reset_time;
mod roster;
mod roster_known;
mod settlement;
mod signers;
mod timing;
mod validate;
mod version;
mod watched;

use std::cmp::Ordering;
use std::collections::BTreeMap;

pub use crate::capacity::ClusterLimits;
pub use crate::charter_error::{CHARTER_BYTES_MAX, CharterError, Excess, Limit};
pub use crate::version::Version;
pub use address::{CoordinatorAddress, MemberAddress};
pub use agent_keys::RETIRED_OFF;
pub use enforcers::{ENFORCER_ROLE, ROLE_RULE_PREFIX};
pub use hosts::HOST_RULE_PREFIX;
pub use line::{
    AgentLine, AgentMode, BudgetLimit, BudgetLine, ClassLine, ClassPolicy, ClusterLine, Gate,
    Limited, MemberLine, OperatorLine, PlaybookLine, RuleLine,
};
pub use loss::FAILOVER_LOSS_RULE;
pub use parties::Party;
pub use reach::{CharterWarning, Missing};
pub use roster::{BAN_CAP_FAULTS, QuorumKind};
pub use settlement::Settlement;
pub use timing::{WORK_MAX, WORK_PARAM};
pub use version::VERSION_RULE;

use crate::id::{CharterId, ClusterId, KeyName, MemberId, Origin, RuleName};
use crate::key::VerifierKey;
use crate::log_time::Span;
use crate::mutant;
use crate::note::{KeyRing, SignatureLine};
use crate::number::Epoch;
use crate::operator_statement::Scope;
use crate::remediation::Class;
use crate::text::{Repeat, Statement, TextError, TextReader, TextWriter, borsh_as_text, unless};

/// `quorate-charter/v1`.
///
/// Invariants of a parsed one: n, f and k fit; each public key once; each name once within its
/// kind; every class reachable for every cluster and target if all voters approve.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are the lines of the grammar")]
pub struct Charter {
    pub origin: Origin,
    pub epoch: Epoch,
    pub previous: Option<CharterId>,
    /// f: the number of Byzantine coordinators tolerated.
    pub faults: u32,
    /// k: the number of cosignatures in a certificate, `⌊(n+f)/2⌋ + 1`.
    pub threshold: u32,
    /// The maximum difference between two correct clocks.
    pub skew: Span,
    /// The maximum age of a head that permits a start.
    pub max_age: Span,
    /// Keys of type 0x04, named `<network>/coordinator/<id>`.
    pub coordinator: Vec<VerifierKey>,
    /// Keys of type 0x01 named like the origin, for other tools. They give no authority.
    pub log: Vec<VerifierKey>,
    pub operator: Vec<OperatorLine>,
    pub cluster: Vec<ClusterLine>,
    pub member: Vec<MemberLine>,
    pub agent: Vec<AgentLine>,
    pub class: Vec<ClassLine>,
    pub budget: Vec<BudgetLine>,
    pub rule: Vec<RuleLine>,
    pub playbook: Vec<PlaybookLine>,
}

/// The role of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyRole<'a> {
    /// An operator.
    Operator(&'a OperatorLine),
    /// An agent that votes.
    Observer(&'a AgentLine),
    /// An agent that does not.
    Mute(&'a AgentLine),
}

impl Charter {
    /// Returns the digest of the text, which proposals name.
    pub fn id(&self) -> CharterId {
        CharterId(self.digest())
    }

    /// Returns n, the number of coordinators.
    pub fn coordinators(&self) -> u32 {
        u32::try_from(self.coordinator.len()).unwrap_or(u32::MAX)
    }

    /// Returns the Raft node id of a coordinator: the decimal id its key is named by.
    pub fn node_id(&self, key: &KeyName) -> Option<u64> {
        let prefix = format!("{}/coordinator/", self.origin.network);
        key.as_str().strip_prefix(&prefix).and_then(crate::text::decimal)
    }

    /// Returns the Raft node ids of all coordinators.
    pub fn node_ids(&self) -> impl Iterator<Item = u64> {
        self.coordinator.iter().filter_map(|key| self.node_id(key.name()))
    }

    /// Returns the line of a cluster.
    pub fn cluster(&self, cluster: &ClusterId) -> Option<&ClusterLine> {
        find_sorted(&self.cluster, |line| line.name.as_str().cmp(cluster.as_str()))
    }

    /// Returns the members of a cluster.
    pub fn members<'a>(&'a self, cluster: &'a ClusterId) -> impl Iterator<Item = &'a MemberLine> {
        self.member.iter().filter(move |line| line.cluster == *cluster)
    }

    /// Returns the line of one member.
    pub fn member(&self, cluster: &ClusterId, member: &MemberId) -> Option<&MemberLine> {
        let wanted = (cluster.as_str(), member.as_str());
        find_sorted(&self.member, |line| (line.cluster.as_str(), line.member.as_str()).cmp(&wanted))
    }

    /// Returns the agents of a cluster, mute ones too.
    pub fn agents<'a>(&'a self, cluster: &'a ClusterId) -> impl Iterator<Item = &'a AgentLine> {
        self.agent.iter().filter(move |line| line.cluster == *cluster)
    }

    /// Returns the agents of a cluster that vote.
    pub fn observers<'a>(&'a self, cluster: &'a ClusterId) -> impl Iterator<Item = &'a AgentLine> {
        self.agents(cluster).filter(|line| line.mode == AgentMode::Observer)
    }

    /// Returns the agent of that key name.
    pub fn agent(&self, name: &KeyName) -> Option<&AgentLine> {
        self.agent_named(name.as_str())
    }

    /// Agents are sorted by cluster and member, which usually form their names.
    fn agent_named(&self, name: &str) -> Option<&AgentLine> {
        find_sorted(&self.agent, |line| line.key.name().as_str().cmp(name))
    }

    /// Returns the operator of that key name.
    pub fn operator(&self, name: &KeyName) -> Option<&OperatorLine> {
        self.operator.iter().find(|line| line.key.name() == name)
    }

    /// Returns the role of the key of type 0x01 with this name.
    pub fn role(&self, name: &KeyName) -> Option<KeyRole<'_>> {
        if let Some(operator) = self.operator(name) {
            return Some(KeyRole::Operator(operator));
        }
        self.agent(name).map(|line| match line.mode {
            AgentMode::Observer => KeyRole::Observer(line),
            AgentMode::Mute => KeyRole::Mute(line),
        })
    }

    /// Returns the operator that a signature line names.
    pub fn operator_of_line(&self, line: &SignatureLine) -> Option<&VerifierKey> {
        self.operator.iter().map(|operator| &operator.key).find(|key| names(key, line))
    }

    /// Returns the agent, mute or not, that a signature line names.
    pub fn agent_of_line(&self, line: &SignatureLine) -> Option<&VerifierKey> {
        self.agent_named(&line.name).map(|agent| &agent.key).filter(|key| names(key, line))
    }

    /// Returns the operator, or the observer of this cluster, that a signature line names.
    pub fn validator_of_line(
        &self,
        cluster: &ClusterId,
        line: &SignatureLine,
    ) -> Option<&VerifierKey> {
        let observers = self
            .agent
            .iter()
            .filter(|agent| agent.cluster == *cluster && agent.mode == AgentMode::Observer);
        let observer = || observers.map(|agent| &agent.key).find(|key| names(key, line));
        self.operator_of_line(line).or_else(observer)
    }

    /// Returns the keys of all operators and observers.
    pub fn validator_keys(&self) -> impl Iterator<Item = &VerifierKey> {
        let observers = self.agent.iter().filter(|line| line.mode == AgentMode::Observer);
        let operators = self.operator.iter().map(|line| &line.key);
        operators.chain(observers.map(|line| &line.key))
    }

    /// Returns the operators' keys.
    pub fn operator_ring(&self) -> KeyRing {
        ring(self.operator.iter().map(|line| &line.key))
    }

    /// Returns the agents' keys, mute ones too.
    pub fn agent_ring(&self) -> KeyRing {
        ring(self.agent.iter().map(|line| &line.key))
    }

    /// Returns the policy of a class: the cluster's own line, else the line for `*`.
    ///
    /// [`Class::Abandon`] is fixed: at least two operators, and the start window of the class `cluster`. From rules
    /// version 5, an irreversible decision needs more than half of the operators with full rights.
    pub fn policy(&self, cluster: &ClusterId, class: Class) -> Option<ClassPolicy> {
        if class == Class::Abandon {
            let start = self.policy(cluster, Class::Cluster)?.start;
            return Some(ClassPolicy {
                numerator: 0,
                denominator: 1,
                min: 2,
                operators: 2,
                veto: Span::ZERO,
                start,
            });
        }
        let find = |scope: &Scope| {
            self.class.iter().find(|line| line.class == class && line.scope == *scope)
        };
        let policy = find(&Scope::Cluster(cluster.clone())).or_else(|| find(&Scope::All))?.policy;
        let is_final = class == Class::Irreversible && !mutant::is("minority-decides-for-good");
        Some(if is_final { self.with_full_majority(policy) } else { policy })
    }

    /// Makes `policy` ask for more than half of the operators with full rights (rules version 5). With
    /// parties, a policy that asks for any operator asks for those of a quorum.
    pub(crate) fn with_full_majority(&self, policy: ClassPolicy) -> ClassPolicy {
        if !self.is_v5() {
            return policy;
        }
        ClassPolicy { operators: policy.operators.max(self.full_majority()), ..policy }
    }

    /// Returns the policy for amendments.
    pub fn charter_policy(&self) -> Option<ClassPolicy> {
        self.class.iter().find(|line| line.class == Class::Charter).map(|line| line.policy)
    }

    /// Returns a budget limit: the cluster's own line, else the line for `*`.
    pub fn budget(&self, cluster: &ClusterId, limited: Limited) -> Option<BudgetLimit> {
        let find = |scope: &Scope| {
            self.budget.iter().find(|line| line.limited == limited && line.scope == *scope)
        };
        find(&Scope::Cluster(cluster.clone())).or_else(|| find(&Scope::All)).map(|line| line.limit)
    }

    /// Returns the value of a rule in a cluster: the cluster's own line, else the line for `*`.
    pub fn rule(&self, cluster: &ClusterId, rule: &str) -> Option<&crate::id::Word> {
        let find = |scope: &Scope| {
            let mut lines = self.rule.iter();
            lines.find(|line| line.rule.as_str() == rule && line.scope == *scope)
        };
        find(&Scope::Cluster(cluster.clone())).or_else(|| find(&Scope::All)).map(|line| &line.value)
    }

    /// Returns the maximum age of a usable fact: the rule `freshness`, else the max-age.
    pub fn freshness(&self, cluster: &ClusterId) -> Span {
        let word = self.rule(cluster, "freshness").map(crate::id::Word::as_str);
        word.and_then(|word| word.parse().ok()).unwrap_or(self.max_age)
    }

    /// Returns the names of all rules set for a cluster.
    pub fn rules(&self, cluster: &ClusterId) -> BTreeMap<&RuleName, &crate::id::Word> {
        let of = |scope: &Scope| *scope == Scope::All || *scope == Scope::Cluster(cluster.clone());
        // `*` sorts first, so a cluster's own line replaces it.
        self.rule.iter().filter(|line| of(&line.scope)).map(|l| (&l.rule, &l.value)).collect()
    }
}

/// Finds a line by binary search. The lines may be out of order, so a miss is confirmed by a scan.
fn find_sorted<L>(lines: &[L], compare: impl Fn(&L) -> Ordering) -> Option<&L> {
    let found = lines.binary_search_by(&compare).ok().and_then(|at| lines.get(at));
    found.or_else(|| lines.iter().find(|line| compare(line).is_eq()))
}

fn names(key: &VerifierKey, line: &SignatureLine) -> bool {
    key.id() == line.key_id && key.name().as_str() == line.name
}

fn ring<'a>(keys: impl Iterator<Item = &'a VerifierKey>) -> KeyRing {
    // Only a charter built by hand can have duplicate keys. Its ring is empty and verifies nothing.
    KeyRing::new(keys.cloned()).unwrap_or_default()
}

impl Statement for Charter {
    const FIRST_LINE: &'static str = "quorate-charter/v1";
    /// The longest text that [`Limit::Bytes`] allows, with room for its signature lines.
    const BYTES_MAX: usize = 999 << 10;

    fn write(&self, writer: &mut TextWriter) {
        let previous =
            self.previous.map_or_else(|| "none".to_owned(), |previous| previous.to_string());
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("previous", previous)
            .line("faults", self.faults)
            .line("threshold", self.threshold)
            .line("skew", self.skew)
            .line("max-age", self.max_age)
            .lines("coordinator", &self.coordinator)
            .lines("log", &self.log)
            .lines("operator", &self.operator)
            .lines("cluster", &self.cluster)
            .lines("member", &self.member)
            .lines("agent", &self.agent)
            .lines("class", &self.class)
            .lines("budget", &self.budget)
            .lines("rule", &self.rule)
            .lines("playbook", &self.playbook);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        let charter = Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            previous: reader.value_with("previous", |word| unless("none", word))?,
            faults: reader.value_with("faults", line::count)?,
            threshold: reader.value_with("threshold", line::count)?,
            skew: reader.value("skew")?,
            max_age: reader.value("max-age")?,
            coordinator: reader.values("coordinator", Repeat::SOME)?,
            log: reader.values("log", Repeat::FEW)?,
            operator: reader.values_with("operator", Repeat::SOME, OperatorLine::read)?,
            cluster: reader.values_with("cluster", Repeat::SOME, ClusterLine::read)?,
            member: reader.values_with("member", Repeat::SOME, MemberLine::read)?,
            agent: reader.values_with("agent", Repeat::SOME, AgentLine::read)?,
            class: reader.values_with("class", Repeat::SOME, ClassLine::read)?,
            budget: reader.values_with("budget", Repeat::SOME, BudgetLine::read)?,
            rule: reader.values_with("rule", Repeat::up_to(usize::MAX), RuleLine::read)?,
            playbook: reader.values_with("playbook", Repeat::up_to(64), PlaybookLine::read)?,
        };
        charter.check_parties()?;
        charter.validate()?;
        Ok(charter)
    }
}

borsh_as_text!(Charter);
