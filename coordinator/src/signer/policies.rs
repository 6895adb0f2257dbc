//! Which charter judges a head: certificates switch to the new keys and the new k at an amendment's leaf.

use std::collections::BTreeMap;

use quorate_attest::head::HeadPolicy;

/// The head policies of all charters that are known.
#[derive(Debug)]
pub(super) struct Policies {
    /// Of the charter that this coordinator was started with: it counts where the log has named none.
    pinned: HeadPolicy,
    /// By the tree size from which on each counts.
    logged: BTreeMap<u64, HeadPolicy>,
}

impl Policies {
    pub(super) fn new(pinned: HeadPolicy) -> Self {
        Self { pinned, logged: BTreeMap::new() }
    }

    /// From heads of `size` leaves on, another charter counts, up to the next one that is known.
    pub(super) fn insert(&mut self, size: u64, policy: HeadPolicy) {
        self.logged.insert(size, policy);
    }

    /// The one that judges heads of `size`; the newest known where the size lies ahead.
    pub(super) fn at(&self, size: u64) -> &HeadPolicy {
        self.logged.range(..=size).next_back().map_or(&self.pinned, |(_, policy)| policy)
    }
}
