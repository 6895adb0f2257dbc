//! Lets one tail at a time read a long backlog, so that it is fetched and verified once.
//!
//! The other tails then start at the verified size, and compare their coordinators' heads with it. A turn
//! only orders the work: it changes nothing in what is accepted. No coordinator can hide the log by keeping
//! one, because it ends when that coordinator is slow or sends more leaves than another one has.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

/// Every tail reads a backlog of at most this many leaves at once.
pub(super) const SHORT: u64 = 64;
/// The longest time for which a turn outlasts its last leaf.
const PATIENCE: Duration = Duration::from_secs(2);
/// A turn may last this many times as long as the verification of its leaves.
const SLOWDOWN_MAX: u32 = 3;

/// The queue of an agent's tails.
pub(super) struct Turns {
    free: Arc<Semaphore>,
    /// The index of the last leaf in the current turn.
    reached: Arc<watch::Sender<u64>>,
}

/// One tail's turn. Dropping it lets the next tail go on.
pub(super) struct Turn {
    /// The size of the head that it reads up to.
    pub(super) size: u64,
    reached: Arc<watch::Sender<u64>>,
    ends: watch::Sender<Instant>,
    /// The task that holds the permit until `ends`, whatever the tail is waiting for.
    _holding: AbortOnDropHandle<()>,
}

impl Turns {
    pub(super) fn new() -> Self {
        Self { free: Arc::new(Semaphore::new(1)), reached: Arc::default() }
    }

    /// Waits for the turn to read up to `size`. Returns `None` once another tail is well beyond that.
    pub(super) async fn take(&self, size: u64) -> Option<Turn> {
        let (mut reached, limit) = (self.reached.subscribe(), size.saturating_add(SHORT));
        let overrun = async move { reached.wait_for(|index| *index > limit).await.is_ok() };
        let permit = tokio::select! {
            biased;
            permit = Arc::clone(&self.free).acquire_owned() => permit.ok()?,
            _ = overrun => return None,
        };
        self.reached.send_replace(0);
        let (ends, end) = watch::channel(Instant::now() + PATIENCE);
        let holding = tokio::spawn(async move {
            let _permit = permit;
            loop {
                let at = *end.borrow();
                if at <= Instant::now() {
                    return;
                }
                sleep_until(at).await;
            }
        });
        let reached = Arc::clone(&self.reached);
        Some(Turn { size, reached, ends, _holding: AbortOnDropHandle::new(holding) })
    }
}

impl Turn {
    /// Extends the turn for leaf `index`, whose verification `took` this long.
    pub(super) fn extend(&self, index: u64, took: Duration) {
        if self.ends.is_closed() {
            return;
        }
        let latest = Instant::now() + PATIENCE;
        self.ends.send_modify(|end| *end = latest.min(*end + took * SLOWDOWN_MAX));
        self.reached.send_if_modified(|reached| {
            *reached = index;
            index.is_multiple_of(SHORT)
        });
    }
}
