//! Keeps a run of the tests from overloading its host.
//!
//! Most tests with a deployment wait for timers, so several can run at once. Others keep every daemon
//! busy, and five of those only slow each other down. So a test starts its deployment when the processors
//! have room, which takes no longer: while they have none, they are working.

#![expect(clippy::disallowed_types, reason = "test threads queue here, and share no task")]

use std::cell::OnceCell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// So many tests always run, however busy other programs keep the host.
const ALWAYS: usize = 2;
/// A further test starts below this many runnable threads for each core.
const RUNNABLE_PER_CORE: usize = 2;
/// The runnable threads are counted this often, because daemons work in bursts.
const SAMPLES: usize = 20;
const BETWEEN_SAMPLES: Duration = Duration::from_millis(75);

static RUNNING: AtomicUsize = AtomicUsize::new(0);

/// A running test. It ends with the test's thread.
struct Turn;

impl Drop for Turn {
    fn drop(&mut self) {
        RUNNING.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Waits until the host has room for this test's deployment. Only the first call of a test waits, and
/// none outside a test's own thread.
pub fn wait_for_room() {
    static QUEUE: Mutex<()> = Mutex::new(());
    thread_local!(static TURN: OnceCell<Turn> = const { OnceCell::new() });
    if thread::current().name().is_none_or(|name| name == "main" || name.starts_with("tokio")) {
        return;
    }
    TURN.with(|turn| {
        turn.get_or_init(|| {
            let _first = QUEUE.lock().unwrap_or_else(PoisonError::into_inner);
            while !has_room() {}
            RUNNING.fetch_add(1, Ordering::Relaxed);
            Turn
        });
    });
}

fn has_room() -> bool {
    let mut sum = 0;
    for _ in 0..SAMPLES {
        if RUNNING.load(Ordering::Relaxed) < ALWAYS {
            return true;
        }
        thread::sleep(BETWEEN_SAMPLES);
        sum += runnable().unwrap_or(0);
    }
    sum <= SAMPLES * RUNNABLE_PER_CORE * thread::available_parallelism().map_or(1, usize::from)
}

/// Returns the threads that run or wait for a processor now, without the caller's.
fn runnable() -> Option<usize> {
    let line = std::fs::read_to_string("/proc/loadavg").ok()?;
    let (runnable, _all) = line.split(' ').nth(3)?.split_once('/')?;
    runnable.parse::<usize>().ok()?.checked_sub(1)
}
