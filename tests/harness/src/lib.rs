//! Test networks shared by the whole-system tests and the benchmarks.
//!
//! * [`ports`]: free ports. [`namespaces`]: hosts with addresses of their own.
//! * [`neo`]: four real neo-go validators, alone or guarded by Quorate.
//! * [`redis`]: three real Redis servers, guarded by a [`deployment`].
//!
//! Every call blocks, and panics with the facts if it cannot go on. The crate depends on no other crate
//! of the workspace, so it turns on none of their test-only features in the benchmarks.

mod daemon;
pub mod deployment;
pub mod namespaces;
pub mod neo;
pub mod ports;
pub mod redis;

use std::time::{Duration, Instant};

/// Polls `look` until it returns a value, or returns `None` after `limit`.
pub fn poll<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let found = look();
        if found.is_some() || start.elapsed() >= limit {
            return found;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Polls `holds` until it returns true.
///
/// # Panics
/// It did not within `limit`; the message includes `what`.
pub fn wait_until(what: &str, limit: Duration, mut holds: impl FnMut() -> bool) {
    assert!(poll(limit, || holds().then_some(())).is_some(), "timed out after {limit:?}: {what}");
}
