//! The local clock, used for timestamps, the skew check and cosignatures.
//!
//! It is passed as a value, so that a simulation or test can give each coordinator its own. The
//! system clock does not follow a forward step at once: see `holdover`.

mod holdover;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use quorate_attest::{
    log_time::{CosignTime, LogTime, Span},
    mutant,
};
use quorate_platform::uptime::Uptime;
use tokio::sync::watch;

use self::holdover::Holdover;

/// The most that a log time may be ahead of this clock, in the skew check and before cosigning.
pub(crate) const SKEW_MS_MAX: u64 = 2_000;

/// The smallest valid log time. A clock before it is not set.
const LOG_TIME_MS_MIN: u64 = 1_000_000_000_000;

/// A reading of both clocks that took longer than this is repeated.
const READING_MAX: Duration = Duration::from_millis(100);

/// A wall clock, shifted by an amount that is 0 everywhere but in simulations and tests.
#[derive(Clone)]
pub struct Clock {
    since_1970: Since1970,
    shift_ms: Arc<AtomicI64>,
    guard: Option<Arc<StepGuard>>,
}

/// A source of the time since an arbitrary moment.
type TimeSource = Box<dyn Fn() -> Duration + Send + Sync>;

/// The clocks that a step of the wall clock is measured against.
struct StepGuard {
    monotonic: TimeSource,
    suspended: TimeSource,
    holdover: watch::Sender<Holdover>,
}

/// A forward step of the wall clock that is not followed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HeldStep {
    /// The distance from the time in use to the wall clock.
    pub(crate) ahead: Span,
    /// The time left until the step is followed.
    pub(crate) remaining: Span,
}

/// A source of the time since 1970.
pub type Since1970 = Arc<dyn Fn() -> Duration + Send + Sync>;

impl Clock {
    /// Returns the system clock.
    pub fn system() -> Self {
        Self::shifted(Arc::default())
    }

    /// Returns the system clock shifted by the current value of `shift_ms`.
    pub fn shifted(shift_ms: Arc<AtomicI64>) -> Self {
        let system = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (started, booted) = (Instant::now(), uptime());
        let suspended = move || match uptime().zip(booted) {
            Some((now, then)) => now.saturating_sub(then).saturating_sub(started.elapsed()),
            None => Duration::ZERO,
        };
        Self::of(Arc::new(system), shift_ms)
            .guarded(Box::new(move || started.elapsed()), Box::new(suspended))
    }

    /// Returns `since_1970` shifted by the current value of `shift_ms`.
    pub fn of(since_1970: Since1970, shift_ms: Arc<AtomicI64>) -> Self {
        Self { since_1970, shift_ms, guard: None }
    }

    /// Holds back forward steps of `since_1970` against `monotonic`, as the system clock does. The
    /// shift is never held back: it stands for an error that no step reveals.
    #[must_use]
    pub fn with_holdover(self, monotonic: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        self.guarded(Box::new(monotonic), Box::new(|| Duration::ZERO))
    }

    fn guarded(self, monotonic: TimeSource, suspended: TimeSource) -> Self {
        let (wall, steady) = self.read_both(&monotonic);
        let holdover = watch::Sender::new(Holdover::new(wall, steady));
        Self { guard: Some(Arc::new(StepGuard { monotonic, suspended, holdover })), ..self }
    }

    /// Reads the wall clock and the monotonic clock. A pause between the two would look like a step.
    fn read_both(&self, monotonic: &TimeSource) -> (i64, i64) {
        loop {
            let (before, wall, after) = (monotonic(), (self.since_1970)(), monotonic());
            if after.saturating_sub(before) < READING_MAX {
                return (millis(wall), millis(after));
            }
        }
    }

    /// Returns the wall clock in milliseconds since 1970, also during a holdover.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.with_shift(millis((self.since_1970)()))
    }

    fn with_shift(&self, ms: i64) -> u64 {
        let shifted = ms.saturating_add(self.shift_ms.load(Ordering::Relaxed));
        u64::try_from(shifted).unwrap_or(0).max(LOG_TIME_MS_MIN)
    }

    /// Returns the step that is being held back, as of the previous reading.
    pub(crate) fn held_step(&self) -> Option<HeldStep> {
        let guard = self.guard.as_ref()?;
        let (monotonic, holdover) = (millis((guard.monotonic)()), guard.holdover.borrow());
        let span = |ms: i64| Span::from_millis(u64::try_from(ms).unwrap_or(0));
        let (ahead, remaining) = (span(holdover.ahead()), span(holdover.remaining(monotonic)));
        (ahead > Span::ZERO).then_some(HeldStep { ahead, remaining })
    }

    /// Ends a holdover: the wall clock is right.
    pub(crate) fn accept_step(&self) {
        if let Some(guard) = &self.guard {
            guard.holdover.send_modify(Holdover::accept);
        }
    }

    /// Returns the milliseconds since 1970, but no less than the smallest log time.
    pub fn now_ms(&self) -> u64 {
        let guard = self.guard.as_ref().filter(|_| !mutant::is("clock-step-followed"));
        let Some(guard) = guard else { return self.wall_ms() };
        let mut now = 0;
        // Read under the lock, so that readings are taken in the order in which they were made.
        guard.holdover.send_if_modified(|holdover| {
            let (wall, monotonic) = self.read_both(&guard.monotonic);
            now = holdover.read(wall, monotonic, || millis((guard.suspended)()));
            false
        });
        self.with_shift(now)
    }

    /// Returns the time as log time.
    pub fn now(&self) -> LogTime {
        // now_ms() is within the bounds of a log time: at least its floor, far below 2^63.
        LogTime::new(self.now_ms()).unwrap_or(LogTime::MIN)
    }

    /// Returns the time in whole seconds, for cosignatures.
    pub(crate) fn cosign_time(&self) -> CosignTime {
        self.now().to_cosign_time()
    }

    /// Returns whether `time` is further ahead than the allowed skew.
    pub fn is_ahead(&self, time: LogTime) -> bool {
        is_ahead(time, self.now())
    }
}

/// Returns whether `time` is further ahead of `now` than the allowed skew.
pub(crate) fn is_ahead(time: LogTime, now: LogTime) -> bool {
    time.since(now) > Span::from_millis(SKEW_MS_MAX) && !mutant::is("clocks-not-compared")
}

/// Converts to milliseconds, leaving room for sums and differences.
fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX).min(i64::MAX >> 2)
}

/// Returns the time since boot, which includes the time spent suspended, if the kernel shows it.
fn uptime() -> Option<Duration> {
    Uptime::system().now().ok()
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Clock({})", self.now_ms())
    }
}
