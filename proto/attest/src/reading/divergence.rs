//! Finds the members whose state differs from the others' at one position. It authorises nothing.

use std::collections::BTreeMap;

use super::health::{Health, Trouble, cause};
use super::{ClusterReadings, ClusterReport};
use crate::charter::QuorumKind;
use crate::id::{MemberId, Word};

const CURE: &str = "compare its version and protocol settings with theirs, correct them, and have \
                    it rebuild its state from the chain; keep its signing state";
const SPLIT_CURE: &str = "neither side is the larger, so rebuild no node yet: compare the versions and \
                          protocol settings of all members, and agree which side is right. Then \
                          correct the others, and have them rebuild their state; keep all signing state";

/// Returns the trouble of each member whose digest is contradicted. Of `size` members a third may lie,
/// so that takes more of them, and no fewer than share the member's own digest.
fn find(all: &[(&MemberId, &Health)], size: usize) -> Vec<(MemberId, Trouble)> {
    let faults = size.saturating_sub(QuorumKind::Bft.of(size));
    let mut groups: BTreeMap<u64, BTreeMap<&Word, Vec<&str>>> = BTreeMap::new();
    for (member, health) in all {
        for state in &health.states {
            let digests = groups.entry(state.position).or_default();
            digests.entry(&state.digest).or_default().push(member.as_str());
        }
    }
    let differs = |(member, health): &(&MemberId, &Health)| {
        let contradicted = health.states.iter().filter_map(|state| {
            let digests = groups.get(&state.position)?;
            let alike = digests.get(&state.digest)?.len();
            let others = digests.iter().filter(|(digest, _)| ***digest != state.digest);
            let others = others.map(|(_, members)| members).max_by_key(|it| it.len())?;
            let cure = if others.len() == alike { SPLIT_CURE } else { CURE };
            (others.len() > faults && others.len() >= alike).then_some((
                state.position,
                others,
                cure,
            ))
        });
        let (position, others, cure) = contradicted.min()?;
        // The names come last, because a long list is cut.
        let detail =
            format!("at height {position}, its state differs from that of {}", others.join(", "));
        Some(((*member).clone(), Trouble::new(cause::STATE_DIFFERS, detail, cure)?))
    };
    all.iter().filter_map(differs).collect()
}

impl ClusterReadings {
    /// Gives the cause `state-differs` to each such member whose agent names no other.
    pub fn compare_states(&mut self) {
        for (member, trouble) in find(&Vec::from_iter(&self.health), self.members.len()) {
            if let Some(health) = self.health.get_mut(&member) {
                health.trouble.get_or_insert(trouble);
            }
        }
    }
}

impl ClusterReport {
    /// Returns the cluster with the causes of [`ClusterReadings::compare_states`], if it finds any.
    pub(super) fn with_states_compared(&self) -> Option<Self> {
        let healths = self.members.iter().filter_map(|one| Some((&one.name, one.health.as_ref()?)));
        let found = find(&Vec::from_iter(healths), self.members.len());
        let mut compared = (!found.is_empty()).then(|| self.clone())?;
        for (member, trouble) in found {
            let one = compared.members.iter_mut().find(|one| one.name == member);
            if let Some(health) = one.and_then(|one| one.health.as_mut()) {
                health.trouble.get_or_insert(trouble);
            }
        }
        Some(compared)
    }
}
