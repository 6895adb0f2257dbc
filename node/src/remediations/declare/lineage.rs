//! The part that declarations have in a member's lineage.

use quorate_attest::id::Word;
use quorate_attest::reading::{Fork, Reading};

use crate::reading::BEFORE;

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
