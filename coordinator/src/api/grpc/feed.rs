//! The feed, which reads and encodes log updates once for all watchers.
//!
//! A thousand agents may watch each coordinator. A leaf waits briefly for its certified head, so
//! that both are sent together, after the writer's answer. Agents watch every coordinator, and each
//! coordinator notifies a different share of them at once. It notifies the others, which probably
//! have the update already, in waves.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use quorate_attest::id::KeyName;
use quorate_proto::{
    blocking,
    pb::v1::{self as pb, View},
};
use quorate_store::LeavesError;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::{leaves, log::BYTES_MAX, show};
use crate::{
    replica::handle::Handle,
    signer::{Certified, SignerHandle},
};

/// The longest wait of a leaf for its head.
const TOGETHER: Duration = Duration::from_millis(50);
/// The watchers per wave, among those of other coordinators' shares.
const WAVE: u32 = 16;
/// The interval between waves.
const WAVE_EVERY: Duration = Duration::from_millis(12);
/// The most waves: half a second, which losing a coordinator may cost anyway.
const WAVES_MAX: u32 = 42;
/// The leaves kept as messages. Watchers that lag further read the store.
const RECENT_MAX: usize = 16;

/// The newest state of the log for watchers.
#[derive(Debug, Clone, Default)]
pub(super) struct Newest {
    /// The number of leaves.
    pub(super) size: u64,
    /// The last leaves.
    recent: VecDeque<Arc<pb::Leaf>>,
    /// The newest certified head.
    pub(super) head: Option<Arc<pb::Head>>,
}

impl Newest {
    /// Advances to `size` leaves without reading them.
    fn skip_to(&mut self, size: u64) {
        self.recent.clear();
        self.size = size;
    }

    /// Returns the leaves from `next` on in the given `view`, or `None` if some are not kept.
    pub(super) fn since(&self, next: u64, view: View) -> Option<Vec<pb::Leaf>> {
        let behind = usize::try_from(self.size.saturating_sub(next)).ok()?;
        let known = self.recent.len().checked_sub(behind)?;
        let certified = self.head.as_ref().map_or(0, |head| head.size);
        let shown = self.recent.range(known..).map(|leaf| {
            let mut leaf = pb::Leaf::clone(leaf);
            leaf.certified = leaf.index < certified;
            if view == View::Basic {
                leaf.content.clear();
            }
            leaf
        });
        Some(shown.collect())
    }
}

/// The source of log updates for watchers. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Feed {
    /// For each coordinator's share.
    shares: Arc<[watch::Receiver<Arc<Update>>]>,
    /// The index of this coordinator's share.
    place: usize,
}

/// One update.
#[derive(Debug, Default)]
struct Update {
    newest: Arc<Newest>,
    /// The number of watchers queued for it.
    waiting: AtomicU32,
}

/// One watcher's subscription.
pub(super) struct Listener {
    told: watch::Receiver<Arc<Update>>,
    is_our_share: bool,
}

impl Listener {
    pub(super) fn newest(&mut self) -> Arc<Newest> {
        Arc::clone(&self.told.borrow_and_update().newest)
    }

    /// Waits for an update and for this watcher's wave. Returns `None` once the feed has ended.
    pub(super) async fn changed(&mut self) -> Option<()> {
        self.told.changed().await.ok()?;
        if !self.is_our_share {
            let before = self.told.borrow().waiting.fetch_add(1, Ordering::Relaxed);
            let wave = before / WAVE % WAVES_MAX;
            if wave > 0 {
                sleep(WAVE_EVERY * wave).await;
            }
        }
        Some(())
    }
}

impl Feed {
    /// Follows the log until `stop`, as number `place` of `coordinators`.
    pub fn start(
        handle: Handle,
        signer: &SignerHandle,
        (place, coordinators): (usize, usize),
        stop: CancellationToken,
    ) -> Self {
        let groups: Vec<_> =
            (0..coordinators.max(1)).map(|_| watch::channel(Arc::default())).collect();
        let (mut tell, hear): (Vec<_>, Vec<_>) = groups.into_iter().unzip();
        let place = place % tell.len();
        tell.rotate_left(place);
        let publisher = Publisher { handle, tell, newest: Newest::default(), waits: None };
        let certified = signer.certified();
        tokio::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                ended = publisher.run(certified) => if let Err(error) = ended {
                    tracing::error!(%error, "the log feed stopped; watchers receive no more updates");
                },
            }
        });
        Self { shares: hear.into(), place }
    }

    /// Subscribes `watcher` to its share, which is the same at every coordinator.
    pub(super) fn of(&self, watcher: &KeyName) -> Listener {
        let sum: usize = watcher.as_str().bytes().map(usize::from).sum();
        let share = sum % self.shares.len();
        Listener { told: self.shares[share].clone(), is_our_share: share == self.place }
    }
}

/// Returns whether any share has a receiver besides the [`Feed`]'s own.
fn is_watched(shares: &[watch::Sender<Arc<Update>>]) -> bool {
    shares.iter().any(|share| share.receiver_count() > 1)
}

struct Publisher {
    handle: Handle,
    /// The shares, in the order of notification.
    tell: Vec<watch::Sender<Arc<Update>>>,
    newest: Newest,
    /// Since when a leaf waits for its head.
    waits: Option<Instant>,
}

impl Publisher {
    async fn run(
        mut self,
        mut certified: watch::Receiver<Option<Arc<Certified>>>,
    ) -> Result<(), LeavesError> {
        let mut sizes = self.handle.leaves().watch();
        loop {
            // The head first: its leaves are there by then.
            let head = certified.borrow_and_update().clone().filter(|head| self.is_news(head));
            let size = *sizes.borrow_and_update();
            if size > self.newest.size && !is_watched(&self.tell) {
                // A watcher that comes later reads these leaves from the store.
                self.waits.get_or_insert_with(Instant::now);
                self.newest.skip_to(size);
            } else if size > self.newest.size {
                self.waits.get_or_insert_with(Instant::now);
                // While their head is being signed, not after.
                self.read(size).await?;
            }
            if head.is_some() || self.waits.is_some_and(|since| since.elapsed() >= TOGETHER) {
                if let Some(head) = head {
                    self.newest.head = Some(Arc::new(show::head(&head)));
                }
                self.waits = (self.newest.size < size).then(Instant::now);
                let told =
                    Arc::new(Update { newest: Arc::new(self.newest.clone()), ..Update::default() });
                self.tell.iter().for_each(|group| drop(group.send_replace(Arc::clone(&told))));
            }
            let due = self.waits.map(|since| since + TOGETHER);
            tokio::select! {
                changed = sizes.changed() => if changed.is_err() { return Ok(()) },
                changed = certified.changed() => if changed.is_err() { return Ok(()) },
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
        }
    }

    /// Returns whether a head is larger or fresher than the last one sent, not merely signed by
    /// more.
    fn is_news(&self, head: &Certified) -> bool {
        let told = self.newest.head.as_ref().map(|told| (told.size, told.time));
        told != Some((head.size, Some(head.verified.as_of().into())))
    }

    async fn read(&mut self, size: u64) -> Result<(), LeavesError> {
        let from = self.newest.size.max(size.saturating_sub(RECENT_MAX as u64));
        let view = self.handle.leaves().view()?;
        let read = blocking::run(move || view.range(from..size, BYTES_MAX)).await;
        // Only a process that ends stops its blocking reads.
        let fresh = read.unwrap_or(Err(LeavesError::Closed))?;
        if from > self.newest.size {
            self.newest.recent.clear();
        }
        for (index, bytes) in fresh {
            self.newest.recent.push_back(Arc::new(leaves::leaf(index, &bytes, View::Full, 0)));
            self.newest.size = index + 1;
        }
        let over = self.newest.recent.len().saturating_sub(RECENT_MAX);
        self.newest.recent.drain(..over);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn our_share_hears_at_once_and_a_crowd_of_others_within_half_a_second() {
        let (tell, told) = watch::channel(Arc::default());
        tell.send_replace(Arc::default());
        let begun = Instant::now();
        let hears = async |is_our_share| {
            Listener { told: told.clone(), is_our_share }.changed().await.unwrap();
            begun.elapsed().as_millis()
        };
        let after = futures::future::join_all((0..3_000).map(|nth| hears(nth >= 2_000))).await;
        assert!(after[2_000..].iter().all(|ms| *ms == 0));
        assert!(after[..16].contains(&0));
        assert_eq!(after.iter().max(), Some(&492));
    }

    #[test]
    fn leaves_are_read_only_while_somebody_watches() {
        let (tell, hear) = watch::channel(Arc::default());
        let (tell, feed) = ([tell], Feed { shares: [hear].into(), place: 0 });
        let of_another_call = feed.clone();
        assert!(!is_watched(&tell));
        let listener = of_another_call.of(&"net/agent/n1".parse().unwrap());
        assert!(is_watched(&tell));
        drop(listener);
        assert!(!is_watched(&tell));
        let mut newest = Newest { size: 1, recent: [Arc::default()].into(), head: None };
        newest.skip_to(5);
        assert_eq!([4, 5].map(|next| newest.since(next, View::Full)), [None, Some(Vec::new())]);
    }

    #[test]
    fn whoever_is_close_behind_needs_no_store() {
        let leaf = |index| Arc::new(pb::Leaf { index, content: vec![1], ..Default::default() });
        let newest = Newest {
            size: 9,
            recent: (5..9).map(leaf).collect(),
            head: Some(Arc::new(pb::Head { size: 8, ..Default::default() })),
        };
        let told = |next, view| newest.since(next, view);
        let leaves = told(7, View::Full).unwrap();
        let seen: Vec<_> = leaves.iter().map(|leaf| (leaf.index, leaf.certified)).collect();
        assert_eq!(seen, [(7, true), (8, false)]);
        assert!(leaves.iter().all(|leaf| leaf.content == [1]));
        assert!(told(7, View::Basic).unwrap().iter().all(|leaf| leaf.content.is_empty()));
        assert_eq!(told(5, View::Full).unwrap().len(), 4);
        assert!(told(4, View::Full).is_none(), "that leaf is not kept");
        assert_eq!(told(9, View::Full).unwrap(), []);
    }
}
