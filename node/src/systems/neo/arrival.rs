//! When the own node's newest block arrived.
//!
//! A block carries the time of its proposal. The block that ends a stall can therefore be as old as the
//! stall, and would look like the start of another one.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Arrival {
    /// The last height that the node gave, and when.
    last: Option<(u64, Instant)>,
    /// The last time at which the node lacked that block, if the agent saw it so.
    lacked_at: Option<Instant>,
}

impl Arrival {
    pub(super) fn note(&mut self, height: u64, now: Instant) {
        if let Some((before, at)) = self.last.filter(|(before, _)| *before != height) {
            self.lacked_at = (before < height).then_some(at);
        }
        self.last = Some((height, now));
    }

    /// Returns whether the block is known to have arrived within the last `span`.
    pub(super) fn is_within(&self, span: Duration, now: Instant) -> bool {
        self.lacked_at.is_some_and(|at| now.saturating_duration_since(at) < span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_recent_from_the_last_look_that_lacked_it() {
        let (mut arrival, start) = (Arrival::default(), Instant::now());
        for (second, height, wanted) in [
            (0, 7, false),
            (60, 7, false),
            (61, 8, true),
            (73, 8, true),
            (74, 8, false),
            (75, 9, true),
            // The node has lost a block.
            (76, 8, false),
            // It did not answer for a while, so the block may be old.
            (99, 9, false),
        ] {
            let now = start + Duration::from_secs(second);
            arrival.note(height, now);
            assert_eq!(arrival.is_within(Duration::from_secs(14), now), wanted, "{second}");
        }
    }
}
