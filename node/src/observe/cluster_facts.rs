//! What the verified log says about a cluster's members, as plain values for the systems.
//!
//! Each method answers `None` while the agent has no verified log. The gate has a log of its own, and calls the
//! functions.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::charter::Charter;
use quorate_attest::history::History;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::remediation::Kind;

use super::agent_state::AgentState;

/// A cluster's members, each with its client address if it has joined or moved since `init`.
pub(crate) type Addresses = BTreeMap<MemberId, Option<String>>;

/// Returns the members of `cluster` in `charter`.
pub(crate) fn addresses(charter: &Charter, cluster: &ClusterId) -> Addresses {
    let mut recorded = charter.member_addresses(cluster);
    let members = charter.members(cluster).map(|line| &line.member);
    members.map(|member| (member.clone(), recorded.remove(member).map(|it| it.client))).collect()
}

/// Returns whether `member` survived an effective declaration, and no other has returned since.
pub(crate) fn is_only_member(log: &History, cluster: &ClusterId, member: &MemberId) -> bool {
    let Some(known) = log.cluster(cluster) else { return false };
    let (survivor, dead) = (&known.standing.survivor, &known.standing.dead_members);
    let mut members = log.charter().members(cluster).map(|line| &line.member);
    survivor.as_ref().is_some_and(|survivor| survivor.runs && survivor.member == *member)
        && members.all(|other| other == member || dead.contains_key(other))
}

impl AgentState {
    /// Returns whether `cluster` has had a first start or a recovery.
    pub(crate) fn cluster_has_run(&self, cluster: &ClusterId) -> Option<bool> {
        Some(self.view().history()?.has_run(cluster))
    }

    /// Returns the kind of the decision in the slot of `cluster`, if this agent executes it.
    pub(crate) fn executed_kind(&self, cluster: &ClusterId) -> Option<Kind> {
        let view = self.view();
        let slot = view.history()?.cluster(cluster)?.slot()?;
        slot.executors.contains(&self.readings()?.name).then_some(slot.kind)
    }

    /// Returns the members of `cluster`, the dead ones included.
    pub(crate) fn addresses(&self, cluster: &ClusterId) -> Option<Addresses> {
        Some(addresses(self.view().history()?.charter(), cluster))
    }

    /// Returns the members of `cluster` that are declared dead, and have not been readmitted.
    pub(crate) fn dead_members(&self, cluster: &ClusterId) -> Option<BTreeSet<MemberId>> {
        Some(self.view().history()?.tombstoned(cluster))
    }

    /// Returns whether `member` survived an effective declaration, and no other has returned since.
    pub(crate) fn is_only_member(&self, cluster: &ClusterId, member: &MemberId) -> Option<bool> {
        Some(is_only_member(self.view().history()?, cluster, member))
    }
}
