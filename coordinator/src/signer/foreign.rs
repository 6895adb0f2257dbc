//! Good lines under roots that our own tree contradicts.
//!
//! One of them is a liar's. Enough of them say that ours is the tree that nobody else has.

use std::collections::BTreeMap;

use quorate_attest::{
    head::{CosignedHead, HeadPolicy, VerifiedLine},
    id::KeyName,
    log_time::CosignTime,
    merkle::Hash,
};

/// Heads remembered: the largest ones.
const HEADS_MAX: usize = 16;

/// By size and root, and by who signed.
#[derive(Debug, Default)]
pub(super) struct Foreign(BTreeMap<(u64, Hash), BTreeMap<KeyName, VerifiedLine>>);

impl Foreign {
    /// Keeps a line that our own tree contradicts.
    pub(super) fn note(&mut self, key: &KeyName, line: &VerifiedLine) {
        let head = (line.checkpoint().size.get(), line.checkpoint().root);
        self.0.entry(head).or_default().insert(key.clone(), line.clone());
        while self.0.len() > HEADS_MAX {
            self.0.pop_first();
        }
    }

    /// A head under which k coordinators signed, by the charter that counts at its size.
    pub(super) fn enough<'p>(
        &self,
        policy: impl Fn(u64) -> &'p HeadPolicy,
    ) -> Option<CosignedHead> {
        let is_enough = |((size, _), lines): &(&(u64, Hash), &BTreeMap<KeyName, VerifiedLine>)| {
            lines.len() >= policy(*size).threshold()
        };
        self.0.iter().filter(is_enough).find_map(|((size, _), lines)| {
            let lines: Vec<_> = lines.values().collect();
            // Some of them may have been coordinators' by another charter.
            VerifiedLine::certify(&lines, policy(*size), CosignTime::MAX).map(|(head, _)| head)
        })
    }
}
