//! Turns: whoever finds no place hears when there will be one for it.
//!
//! Were everybody told the same time, all would come back together, and saying no to most of them again
//! would take the time that the work needs. So each is told another one. Whoever is served comes again
//! too, and takes most of the places that become free: turns are given for one in [`ONE_IN`] of them, so
//! that hardly anybody comes in vain, however many they are.

use std::time::Duration;

use tokio::time::Instant;

/// Nobody is asked to come back sooner or later than this.
pub(super) const AGAIN: std::ops::RangeInclusive<Duration> =
    Duration::from_millis(50)..=Duration::from_secs(10);

/// Of so many places that become free, one is for somebody who was refused. With ten times the
/// callers that can be served, one in four left 86 to 99 % of the most work done, one in eight 92 to 100 %.
const ONE_IN: u32 = 8;

/// Whoever is refused after such a pause is the first one again: those before it came back, or never will.
const QUIET: Duration = Duration::from_secs(1);

/// The last turn that was given.
#[derive(Debug, Default)]
pub(super) struct Turns {
    last: Option<Turn>,
}

#[derive(Debug, Clone, Copy)]
struct Turn {
    given: Instant,
    at: Instant,
}

impl Turns {
    /// How long after `now` the next turn is, if a place becomes free every `each`.
    pub(super) fn next(&mut self, now: Instant, each: Duration) -> Duration {
        let (soonest, latest) = (now + *AGAIN.start(), now + *AGAIN.end());
        let last = self.last.filter(|last| now.duration_since(last.given) < QUIET);
        let at = last.map_or(soonest, |last| last.at + each * ONE_IN).clamp(soonest, latest);
        self.last = Some(Turn { given: now, at });
        at.duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everybody_comes_back_at_a_time_of_its_own_and_nobody_too_late() {
        let (mut turns, now, each) = (Turns::default(), Instant::now(), Duration::from_millis(2));
        let told: Vec<Duration> = (0..100).map(|_| turns.next(now, each)).collect();
        assert_eq!(told[0], *AGAIN.start());
        assert!(told.windows(2).all(|pair| pair[1] - pair[0] == each * ONE_IN), "{told:?}");
        for _ in 0..10_000 {
            assert!(turns.next(now, each) <= *AGAIN.end());
        }
        assert!(turns.next(now + QUIET / 2, each) > *AGAIN.start(), "the others still wait");
        assert_eq!(turns.next(now + QUIET * 2, each), *AGAIN.start());
    }
}
