//! Polling with a deadline, in blocking and asynchronous forms.
//!
//! Every limit is longer on a saturated host. The product's meter is not used for that: it is
//! process-wide, and would reach the simulations in the same test binary.

use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_millis(40);

/// The load for each core that the tests' limits already allow for.
const USUAL_LOAD: f64 = 4.0;
/// The greatest factor by which a load stretches a limit.
const STRETCH_MAX: f64 = 16.0;

/// Returns whether `limit`, stretched by the host's load, has passed since `start`.
fn is_over(start: Instant, limit: Duration) -> bool {
    start.elapsed() >= limit && start.elapsed().div_f64(stretch().unwrap_or(1.0)) >= limit
}

fn stretch() -> Option<f64> {
    let averages = std::fs::read_to_string("/proc/loadavg").ok()?;
    let load: f64 = averages.split(' ').next()?.parse().ok()?;
    let cores = u32::try_from(std::thread::available_parallelism().ok()?.get()).ok()?;
    Some((load / f64::from(cores) / USUAL_LOAD).clamp(1.0, STRETCH_MAX))
}

/// Polls `look` until it returns a value, or returns `None` after `limit`. Blocks the thread.
pub fn poll<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let found = look();
        if found.is_some() || is_over(start, limit) {
            return found;
        }
        std::thread::sleep(INTERVAL);
    }
}

/// Polls `holds` until it returns true, and panics with `what` after `limit`. Blocks the thread.
#[track_caller]
pub fn wait_until(what: &str, limit: Duration, mut holds: impl FnMut() -> bool) {
    assert!(poll(limit, || holds().then_some(())).is_some(), "timed out after {limit:?}: {what}");
}

/// Polls `look` until it returns a value, or returns `None` after `limit`.
pub async fn until_or<T>(limit: Duration, mut look: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let found = look().await;
        if found.is_some() || is_over(start, limit) {
            return found;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Polls `look` until it returns a value, and panics with `what` after `limit`.
pub async fn until<T>(what: &str, limit: Duration, look: impl AsyncFnMut() -> Option<T>) -> T {
    until_or(limit, look).await.unwrap_or_else(|| panic!("timed out after {limit:?}: {what}"))
}

/// Polls `holds` until it returns true, and panics with `what` after `limit`.
pub async fn until_true(what: &str, limit: Duration, mut holds: impl FnMut() -> bool) {
    until(what, limit, async || holds().then_some(())).await;
}
