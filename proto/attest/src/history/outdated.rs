//! The time for which a gate may still act on a cached head (*one-survivor*).
//!
//! A disconnected gate uses the charter that it knows, which may have been amended since. Under
//! version 1, a declaration therefore waits for the longest time that any charter allowed its
//! cluster. Under version 2, a longer former time counts from the certification of the amendment
//! that ended it, since no head of the former charter is signed after that. No wait is enough for a
//! gate that was configured open: the rule `once-open` refers that case to operators.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};

use super::{History, Orders};
use crate::charter::Charter;
use crate::declaration::Declaration;
use crate::id::ClusterId;
use crate::log_time::{LogTime, Span};
use crate::number::LeafIndex;
use crate::proposal::Proposal;
use crate::remediation::Kind;
use crate::shared::Shared;

/// The longest such time for each cluster, over all charters.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct StaleGateWindows {
    of: Shared<BTreeMap<ClusterId, Span>>,
    /// Clusters that some charter left open. A gate that knows only that charter stays open.
    open: Shared<BTreeSet<ClusterId>>,
}

impl StaleGateWindows {
    /// Records a charter that takes effect.
    pub(super) fn take(mut self, charter: &Charter) -> Self {
        for line in &charter.cluster {
            let longest = self.of.entry(line.name.clone()).or_insert(Span::ZERO);
            *longest = (*longest).max(charter.outdated(&line.name));
            if !charter.fails_closed(&line.name) {
                self.open.insert(line.name.clone());
            }
        }
        self
    }
}

/// A max-age, or lease, that an amendment shortened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct FormerAge {
    /// The leaf of the amendment.
    pub amendment: LeafIndex,
    /// How long a gate that has not seen the amendment accepts its cached head.
    pub age: Span,
}

/// The former ages of every cluster, oldest first. Each is longer than all later ones.
pub(super) type FormerAges = Shared<BTreeMap<ClusterId, Vec<FormerAge>>>;

impl History {
    /// Records the ages that `next` shortens. Called before `next` takes effect.
    pub(super) fn note_former_ages(&mut self, next: &Charter) {
        if !next.is_v2() {
            return;
        }
        let amendment = self.size().next_index();
        for (cluster, longest) in self.outdated.of.iter() {
            let age = if self.charter.is_v2() { self.charter.outdated(cluster) } else { *longest };
            if age > next.outdated(cluster) {
                let ages = self.v2.former_ages.entry(cluster.clone()).or_default();
                ages.retain(|former| former.age > age);
                ages.push(FormerAge { amendment, age });
            }
        }
    }

    /// Returns the ages of a cluster that amendments under version 2 have shortened.
    pub fn former_ages(&self, cluster: &ClusterId) -> &[FormerAge] {
        self.v2.former_ages.get(cluster).map_or(&[], Vec::as_slice)
    }

    /// Returns how long a gate or self-fencing member may act on cached state, under any charter of
    /// this log.
    pub fn outdated(&self, cluster: &ClusterId) -> Span {
        self.outdated.of.get(cluster).copied().unwrap_or_else(|| self.charter.outdated(cluster))
    }

    /// Returns whether any charter of this log let the cluster's gates fail open
    /// (*dead-stays-dead*).
    pub fn was_open(&self, cluster: &ClusterId) -> bool {
        self.outdated.open.contains(cluster)
    }

    /// Returns the earliest not-before of a decision made at `time`. See
    /// [`Charter::earliest_start`].
    pub fn earliest_start(&self, proposal: &Proposal, time: LogTime) -> LogTime {
        if !Declaration::declares(proposal) {
            return time;
        }
        if self.charter.is_v2() {
            let rolls_back = self.rolls_back(proposal);
            return if rolls_back { time } else { self.charter.earliest_start(proposal, time) };
        }
        time.saturating_add(self.outdated(&proposal.cluster)).saturating_add(self.charter.skew)
    }

    /// Returns [`Charter::may_skip_wait`], except for a rollback, which has no wait.
    pub fn may_skip_wait(&self, proposal: &Proposal) -> bool {
        self.charter.may_skip_wait(proposal) && !self.rolls_back(proposal)
    }

    /// Returns whether a slot holds a decision of a kind that may skip the wait. Its survivor relies on
    /// the heads that coordinators have shown it.
    pub fn relies_on_served_heads(&self) -> bool {
        let mut slots = self.clusters.values().filter_map(|cluster| cluster.slot());
        self.charter.is_v3()
            && slots.any(|slot| matches!(slot.kind, Kind::DeclareDead | Kind::RestoreBackup))
    }

    fn rolls_back(&self, proposal: &Proposal) -> bool {
        let slot = self.cluster(&proposal.cluster).and_then(|cluster| cluster.slot());
        slot.is_some_and(|slot| {
            (slot.orders == Orders::Rollback || slot.is_rollback_due())
                && slot.proposal == proposal.id()
        })
    }
}
