//! Deadlines for measurements, which allow for a starved agent and a saturated host.
//!
//! Silence is evidence against a member only for as long as the agent was able to listen. Every
//! allowance is bounded, so that a lasting load does not hide a member that hangs. None may be used for
//! a time that safety relies on, such as a statement's lifetime or the limit of an execution.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use quorate_platform::pace;
use quorate_platform::resolve::{self, Elapsed};
use tokio::time::Instant;

use super::procfs;

/// A wait is counted in this many steps, so that it spans several turns on a CPU.
const STEPS: u32 = 8;
const STEP_MIN: Duration = Duration::from_millis(50);
const STEP_MAX: Duration = Duration::from_millis(500);
/// Load doubles a short deadline, up to this one, in which a starved server still answers.
const AMPLE: Duration = Duration::from_secs(5);
/// The most times its limit that a starved process is given.
const STARVED_MAX: u32 = 4;

thread_local! {
    /// The sum of the delays that programs and measurements have reported on this thread. [`timeout`]
    /// compares it across a poll.
    static EXCUSED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Runs a measurement for `limit`, not counting the time in which the agent did not run, in which a
/// program of the measurement waited for a CPU, or in which a name was looked up. Each pause or lookup
/// still counts as two steps at most.
///
/// The time beyond `limit` is excused in turn, so a caller's longer [`timeout`] still gets the result.
/// Concurrent measurements add theirs up, within the caller's own bound.
pub async fn timeout<F: Future>(limit: Duration, work: F) -> Result<F::Output, Elapsed> {
    let step = (limit / STEPS).clamp(STEP_MIN, STEP_MAX);
    let (mut listened, mut excused) = (Duration::ZERO, Duration::ZERO);
    let (mut work, mut left) = (pin!(work), limit);
    let mut unspent = limit;
    loop {
        let began = Instant::now();
        let watched = poll_fn(|context| {
            let before = EXCUSED.get();
            let polled = work.as_mut().poll(context);
            excused += EXCUSED.get().saturating_sub(before);
            polled
        });
        let done = resolve::timeout(step.min(left), watched).await;
        let took = began.elapsed();
        excuse(took.saturating_sub(unspent));
        unspent = unspent.saturating_sub(took);
        // A step that ends much too late shows that the agent did not run.
        listened += took.min(step * 2);
        left = allowed(limit, pace::stretch(limit), excused).saturating_sub(listened);
        if done.is_ok() || left.is_zero() {
            return done;
        }
    }
}

/// Returns the time for a measurement, given its `limit` as `stretched` by the host's load.
fn allowed(limit: Duration, stretched: Duration, excused: Duration) -> Duration {
    let loaded = stretched.min(limit.saturating_mul(2)).min(limit.max(AMPLE));
    loaded.saturating_add(excused).min(limit.saturating_mul(STARVED_MAX))
}

/// Shortens `wait` by what the current load adds to `count` measurements of `limit` after it, for a
/// caller that must end within a fixed time.
pub fn leave_room(wait: Duration, count: u32, limit: Duration) -> Duration {
    let added = allowed(limit, pace::stretch(limit), Duration::ZERO).saturating_sub(limit);
    shortened(wait, added * count)
}

/// A short wait stays whole, or a slow member would have no time to show that it works.
fn shortened(wait: Duration, by: Duration) -> Duration {
    wait.saturating_sub(by).max(wait.min(AMPLE * 2))
}

/// Keeps the waits of the program `pid` for a CPU out of every [`timeout`] that polls this future.
pub(super) async fn excuse_waits(pid: Option<i32>) -> ! {
    let mut before = Duration::ZERO;
    loop {
        tokio::time::sleep(STEP_MAX / 2).await;
        let waited = pid.map_or(Duration::ZERO, procfs::cpu_wait);
        excuse(waited.saturating_sub(before));
        before = waited;
    }
}

fn excuse(waited: Duration) {
    EXCUSED.set(EXCUSED.get().saturating_add(waited));
}

/// Returns the time for a process to start or to end, which is `limit` on an idle host. An agent with
/// priority feels no load, so the waits of the `new` process count too.
pub fn for_process(limit: Duration, new: Option<i32>) -> Duration {
    let waited = new.map_or(Duration::ZERO, procfs::cpu_wait);
    pace::stretch(limit).max(limit.saturating_add(waited)).min(limit.saturating_mul(STARVED_MAX))
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use quorate_world::load::starved;
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const LIMIT: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn an_agent_that_runs_gives_up_on_time() {
        for limit in [Duration::ZERO, SECOND / 50, SECOND * 3, LIMIT] {
            let began = Instant::now();
            assert!(timeout(limit, pending::<()>()).await.is_err());
            assert_eq!(began.elapsed(), limit);
        }
        assert_eq!(timeout(Duration::MAX, sleep(LIMIT)).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_do_not_fail_an_exchange_and_do_not_hide_a_hang() {
        let exchange = async {
            for _round_trip in 0..3 {
                sleep(SECOND / 10).await;
            }
        };
        assert_eq!(starved(timeout(LIMIT, exchange)).await, (Ok(()), 3));
        let (hung, pauses) = starved(timeout(LIMIT, pending::<()>())).await;
        assert_eq!((hung.is_err(), pauses), (true, 5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_programs_waits_for_a_cpu_are_excused_up_to_a_bound() {
        let program = async |seconds: u32| {
            for _ in 0..seconds {
                sleep(SECOND).await;
                excuse(SECOND);
            }
            pending::<()>().await;
        };
        for (starved_for, expected) in [(3, SECOND * 8), (100, LIMIT * STARVED_MAX)] {
            let began = Instant::now();
            let nested = timeout(LIMIT, timeout(Duration::MAX, program(starved_for)));
            assert!(nested.await.is_err());
            assert_eq!(began.elapsed(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_outlasts_the_measurement_within_it() {
        // Four pauses use up either limit.
        let twice = async {
            let first = timeout(SECOND, pending::<()>()).await;
            first.is_err() && timeout(SECOND, pending::<()>()).await.is_err()
        };
        assert_eq!(starved(timeout(SECOND * 3, twice)).await, (Ok(true), 8));

        let endless = async { while timeout(SECOND, pending::<()>()).await.is_err() {} };
        let (hung, pauses) = starved(timeout(SECOND * 3, endless)).await;
        assert_eq!((hung.is_err(), pauses), (true, 4 * STARVED_MAX));
    }

    #[test]
    fn only_a_long_wait_is_shortened() {
        for (wait, expected) in [(2, 2), (10, 10), (12, 10), (120, 116)] {
            assert_eq!(shortened(SECOND * wait, SECOND * 4), SECOND * expected);
        }
    }

    #[test]
    fn load_doubles_only_short_deadlines() {
        for (limit, expected) in [(1, 2), (3, 5), (5, 5), (60, 60)] {
            let limit = SECOND * limit;
            assert_eq!(allowed(limit, limit * 16, Duration::ZERO), SECOND * expected);
            assert_eq!(allowed(limit, limit, Duration::ZERO), limit);
        }
    }
}
