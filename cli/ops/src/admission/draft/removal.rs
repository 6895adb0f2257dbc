//! Removes keys, members and clusters from a draft, with the rules that name them.

use std::fmt::Display;

use quorate_attest::charter::{Charter, HOST_RULE_PREFIX, ROLE_RULE_PREFIX, RuleLine};
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::key::VerifierKey;
use quorate_attest::operator_statement::Scope;
use quorate_platform::identity::Role;

use super::{Editor, invalid};
use crate::failure::Failure;

const MIN_HEALTHY: &str = "min-healthy";

/// What leaves the charter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removal {
    /// The key of a coordinator, an agent or an operator, by the last part of its name.
    Key(Role, String),
    /// A member, with its agent.
    Member(ClusterId, MemberId),
    /// A cluster, with all its members.
    Cluster(ClusterId),
}

impl Removal {
    pub(crate) fn of_key(role: Role, id: impl Display) -> Self {
        Self::Key(role, id.to_string())
    }
}

impl Editor<'_> {
    /// Names are looked up in the old charter, so removals may overlap, in any order.
    pub(super) fn remove(&mut self, removal: &Removal) -> Result<(), Failure> {
        match removal {
            Removal::Key(role, id) => {
                let name = format!("{}/{role}/{id}", self.old.origin.network);
                let key = self.old.keys().find(|key| key.name().as_str() == name);
                remove_key(&mut self.charter, key.ok_or_else(|| invalid(format!("no {name}")))?);
            }
            Removal::Member(cluster, member) => {
                remove_member(&mut self.charter, cluster, member);
                // Its host may have no gate, so `status` goes on naming it, like a replaced one.
                let agent = self.old.agents(cluster).find(|line| line.member == *member);
                if let Some(agent) = agent.filter(|_| self.old.is_watched(cluster)) {
                    self.charter.retire_agent(agent);
                }
                self.warnings.push(format!(
                    "no later recovery stops {member} or asks about it. Make sure that its system \
                     has removed it, and stop it and its agent for good"
                ));
                // A party may leave, or be expelled, while its member runs on.
                if self.old.has_parties() {
                    self.warnings.push(format!(
                        "{member} leaves the charter, but not {cluster} itself: it keeps its place \
                         and its vote there until that system's own procedure removes it. Quorate no \
                         longer watches it, and counts only the remaining members"
                    ));
                }
            }
            Removal::Cluster(cluster) => {
                for line in self.old.members(cluster) {
                    remove_member(&mut self.charter, cluster, &line.member);
                }
                self.shrink(cluster)?;
                self.warnings.push(format!(
                    "Quorate no longer watches {cluster}. A gate that is still installed keeps its \
                     member from starting, so disarm its hosts first, and then stop their agents"
                ));
            }
        }
        Ok(())
    }

    /// Completes the removals, once the requests have shown which keys are replaced.
    pub(super) fn finish_removals(&mut self) -> Result<(), Failure> {
        let old = self.old;
        for line in &old.agent {
            let (cluster, member) = (&line.cluster, &line.member);
            if self.charter.member(cluster, member).is_some()
                && self.charter.agents(cluster).all(|agent| agent.member != *member)
            {
                self.warnings.push(format!(
                    "{member} stays a member without an agent; if it leaves too, remove it from \
                     `members`"
                ));
            }
        }
        if !old.parties().is_subset(&self.charter.parties()) {
            old.cluster.iter().try_for_each(|line| self.shrink(&line.name))?;
        }
        Ok(())
    }

    /// Lowers the floor of a cluster that a party has left, or removes the cluster if it is empty.
    fn shrink(&mut self, cluster: &ClusterId) -> Result<(), Failure> {
        let (charter, scope) = (&mut self.charter, Scope::Cluster(cluster.clone()));
        if charter.members(cluster).next().is_none() {
            charter.cluster.retain(|line| line.name != *cluster);
            charter.class.retain(|line| line.scope != scope);
            charter.budget.retain(|line| line.scope != scope);
            charter.rule.retain(|line| line.scope != scope);
            return Ok(());
        }
        let [before, after] = [self.old, charter].map(|it| it.quorum_members(cluster).count());
        let least = charter.rule(cluster, MIN_HEALTHY).and_then(|word| word.as_str().parse().ok());
        // A percentage follows the members by itself.
        let Some(least): Option<usize> = least else { return Ok(()) };
        // As many members as before may be missing, but a majority stays.
        let lowered = least.saturating_sub(before.saturating_sub(after)).max(after / 2 + 1);
        if lowered < least {
            charter.rule.retain(|line| line.scope != scope || line.rule.as_str() != MIN_HEALTHY);
            let (rule, value) = (MIN_HEALTHY.parse(), lowered.to_string().parse());
            let (rule, value) = (rule.map_err(invalid)?, value.map_err(invalid)?);
            charter.rule.push(RuleLine { scope, rule, value });
        }
        Ok(())
    }
}

fn remove_key(charter: &mut Charter, key: &VerifierKey) {
    charter.coordinator.retain(|listed| listed != key);
    charter.agent.retain(|line| line.key != *key);
    charter.operator.retain(|line| line.key != *key);
    if let Some(id) = charter.node_id(key.name()) {
        charter.remove_host(id);
    }
}

/// Removes a member with its agent, its role and its place on a coordinator's host.
fn remove_member(charter: &mut Charter, cluster: &ClusterId, member: &MemberId) {
    let agents = charter.agents(cluster).filter(|line| line.member == *member);
    let mut rules = Vec::from_iter(agents.map(|line| format!("rotated-{}", line.key.id())));
    rules.push(format!("{ROLE_RULE_PREFIX}{member}"));
    let scope = Scope::Cluster(cluster.clone());
    charter.rule.retain(|line| {
        let (rule, value) = (line.rule.as_str(), line.value.as_str());
        let is_host = rule.starts_with(HOST_RULE_PREFIX) && value == member.as_str();
        line.scope != scope || !(is_host || rules.iter().any(|name| name == rule))
    });
    charter.member.retain(|line| line.cluster != *cluster || line.member != *member);
    charter.agent.retain(|line| line.cluster != *cluster || line.member != *member);
}
