//! Shared hosts: the lines `rule <cluster> host-<coordinator id> <member>`.
//!
//! A line whose coordinator or member is not in the charter has no effect, so an amendment that
//! removes either need not remove the line.

use super::{AgentLine, Charter, RuleLine};
use crate::id::{ClusterId, KeyName, MemberId};
use crate::operator_statement::Scope;
use crate::text::decimal;

/// The beginning of the rule's name. The coordinator's id follows.
pub const HOST_RULE_PREFIX: &str = "host-";

impl Charter {
    /// Returns whether a coordinator shares its host with an agent. The hosts of all coordinators
    /// then wait for each other after a break.
    pub fn shares_hosts(&self) -> bool {
        self.placed_agents().next().is_some()
    }

    /// Returns the host of a coordinator or agent, named by the id of the coordinator on it.
    /// Returns `None` if the charter has no shared hosts, or if that host has no coordinator.
    pub fn host_of(&self, name: &KeyName) -> Option<u64> {
        match self.node_id(name) {
            Some(id) => self.node_ids().find(|listed| *listed == id && self.shares_hosts()),
            None => self.placed_agents().find(|(_, it)| it.key.name() == name).map(|(id, _)| id),
        }
    }

    /// Returns the agents on the host of coordinator `id`.
    pub fn agents_on_host(&self, id: u64) -> Vec<&AgentLine> {
        self.placed_agents().filter(|(host, _)| *host == id).map(|(_, agent)| agent).collect()
    }

    /// Records that `member` shares the host of coordinator `id`. Replaces the cluster's lines about
    /// either of them.
    pub fn set_host(&mut self, id: u64, cluster: &ClusterId, member: &MemberId) {
        let scope = Scope::Cluster(cluster.clone());
        self.rule.retain(|line| {
            let is_about = |host| host == id || line.value.as_str() == member.as_str();
            line.scope != scope || !host_id(line).is_some_and(is_about)
        });
        self.set_valid(scope, &format!("{HOST_RULE_PREFIX}{id}"), member);
    }

    /// Removes the lines about the host of coordinator `id`.
    pub fn remove_host(&mut self, id: u64) {
        self.rule.retain(|line| host_id(line) != Some(id));
    }

    /// Returns each agent that shares a host, with the id of the coordinator there.
    fn placed_agents(&self) -> impl Iterator<Item = (u64, &AgentLine)> {
        let lines = self.rule.iter().filter_map(move |line| {
            let Scope::Cluster(cluster) = &line.scope else { return None };
            let id = host_id(line).filter(|id| self.node_ids().any(|listed| listed == *id))?;
            self.is_v2().then_some((id, cluster, line.value.as_str()))
        });
        lines.flat_map(move |(id, cluster, member)| {
            let agents = self.agents(cluster).filter(move |agent| agent.member.as_str() == member);
            agents.map(move |agent| (id, agent))
        })
    }
}

fn host_id(line: &RuleLine) -> Option<u64> {
    line.rule.as_str().strip_prefix(HOST_RULE_PREFIX).and_then(decimal)
}
