//! Enforcers: the lines `rule <cluster> role-<member> enforcer` (rules version 3).
//!
//! An enforcer, such as a full node or a sentry, applies bans and has no part in its cluster's quorum.
//! The line has no effect while the member's agent is an observer, so an enforcer is in no electorate.

use std::collections::BTreeSet;

use super::{AgentLine, AgentMode, Charter, MemberLine};
use crate::id::{ClusterId, IdError, KeyName, MemberId};
use crate::mutant;
use crate::operator_statement::Scope;
use crate::proposal::Proposal;

/// The beginning of the rule's name. The member's name follows.
pub const ROLE_RULE_PREFIX: &str = "role-";
/// The only value of that rule.
pub const ENFORCER_ROLE: &str = "enforcer";

impl Charter {
    /// Returns the members of `cluster` that enforce bans without voting.
    pub fn enforcers(&self, cluster: &ClusterId) -> BTreeSet<MemberId> {
        let named = self.rule.iter().filter_map(|line| {
            let name = line.rule.as_str().strip_prefix(ROLE_RULE_PREFIX)?;
            let is_here = matches!(&line.scope, Scope::Cluster(of) if of == cluster);
            let member = name.parse::<MemberId>().ok()?;
            (is_here && line.value.as_str() == ENFORCER_ROLE).then_some(member)
        });
        let mut enforcers: BTreeSet<MemberId> =
            named.filter(|member| self.member(cluster, member).is_some()).collect();
        if enforcers.is_empty() || !self.is_v3() || mutant::is("enforcer-counts") {
            return BTreeSet::new();
        }
        for line in self.observers(cluster) {
            enforcers.remove(&line.member);
        }
        enforcers
    }

    /// Returns the members that form the cluster's quorum: all but its enforcers.
    pub fn quorum_members<'a>(
        &'a self,
        cluster: &'a ClusterId,
    ) -> impl Iterator<Item = &'a MemberLine> {
        let enforcers = self.enforcers(cluster);
        self.members(cluster).filter(move |line| !enforcers.contains(&line.member))
    }

    /// Returns the agents of those members, mute ones too.
    pub fn quorum_agents<'a>(
        &'a self,
        cluster: &'a ClusterId,
    ) -> impl Iterator<Item = &'a AgentLine> {
        let enforcers = self.enforcers(cluster);
        self.agents(cluster).filter(move |line| !enforcers.contains(&line.member))
    }

    /// Returns whether a ban or unban can be decided and end without `executor`: it is an enforcer's
    /// agent, which catches up outside the slot, and another executor is not.
    pub fn can_spare(&self, proposal: &Proposal, executor: &KeyName) -> bool {
        if !proposal.kind.changes_bans() || mutant::is("lost-enforcer-blocks") {
            return false;
        }
        let enforcers = self.enforcers(&proposal.cluster);
        let enforces =
            |name: &KeyName| self.agent(name).is_some_and(|line| enforcers.contains(&line.member));
        enforces(executor) && !proposal.executor.iter().all(enforces)
    }

    /// Makes `member` an enforcer and its agent mute, keeping the lines in canonical order.
    ///
    /// # Errors
    /// The member's name has more than 58 bytes.
    pub fn set_enforcer(&mut self, cluster: &ClusterId, member: &MemberId) -> Result<(), IdError> {
        let rule = format!("{ROLE_RULE_PREFIX}{member}");
        self.set_value(Scope::Cluster(cluster.clone()), &rule, ENFORCER_ROLE)?;
        for line in &mut self.agent {
            if line.cluster == *cluster && line.member == *member {
                line.mode = AgentMode::Mute;
            }
        }
        Ok(())
    }
}
