//! The age of the newest block, and the time at which the next one is due. It has no clock of its own.
//!
//! A block's own time is that of the commit before it, so it lags by a block, and on a chain that waits
//! for transactions by any amount. Being due therefore depends only on what this agent has watched, by
//! its monotonic clock.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The number of blocks whose median is the block time.
const INTERVALS: usize = 15;

/// One look at the node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Glance {
    pub(super) height: u64,
    /// The time since that block's commit, by the wall clocks.
    pub(super) age: Duration,
    /// The rest of the pause before the next block; `None` while the node waits for transactions.
    pub(super) pause: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timing {
    pub(super) age: Duration,
    pub(super) block_time: Duration,
    /// The age from which the validators work on the next block, if they do.
    pub(super) due: Option<Duration>,
}

/// The newest block. All durations are its ages.
#[derive(Debug, Clone, Copy)]
struct Tip {
    height: u64,
    looked: Instant,
    age: Duration,
    /// The last look at an idle node, or the agent's first look.
    idle_until: Duration,
    due: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    tip: Option<Tip>,
    /// The times that the last blocks took, without the waits for transactions.
    intervals: VecDeque<Duration>,
}

impl Pace {
    /// Records a look. `guess` is the block time until blocks have been watched.
    pub(super) fn observe(&mut self, now: Instant, glance: Glance, guess: Duration) -> Timing {
        let mut tip = self.advance(now, glance, guess);
        match glance.pause {
            None => (tip.idle_until, tip.due) = (tip.age, tip.age),
            Some(pause) if pause.is_zero() => {}
            Some(pause) => tip.due = tip.due.max(tip.age.saturating_add(pause)),
        }
        self.tip = Some(tip);
        let mut sorted = Vec::from(self.intervals.clone());
        sorted.sort_unstable();
        // The lower median, so that one stall does not count.
        let block_time = sorted.get(sorted.len().saturating_sub(1) / 2).copied().unwrap_or(guess);
        Timing { age: tip.age, block_time, due: glance.pause.map(|_| tip.due) }
    }

    fn advance(
        &mut self,
        now: Instant,
        Glance { height, age, .. }: Glance,
        guess: Duration,
    ) -> Tip {
        let Some(last) = self.tip else {
            self.intervals.push_back(guess);
            return Tip { height, looked: now, age, idle_until: age, due: age };
        };
        let gap = now.saturating_duration_since(last.looked);
        let last_age = last.age.saturating_add(gap);
        if height == last.height {
            return Tip { looked: now, age: last_age, ..last };
        }
        // The block has come since the last look, whatever the validators' clocks say.
        let age = age.min(gap);
        let took = last_age.saturating_sub(age).saturating_sub(last.idle_until);
        let blocks = u32::try_from(height.saturating_sub(last.height)).unwrap_or(u32::MAX);
        self.intervals.extend(took.checked_div(blocks));
        if self.intervals.len() > INTERVALS {
            self.intervals.pop_front();
        }
        Tip { height, looked: now, age, idle_until: Duration::ZERO, due: age }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Takes looks of `(at, height, age by the clocks, pause)`, and returns the last `(age, block time, due)`.
    fn after(looks: &[(u64, u64, u64, Option<u64>)]) -> (u64, u64, Option<u64>) {
        let (start, mut pace, mut last) = (Instant::now(), Pace::default(), None);
        for &(at, height, age, pause) in looks {
            let glance = Glance { height, age: secs(age), pause: pause.map(secs) };
            last = Some(pace.observe(start + secs(at), glance, secs(1)));
        }
        let Timing { age, block_time, due } = last.unwrap();
        (age.as_secs(), block_time.as_secs(), due.map(|it| it.as_secs()))
    }

    #[test]
    fn a_block_is_due_only_from_the_end_of_the_wait_for_transactions() {
        let looks = [(0, 7, 0, Some(1)), (3_600, 7, 3_600, None), (3_601, 7, 3_601, Some(0))];
        assert_eq!(after(&looks[..2]), (3_600, 1, None));
        assert_eq!(after(&looks), (3_601, 1, Some(3_600)));
        let more = [(3_602, 8, 0, None), (7_200, 8, 3_598, None), (7_202, 9, 0, Some(1))];
        assert_eq!(after(&[&looks[..], &more].concat()), (0, 2, Some(1)));
    }

    #[test]
    fn an_agent_that_starts_beside_an_old_block_counts_from_its_first_look() {
        assert_eq!(after(&[(0, 7, 900, Some(0)), (5, 7, 905, Some(0))]), (905, 1, Some(900)));
    }

    #[test]
    fn wrong_clocks_do_not_age_a_block_that_was_watched() {
        assert_eq!(after(&[(0, 7, 900, Some(0)), (1, 8, 900, Some(0))]).0, 1);
        assert_eq!(after(&[(0, 7, 0, Some(0)), (30, 7, 0, Some(0))]), (30, 1, Some(0)));
    }

    #[test]
    fn the_pause_and_the_block_time_are_measured_and_a_stall_is_no_block_time() {
        let slow = [(0, 7, 0, Some(15)), (16, 8, 0, Some(15)), (32, 9, 0, Some(15))];
        assert_eq!(after(&slow[..1]), (0, 1, Some(15)));
        assert_eq!(after(&slow), (0, 16, Some(15)));
        assert_eq!(after(&[(0, 7, 0, Some(0)), (600, 8, 0, Some(0))]).1, 1);
        assert_eq!(after(&[(0, 7, 0, Some(0)), (1, 3, 0, Some(0))]), (0, 1, Some(0)));
    }
}
