//! Polling with a deadline, in blocking and asynchronous forms.

use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_millis(40);

/// Polls `look` until it returns a value, or returns `None` after `limit`. Blocks the thread.
pub fn poll<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let found = look();
        if found.is_some() || start.elapsed() >= limit {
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
        if found.is_some() || start.elapsed() >= limit {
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
