//! The part that declarations have in a member's [`Lineage`].

use quorate_attest::id::Word;
use quorate_attest::reading::{Fork, Reading};

pub(crate) use crate::observe::lineage::Lineage;
use crate::reading::BEFORE;

impl Lineage {
    /// Returns the number of the newest declaration in the log that has started a survivor.
    pub(crate) fn declared(&self) -> Option<u64> {
        let (view, readings) = (self.agent.view(), self.agent.readings()?);
        let standing = &view.history()?.cluster(&readings.cluster)?.standing;
        let numbers = standing.dead_members.values().chain(standing.dead_identities.values());
        let mut numbers: Vec<u64> = numbers.map(|number| number.get()).collect();
        if standing.survivor.as_ref().is_some_and(|survivor| !survivor.runs) {
            let pending = numbers.iter().max().copied();
            numbers.retain(|number| Some(*number) != pending);
        }
        numbers.into_iter().max()
    }
}

/// Returns the data `from` after `decision` has started it alone, in the history `now`.
pub(crate) fn forked(mut from: Reading, now: Option<Word>, decision: u64) -> Reading {
    if let (Some(old), Some(position)) = (from.history.take(), from.position) {
        let has_new_id = now.as_ref() != Some(&old);
        let ended = format!("{old}{BEFORE}{decision}").parse().ok();
        let left = ended.into_iter().chain(has_new_id.then_some(old));
        from.forks.extend(left.map(|history| Fork::new(history, position)));
    }
    from.history = now;
    from
}
