//! Coordinators' refusals to cosign a decision (R14).
//!
//! n − k + 1 + f refusals prove that the decision can never be certified, even if f Byzantine
//! coordinators both refuse and cosign. No executor can have started it, so a void may free its
//! slot.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::KeyName;
use quorate_attest::number::LeafIndex;
use quorate_attest::refusal::Cause;
use quorate_attest::shared::Shared;

use crate::message::outcome::Novelty;

/// The causes of refusals, by leaf and coordinator, for decisions that still hold their slot.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Refusals {
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    of: Shared<BTreeMap<LeafIndex, BTreeMap<KeyName, Cause>>>,
}

impl Refusals {
    /// Records a coordinator's refusal. Only its first one counts.
    pub(crate) fn note(&mut self, leaf: LeafIndex, by: KeyName, cause: Cause) -> Novelty {
        let of_leaf = self.of.entry(leaf).or_default();
        if of_leaf.contains_key(&by) {
            return Novelty::Repeated;
        }
        of_leaf.insert(by, cause);
        Novelty::New
    }

    /// Returns whether a coordinator refuses.
    pub(crate) fn has(&self, leaf: LeafIndex, by: &KeyName) -> bool {
        self.of.get(&leaf).is_some_and(|of_leaf| of_leaf.contains_key(by))
    }

    /// Returns the cause to record, preferring a veto.
    pub(crate) fn cause(&self, leaf: LeafIndex) -> Option<Cause> {
        self.of.get(&leaf)?.values().copied().min()
    }

    /// Forgets refusals of decisions that no longer hold a slot.
    pub(crate) fn retain(&mut self, holds: impl Fn(LeafIndex) -> bool) {
        self.of.keep(|leaf, _| holds(*leaf));
    }
}
