//! Changes of the roster and ends of declarations: the state behind starts without a fresh head.
//!
//! A gate asks the agents that it knows. One that joined later, by amendment or on the new host of a
//! readmitted member, is not asked, so the log records when each one joined (*dead-stays-dead*).

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};

use super::{Change, ClusterHistory, History};
use crate::charter::{AgentLine, Charter, Version};
use crate::declaration::Declaration;
use crate::id::{ClusterId, KeyName, ProposalId};
use crate::leaf::Leaf;
use crate::log_time::LogTime;
use crate::number::LeafIndex;
use crate::proposal::Proposal;
use crate::shared::Shared;

/// The roster's history since rules version 2 began.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Roster {
    /// Per cluster, the newest leaf that added an agent or readmitted a member.
    changed: Shared<BTreeMap<ClusterId, LeafIndex>>,
    /// Per agent, the leaf that added it or last readmitted its member.
    joined: Shared<BTreeMap<KeyName, LeafIndex>>,
    /// Declarations that have ended, with their expiry, until the log's time passes it.
    ended: Shared<BTreeMap<(ClusterId, ProposalId), LogTime>>,
}

impl Roster {
    fn amend(&mut self, old: &Charter, new: &Charter, index: LeafIndex) {
        self.joined.keep(|name, _| new.agent(name).is_some());
        for line in &new.agent {
            let is_same = |before: &AgentLine| {
                let is_same_host = before.key == line.key
                    || new.version() >= Version::V3 && new.is_host_key(line, &before.key);
                is_same_host && (&before.cluster, &before.member) == (&line.cluster, &line.member)
            };
            if !old.agent(line.key.name()).is_some_and(is_same) {
                self.joined.insert(line.key.name().clone(), index);
                self.changed.insert(line.cluster.clone(), index);
            }
        }
    }

    pub(super) fn decide(
        &mut self,
        charter: &Charter,
        cluster: &ClusterId,
        (before, after): (Option<&ClusterHistory>, &ClusterHistory),
        index: LeafIndex,
    ) {
        for line in charter.agents(cluster) {
            let member = &line.member;
            let was_dead = before.is_some_and(|known| known.is_dead(member, None));
            let returns = was_dead && !after.is_dead(member, None);
            // A replaced host is new too: the agent on its former host has the same key.
            let token = |known: &ClusterHistory| Some(known.standing.readmitted.get(member)?.token);
            if returns || token(after) > before.and_then(token) {
                self.joined.insert(line.key.name().clone(), index);
                self.changed.insert(cluster.clone(), index);
            }
        }
    }

    fn end(&mut self, proposal: &Proposal, now: LogTime) {
        if Declaration::declares(proposal) {
            self.ended.keep(|_, expires| *expires >= now);
            self.ended.insert((proposal.cluster.clone(), proposal.id()), proposal.expires);
        }
    }
}

impl History {
    /// Records what the leaf at `index` does to the roster. Call it before applying `change`.
    pub(super) fn note_roster(&mut self, leaf: &Leaf, change: &Change, index: LeafIndex) {
        if !self.charter.is_v2() {
            return;
        }
        let roster = &mut self.v2.roster;
        match (leaf, change) {
            (_, Change::Charter(new)) => roster.amend(&self.charter, new, index),
            (Leaf::Decision(decision), Change::Cluster { cluster, history, .. }) => {
                roster.decide(&self.charter, cluster, (self.clusters.get(cluster), history), index);
                roster.end(&decision.proposal, self.time);
            }
            (Leaf::Void(void), _) => roster.end(&void.proposal, self.time),
            (_, _) => {}
        }
    }

    /// Returns the index of the newest leaf that added an agent to `cluster` or readmitted one of
    /// its members, or 0 if there is none. It never falls.
    pub fn roster_index(&self, cluster: &ClusterId) -> LeafIndex {
        self.v2.roster.changed.get(cluster).copied().unwrap_or(LeafIndex::MIN)
    }

    /// Returns the index of the leaf that added `agent` or last readmitted its member, or
    /// 0 if it has been in the roster since rules version 2 began.
    pub fn joined_at(&self, agent: &KeyName) -> LeafIndex {
        self.v2.roster.joined.get(agent).copied().unwrap_or(LeafIndex::MIN)
    }

    /// Lists the declarations of `cluster` that have ended and whose expiry the log has not passed.
    pub fn ended_declarations<'a>(
        &'a self,
        cluster: &'a ClusterId,
    ) -> impl Iterator<Item = ProposalId> + 'a {
        let ended = self.v2.roster.ended.iter();
        ended
            .filter(move |((of, _), expires)| of == cluster && **expires >= self.time)
            .map(|((_, proposal), _)| *proposal)
    }
}
