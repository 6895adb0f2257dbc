//! How slow this host is for this process, and deadlines that allow for it.
//!
//! An overloaded host looks like a failed one, and a restart makes the overload worse. Fixed deadlines that were
//! long enough for it would delay every recovery on an idle host. So the factor follows the load: it rises within
//! half a second, and is 1 again about 20 s after the load has ended. Without `/proc/self/task/*/schedstat`, only
//! the lateness of samples is measured, and the factor is at most 4.
//!
//! The meter is off until [`start`], so libraries, simulations and tests with paused time see a
//! factor of exactly 1. Stretch only a wait whose expiry means "give up". Never stretch a time that
//! a safety argument relies on, such as a statement's lifetime or a lease.

mod meter;
mod schedule;

use std::pin::pin;
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use tokio::time::error::Elapsed;

use self::meter::{Meter, SAMPLE_EVERY};
use self::schedule::Threads;

/// The greatest factor by which a deadline is stretched.
pub const FACTOR_MAX: u32 = 16;

/// The greatest factor by which the limit of a call is extended.
pub const EXTENSION_MAX: u32 = 3;

static METER: OnceLock<Meter> = OnceLock::new();

/// Turns the meter on for this process. Later calls do nothing.
pub fn start() {
    static SPAWNED: std::sync::Once = std::sync::Once::new();
    // A thread of its own, so that a busy runtime does not look like a paused process. If none can
    // be spawned, the meter stays off and deadlines keep their idle lengths.
    SPAWNED.call_once(|| drop(thread::Builder::new().name("pace".into()).spawn(measure)));
}

fn measure() {
    let meter = METER.get_or_init(|| Meter::new(Instant::now()));
    let mut threads = Threads::default();
    loop {
        // The first sample covers the start of the process, in time for a command's first call.
        let slowness = threads.since_last().slowness();
        meter.record(slowness, Instant::now());
        thread::sleep(SAMPLE_EVERY);
    }
}

/// Returns how many times longer than usual a wait should be: from 1 to [`FACTOR_MAX`].
///
/// The factor rises within half a second of a load, and halves every five seconds after it.
#[must_use]
pub fn factor() -> f64 {
    METER.get().map_or(1.0, |meter| meter.factor(Instant::now()))
}

/// Returns `limit` times [`factor`].
#[must_use]
pub fn stretch(limit: Duration) -> Duration {
    scale(limit, factor())
}

/// Returns the limit for a call to another process: `limit` times a quarter of [`factor`], from 1
/// to [`EXTENSION_MAX`].
///
/// Such limits already leave room for a slow host, and a recovery waits them out in full for each
/// host that is off. One factor for all of them keeps an inner limit below its outer one.
#[must_use]
pub fn extend(limit: Duration) -> Duration {
    scale(limit, extension(factor()))
}

fn extension(factor: f64) -> f64 {
    (factor / 4.0).clamp(1.0, f64::from(EXTENSION_MAX))
}

/// Returns whether this process was paused, or at least four times slower than on an idle host, at
/// some time since `begun`. That stays true for as long as a heavy load lasts.
#[must_use]
pub fn starved_since(begun: impl Into<Instant>) -> bool {
    METER.get().is_some_and(|meter| meter.starved_since(begun.into(), Instant::now()))
}

/// Returns whether this process did not run at all for a while since `begun`, as under `SIGSTOP`.
/// A pause of under 0.75 s may go unnoticed.
#[must_use]
pub fn paused_since(begun: impl Into<Instant>) -> bool {
    METER.get().is_some_and(|meter| meter.paused_since(begun.into(), Instant::now()))
}

/// Awaits `work` for `limit` times [`factor`], also if the load begins during the wait. A pause of
/// this process restarts the wait, once.
///
/// # Errors
/// The stretched limit has passed.
pub async fn timeout<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T, Elapsed> {
    timeout_by(|| stretch(limit), paused_since, pin!(work)).await
}

async fn timeout_by<T>(
    limit: impl Fn() -> Duration,
    paused_since: impl Fn(tokio::time::Instant) -> bool,
    mut work: impl Future<Output = T> + Unpin,
) -> Result<T, Elapsed> {
    let (mut begun, mut has_restarted) = (tokio::time::Instant::now(), false);
    loop {
        let done = tokio::time::timeout(limit().saturating_sub(begun.elapsed()), &mut work).await;
        if done.is_ok() {
            return done;
        }
        if begun.elapsed() >= limit() {
            if has_restarted || !paused_since(begun) {
                return done;
            }
            (begun, has_restarted) = (tokio::time::Instant::now(), true);
        }
    }
}

fn scale(limit: Duration, factor: f64) -> Duration {
    let extra = Duration::try_from_secs_f64(limit.as_secs_f64() * (factor - 1.0));
    limit.saturating_add(extra.unwrap_or(Duration::MAX))
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::Instant;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_meter_that_is_off_changes_no_deadline() {
        let (begun, odd) = (Instant::now(), Duration::new(7, 123_456_789));
        assert_eq!((stretch(odd), stretch(Duration::MAX)), (odd, Duration::MAX));
        assert!(timeout(SECOND, pending::<()>()).await.is_err());
        assert_eq!(begun.elapsed(), SECOND);
        assert!(!starved_since(begun) && !paused_since(begun));
    }

    #[test]
    fn only_a_heavy_load_extends_a_call() {
        assert_eq!([1.0, 4.0, 8.0, 16.0].map(extension), [1.0, 1.0, 2.0, 3.0]);
    }

    #[test]
    fn stretching_saturates() {
        assert_eq!(scale(SECOND, 2.5), SECOND * 5 / 2);
        assert_eq!(scale(Duration::MAX, 16.0), Duration::MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn a_load_that_begins_during_a_wait_extends_it() {
        let begun = Instant::now();
        let limit = || if begun.elapsed() < SECOND / 2 { SECOND } else { SECOND * 5 };
        assert!(timeout_by(limit, |_| false, pending::<()>()).await.is_err());
        assert_eq!(begun.elapsed(), SECOND * 5);
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_restart_a_wait_only_once() {
        let begun = Instant::now();
        assert!(timeout_by(|| SECOND, |_| true, pending::<()>()).await.is_err());
        assert_eq!(begun.elapsed(), SECOND * 2);
    }
}
