//! The choice of a proposal's executors, shared by the CLI, automation and the observers' check.

use std::collections::BTreeSet;

use quorate_attest::charter::{AgentLine, Charter};
use quorate_attest::id::{ClusterId, KeyName, MemberId, Word};
use quorate_attest::log_time::LogTime;
use quorate_attest::proposal::{Param, Proposal, Target};
use quorate_attest::remediation::Kind;

use crate::detect::Agreement;
use crate::probe::Reading;

/// The agents that can perform an action.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Placement {
    /// The agents of these members, and no others.
    Beside(Vec<MemberId>),
    /// The member's own agents, or one other agent if they are silent.
    PreferBeside(MemberId),
    /// One agent, but not that member's.
    One { except: Option<MemberId> },
    /// Every agent but that member's, each on its own member.
    Each { except: Option<MemberId> },
    /// The kind has no default for this target.
    Unknown,
}

impl Placement {
    fn of(kind: Kind, target: &Word, params: &[Param]) -> Self {
        let param = |key: &str| {
            params.iter().find(|param| param.key.as_str() == key).map(|param| param.value.as_str())
        };
        let member = match Target::of(target) {
            Target::Member(member) => Some(member),
            Target::Key(_) | Target::Decision(_) | Target::Other => None,
        };
        match (kind, member) {
            (Kind::DeclareDead | Kind::RestoreBackup, _) if param("survivor").is_some() => {
                // A `reseat` has a second executor, beside the seat that it readmits.
                let seat = param("member").filter(|_| param("method") == Some("reseat"));
                let members = [param("survivor"), seat].into_iter().flatten();
                Self::Beside(members.filter_map(|member| member.parse().ok()).collect())
            }
            (Kind::BanPeer | Kind::UnbanPeer, except) => Self::Each { except },
            // The target is leaving or has not joined yet, so its agent cannot reach the cluster.
            (Kind::RemoveMember | Kind::AddMember | Kind::Failover, except) => Self::One { except },
            (
                Kind::IsolateMember
                | Kind::UnisolateMember
                | Kind::AdvanceEpoch
                | Kind::Redistribute,
                Some(member),
            ) => Self::PreferBeside(member),
            (Kind::AdvanceEpoch | Kind::Redistribute, None) => Self::One { except: None },
            (_, Some(member)) => Self::Beside(vec![member]),
            (_, None) => Self::Unknown,
        }
    }
}

/// The evidence about which agents of a cluster are running.
#[derive(Debug, Clone, Copy)]
pub struct Roster<'a> {
    /// The charter in force.
    pub charter: &'a Charter,
    /// The guarded cluster.
    pub cluster: &'a ClusterId,
    /// Its tombstoned members.
    pub tombstoned: &'a BTreeSet<MemberId>,
    /// The newest facts of its agents.
    pub facts: &'a Agreement,
    /// The current time.
    pub now: LogTime,
}

impl Roster<'_> {
    /// Chooses the default executors of an action; `None` if the kind has no default for the target.
    ///
    /// An action that only certain agents can perform gets those, silent or not. Any other action gets
    /// agents that are running; the list is empty if there is none.
    #[must_use]
    pub fn choose(&self, kind: Kind, target: &Word, params: &[Param]) -> Option<Vec<KeyName>> {
        let names = |lines: Vec<&AgentLine>| lines.iter().map(|it| it.key.name().clone()).collect();
        let agents = || self.charter.agents(self.cluster);
        let running = |except: Option<MemberId>| {
            self.running().filter(move |line| Some(&line.member) != except.as_ref())
        };
        let one = |except| {
            let rank = |line: &&AgentLine| (self.is_suspected(line), !self.is_heard(line));
            running(except).min_by_key(rank).into_iter().collect()
        };
        Some(names(match Placement::of(kind, target, params) {
            Placement::Beside(members) => {
                agents().filter(|line| members.contains(&line.member)).collect()
            }
            Placement::PreferBeside(member) => {
                let own: Vec<_> = running(None).filter(|line| line.member == member).collect();
                if own.is_empty() { one(Some(member)) } else { own }
            }
            Placement::One { except } => one(except),
            Placement::Each { except } => running(except).collect(),
            Placement::Unknown => return None,
        }))
    }

    /// Returns the agents that are neither tombstoned nor silent.
    pub fn running(&self) -> impl Iterator<Item = &AgentLine> {
        let agents = self.charter.agents(self.cluster);
        agents.filter(|line| !self.tombstoned.contains(&line.member) && !self.is_silent(line))
    }

    /// Returns whether an agent appears to be lost with its host.
    ///
    /// An idle agent reports nothing, so old facts alone prove nothing. But an agent that probes its own
    /// member keeps reporting while that member fails.
    #[must_use]
    pub fn is_silent(&self, line: &AgentLine) -> bool {
        let probes = self.facts.of(line.key.name(), &line.member).is_some();
        probes && self.is_suspected(line) && !self.is_heard(line)
    }

    /// Returns whether an agent is silent, or has reported nothing about the failure of its member that
    /// began at `since`. This detects a lost host before its last observation becomes stale.
    #[must_use]
    pub fn is_silent_since(&self, line: &AgentLine, since: LogTime) -> bool {
        self.facts.of(line.key.name(), &line.member).is_some_and(|(reading, observed)| {
            !self.is_heard(line) || reading == Reading::Up && observed <= since
        })
    }

    fn is_heard(&self, line: &AgentLine) -> bool {
        let freshness = self.charter.freshness(self.cluster);
        self.facts.last_heard(line.key.name()).is_some_and(|at| self.now.since(at) <= freshness)
    }

    fn is_suspected(&self, line: &AgentLine) -> bool {
        let freshness = self.charter.freshness(self.cluster);
        self.facts.against(&line.member, line.key.name(), self.now, freshness) > 0
    }
}

/// Returns whether every executor of `proposal` can perform its action.
#[must_use]
pub fn can_perform(charter: &Charter, proposal: &Proposal) -> bool {
    let placement = Placement::of(proposal.kind, &proposal.target, &proposal.param);
    let Placement::Beside(members) = placement else { return true };
    let is_beside = |name| charter.agent(name).is_some_and(|line| members.contains(&line.member));
    proposal.executor.iter().all(is_beside)
}
