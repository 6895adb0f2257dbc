//! Turns samples into a factor that rises at once and decays slowly. Every time is an argument.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use super::FACTOR_MAX;

/// The time between two samples.
pub(super) const SAMPLE_EVERY: Duration = Duration::from_millis(500);
/// The part of the factor that outlasts one sample: half of it is left after ten.
const DECAY: f64 = 0.933;
/// The slowness from which a process counts as starved.
const STARVED_FROM: f64 = 4.0;
/// The lateness of a sample that counts as a pause.
const PAUSE: Duration = Duration::from_millis(250);
/// The lateness of a sample that an idle host may show. Stalls that the scheduler does not account
/// for, such as a hypervisor's or a CPU quota's, show only as lateness.
const USUAL_LATENESS: Duration = Duration::from_millis(50);

/// One thread writes it, and any thread reads it.
pub(super) struct Meter {
    origin: Instant,
    /// The bits of an `f64`.
    factor: AtomicU64,
    /// The time of the last sample. Times count from `origin`, and 0 means never.
    sampled_ms: AtomicU64,
    starved_ms: AtomicU64,
    paused_ms: AtomicU64,
}

impl Meter {
    pub(super) fn new(origin: Instant) -> Self {
        Self {
            origin,
            factor: AtomicU64::new(1.0_f64.to_bits()),
            sampled_ms: AtomicU64::new(0),
            starved_ms: AtomicU64::new(0),
            paused_ms: AtomicU64::new(0),
        }
    }

    /// Adds the sample that ends `now`.
    pub(super) fn record(&self, slowness: f64, now: Instant) {
        let (late, now_ms) = (self.lateness(now), self.ms(now));
        let decayed = f64::from_bits(self.factor.load(SeqCst)) * DECAY;
        let factor = decayed.max(slowness).max(of_lateness(late)).min(f64::from(FACTOR_MAX));
        self.factor.store(factor.to_bits(), SeqCst);
        if slowness >= STARVED_FROM {
            self.starved_ms.store(now_ms, SeqCst);
        }
        if late >= PAUSE {
            self.paused_ms.store(now_ms, SeqCst);
        }
        // Written last and read first, so that a reader sees a pause either here or above.
        self.sampled_ms.store(now_ms, SeqCst);
    }

    pub(super) fn factor(&self, now: Instant) -> f64 {
        of_lateness(self.lateness(now)).max(f64::from_bits(self.factor.load(SeqCst)))
    }

    pub(super) fn paused_since(&self, begun: Instant, now: Instant) -> bool {
        self.lateness(now) >= PAUSE || self.paused_ms.load(SeqCst) > self.ms(begun)
    }

    pub(super) fn starved_since(&self, begun: Instant, now: Instant) -> bool {
        // The last sample also stands for the time after it, which is not measured yet.
        let from_ms = self.ms(begun).saturating_add(1).min(self.sampled_ms.load(SeqCst)).max(1);
        self.paused_since(begun, now) || self.starved_ms.load(SeqCst) >= from_ms
    }

    /// Returns how overdue the next sample is. After a pause, a reader may run before the sampler.
    fn lateness(&self, now: Instant) -> Duration {
        let since_ms = self.ms(now).saturating_sub(self.sampled_ms.load(SeqCst));
        Duration::from_millis(since_ms).saturating_sub(SAMPLE_EVERY)
    }

    fn ms(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.origin).as_millis()).unwrap_or(u64::MAX)
    }
}

/// Returns the factor for a late sample. One long pause says little about the time after it, so the
/// factor stays low.
fn of_lateness(late: Duration) -> f64 {
    late.div_duration_f64(USUAL_LATENESS).clamp(1.0, STARVED_FROM)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records `samples` punctual samples after `now`, and returns the time of the last.
    fn run(meter: &Meter, mut now: Instant, samples: u32, slowness: f64) -> Instant {
        for _ in 0..samples {
            now += SAMPLE_EVERY;
            meter.record(slowness, now);
        }
        now
    }

    #[test]
    fn the_factor_rises_at_once_is_bounded_and_returns_to_exactly_one() {
        let begun = Instant::now();
        let meter = Meter::new(begun);
        let idle = run(&meter, begun, 10, 0.1);
        assert_eq!(meter.factor(idle), 1.0);
        assert!(!meter.starved_since(begun, idle));

        let loaded = run(&meter, idle, 1, 100.0);
        assert_eq!(meter.factor(loaded), f64::from(FACTOR_MAX));
        assert!(meter.starved_since(loaded, loaded + SAMPLE_EVERY / 2));
        assert!(!meter.paused_since(begun, loaded));

        let soon = run(&meter, loaded, 10, 0.1);
        assert!((7.9..8.1).contains(&meter.factor(soon)));
        assert!(meter.starved_since(idle, soon) && !meter.starved_since(loaded, soon));
        let later = run(&meter, soon, 30, 0.1);
        assert_eq!(meter.factor(later), 1.0);
    }

    #[test]
    fn a_pause_shows_before_and_after_the_sampler_wakes() {
        let begun = Instant::now();
        let meter = Meter::new(begun);
        let resumed = run(&meter, begun, 2, 0.1) + Duration::from_secs(60);
        let read = || (meter.paused_since(begun, resumed), meter.factor(resumed));
        assert_eq!(read(), (true, STARVED_FROM));
        meter.record(0.1, resumed);
        assert_eq!(read(), (true, STARVED_FROM));
        assert!(meter.starved_since(begun, resumed));
        assert!(!meter.starved_since(resumed, resumed + SAMPLE_EVERY));
    }
}
