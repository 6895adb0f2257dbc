//! The age of the own node's newest block, by the agent's monotonic clock.
//!
//! A block carries the time that its proposer chose. That may be far ahead, and the block that ends a
//! stall can be as old as the stall. So it only places an arrival between two looks.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Arrival {
    /// The last height that the node gave, the time of that look, and the block's age then.
    last: Option<(u64, Instant, Duration)>,
}

impl Arrival {
    /// Takes a look at a block that is `dated` so long ago, and returns its age. The first look counts
    /// as its arrival.
    pub(super) fn note(&mut self, height: u64, dated: Duration, now: Instant) -> Duration {
        let age = self.last.map_or(Duration::ZERO, |(before, looked, age)| {
            let gap = now.saturating_duration_since(looked);
            if before == height { age.saturating_add(gap) } else { dated.min(gap) }
        });
        self.last = Some((height, now, age));
        age
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_ages_by_the_agents_clock_whatever_its_date() {
        let (mut arrival, start) = (Arrival::default(), Instant::now());
        for (second, height, dated, wanted) in [
            (0, 7, 3_600, 0),
            (60, 7, 3_660, 60),
            // It ends a stall, and has the time of its proposal.
            (61, 8, 61, 1),
            // It is dated ahead.
            (62, 9, 0, 0),
            (90, 9, 0, 28),
            // The node did not answer for a while.
            (120, 10, 20, 20),
        ] {
            let now = start + Duration::from_secs(second);
            let age = arrival.note(height, Duration::from_secs(dated), now);
            assert_eq!(age.as_secs(), wanted, "{second}");
        }
    }
}
