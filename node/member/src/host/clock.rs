//! This machine's clock, as an input.
//!
//! Signed times are compared with the wall clock. Intervals count by the monotonic clock: a task
//! that keeps the start of one moves it by each step of the wall clock.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_attest::log_time::{LogTime, Span};
use tokio::time::Instant;

/// A smaller difference between the two clocks is not a step.
const STEP_MIN: Span = Span::from_secs(1);
/// A reading of both clocks that took longer than this says nothing about a step.
const READING_MAX: Duration = Duration::from_millis(100);

/// A source of the current time.
#[derive(Clone)]
pub struct Clock {
    now: Arc<dyn Fn() -> LogTime + Send + Sync>,
    /// Whether it advances with the runtime's monotonic clock, except when it is set.
    is_wall: bool,
}

impl Clock {
    /// Returns the wall clock, clamped to September 2001 or later.
    #[must_use]
    pub fn system() -> Self {
        Self::wall(|| {
            let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
            LogTime::new(ms).unwrap_or(LogTime::MIN)
        })
    }

    /// A clock of the caller's, which also measures intervals.
    #[must_use]
    pub fn new(now: impl Fn() -> LogTime + Send + Sync + 'static) -> Self {
        Self { now: Arc::new(now), is_wall: false }
    }

    /// A wall clock of the caller's. Intervals are measured by the runtime's monotonic clock.
    #[must_use]
    pub fn wall(now: impl Fn() -> LogTime + Send + Sync + 'static) -> Self {
        Self { now: Arc::new(now), is_wall: true }
    }

    /// The time.
    #[must_use]
    pub fn now(&self) -> LogTime {
        (self.now)()
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Clock({})", self.now())
    }
}

/// A step of the wall clock against the monotonic clock. Time spent suspended is a forward step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// It has jumped ahead by this much.
    Forward(Span),
    /// It has jumped back by this much.
    Back(Span),
}

impl Step {
    /// Moves a time that was read before the step, so that the interval since then is unchanged.
    pub fn apply(self, time: &mut LogTime) {
        *time = match self {
            Self::Forward(by) => time.saturating_add(by),
            Self::Back(by) => time.saturating_sub(by),
        };
    }
}

/// Detects the steps of one clock for one task.
#[derive(Debug, Default)]
pub struct Steps {
    last: Option<(LogTime, Instant)>,
}

impl Steps {
    /// Returns the step since the previous call, if there was one.
    pub fn next(&mut self, clock: &Clock) -> Option<Step> {
        let (before, now, after) = (Instant::now(), clock.now(), Instant::now());
        if !clock.is_wall || after - before > READING_MAX {
            return None;
        }
        let (then, at) = self.last.replace((now, after))?;
        let passed = u64::try_from((after - at).as_millis()).unwrap_or(u64::MAX);
        let expected = then.saturating_add(Span::from_millis(passed));
        let by = now.distance(expected);
        (by > STEP_MIN).then(|| if now > expected { Step::Forward(by) } else { Step::Back(by) })
    }
}

/// Returns `duration` as a span of whole milliseconds, or the longest span.
pub fn span(duration: Duration) -> Span {
    Span::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[test]
    fn an_interval_keeps_its_length_through_a_step_and_its_correction() {
        const HOUR: u64 = 3_600_000;
        let ahead = Arc::new(AtomicU64::new(0));
        let shown = Arc::clone(&ahead);
        let clock = Clock::wall(move || {
            Clock::system().now().saturating_add(Span::from_millis(shown.load(Ordering::Relaxed)))
        });
        let (mut steps, mut start) = (Steps::default(), clock.now());
        while steps.last.is_none() {
            assert_eq!(steps.next(&clock), None);
        }
        for ms in [HOUR, 0] {
            ahead.store(ms, Ordering::Relaxed);
            let step = (0..100).find_map(|_| steps.next(&clock)).expect("a step");
            assert_eq!(matches!(step, Step::Forward(_)), ms == HOUR);
            step.apply(&mut start);
            assert!(clock.now().distance(start) < Span::from_millis(HOUR / 2));
        }
    }
}
