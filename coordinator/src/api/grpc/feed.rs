//! The feed, which reads and encodes log updates once for all watchers.
//!
//! A thousand agents may watch each coordinator. A leaf waits briefly for its certified head, so
//! that both are sent together, after the writer's answer. Agents watch every coordinator, and each
//! coordinator notifies a different share of them at once. It notifies the others, which probably
//! have the update already, in waves. Agents of clusters that an update does not concern take turns, so that
//! one cluster's recovery does not wait for a whole fleet to be told of another's.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use quorate_attest::{id::KeyName, leaf::Leaf};
use quorate_platform::blocking;
use quorate_proto::pb::v1::{self as pb, View};
use quorate_store::LeavesError;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout},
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
/// The time between the turns of two agents whose clusters an update does not concern, in milliseconds.
const TURN_MS: u64 = 4;
/// The longest wait for a turn, in milliseconds.
const TURN_WAIT_MAX_MS: u64 = 5_000;
/// The leaves kept as messages. Watchers that lag further read the store.
const RECENT_MAX: usize = 128;

/// The newest state of the log for watchers.
#[derive(Debug, Clone, Default)]
pub(super) struct FeedState {
    /// The number of leaves.
    pub(super) size: u64,
    /// The last leaves.
    recent: VecDeque<Arc<pb::Leaf>>,
    /// The log's size after each cluster's last leaf. The empty name stands for leaves that may concern all.
    last_of: BTreeMap<String, u64>,
    /// The executors that have not reported. To start, they need every leaf below their certificate's head.
    executors: BTreeSet<KeyName>,
    /// The newest certified head.
    pub(super) head: Option<Arc<pb::Head>>,
}

impl FeedState {
    /// Advances to `size` leaves without reading them.
    fn skip_to(&mut self, size: u64) {
        self.recent.clear();
        self.size = size;
        self.last_of.insert(String::new(), size);
    }

    /// Keeps the next leaf.
    fn push(&mut self, index: u64, bytes: &[u8]) {
        let parsed = Leaf::parse(bytes).ok();
        let leaf = leaves::parsed_leaf(index, (bytes, parsed.as_ref()), View::Full, 0);
        match parsed {
            Some(Leaf::Decision(decision)) => self.executors.extend(decision.proposal.executor),
            Some(Leaf::Outcome(outcome)) => drop(self.executors.remove(&outcome.agent)),
            Some(Leaf::Void(void)) if void.decision().is_some() => {
                self.executors.retain(|agent| !void.proposal.executor.contains(agent));
            }
            Some(_) | None => {}
        }
        self.size = index + 1;
        self.last_of.insert(leaf.cluster.clone(), self.size);
        self.recent.push_back(Arc::new(leaf));
    }

    /// Returns whether there are leaves from `from` on, and an agent of `cluster` needs none of them at once.
    fn is_about_others(&self, (agent, cluster): &(KeyName, String), from: u64) -> bool {
        let has_leaves = |name: &str| self.last_of.get(name).is_some_and(|size| *size > from);
        self.size > from
            && !has_leaves(cluster)
            && !has_leaves("")
            && !self.executors.contains(agent)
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
    turns: Arc<Turns>,
}

/// The queue of agents whose clusters an update does not concern.
#[derive(Debug)]
struct Turns {
    start: Instant,
    /// The first free turn, in milliseconds since `start`.
    free: AtomicU64,
}

impl Turns {
    fn new() -> Arc<Self> {
        Arc::new(Self { start: Instant::now(), free: AtomicU64::new(0) })
    }

    /// Takes a turn, and returns the time until then.
    fn take(&self) -> Duration {
        let now = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        let wait = |free: u64| free.saturating_sub(now).min(TURN_WAIT_MAX_MS);
        let next = |free| Some(now.saturating_add(wait(free) + TURN_MS));
        let (Ok(free) | Err(free)) =
            self.free.try_update(Ordering::Relaxed, Ordering::Relaxed, next);
        Duration::from_millis(wait(free))
    }
}

#[derive(Debug, Default)]
struct Update {
    newest: Arc<FeedState>,
    /// The number of watchers queued for it.
    waiting: AtomicU32,
}

/// One watcher's subscription.
pub(super) struct Listener {
    told: watch::Receiver<Arc<Update>>,
    is_our_share: bool,
    /// An agent and its cluster. Other watchers are concerned with every leaf.
    agent: Option<(KeyName, String)>,
    /// The size of the last certified head that it has read.
    certified: u64,
    turns: Arc<Turns>,
}

impl Listener {
    pub(super) fn newest(&mut self) -> Arc<FeedState> {
        let newest = Arc::clone(&self.told.borrow_and_update().newest);
        self.certified = newest.head.as_ref().map_or(0, |head| head.size.min(newest.size));
        newest
    }

    /// Waits for an update and for this watcher's turn or wave. Returns `None` once the feed has ended.
    pub(super) async fn changed(&mut self) -> Option<()> {
        self.told.changed().await.ok()?;
        if let Some(agent) = &self.agent {
            let is_urgent = |it: &Arc<Update>| !it.newest.is_about_others(agent, self.certified);
            let may_wait = !is_urgent(&self.told.borrow());
            if may_wait && timeout(self.turns.take(), self.told.wait_for(is_urgent)).await.is_err()
            {
                return Some(());
            }
        }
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
        let publisher = Publisher { handle, tell, newest: FeedState::default(), waits: None };
        let certified = signer.certified();
        quorate_platform::task::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                ended = publisher.run(certified) => if let Err(error) = ended {
                    tracing::error!(%error, "the log feed stopped; watchers receive no more updates");
                },
            }
        });
        Self { shares: hear.into(), place, turns: Turns::new() }
    }

    /// Subscribes `watcher` to its share, which is the same at every coordinator.
    pub(super) fn of(&self, watcher: &KeyName, cluster: Option<String>) -> Listener {
        let sum: usize = watcher.as_str().bytes().map(usize::from).sum();
        let share = sum % self.shares.len();
        let (told, turns) = (self.shares[share].clone(), Arc::clone(&self.turns));
        let agent = cluster.map(|cluster| (watcher.clone(), cluster));
        Listener { told, is_our_share: share == self.place, agent, certified: 0, turns }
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
    newest: FeedState,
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
            self.newest.skip_to(from);
        }
        for (index, bytes) in fresh {
            self.newest.push(index, &bytes);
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
    async fn priority_watchers_wake_at_once_and_the_rest_within_half_a_second() {
        let (tell, told) = watch::channel(Arc::default());
        tell.send_replace(Arc::default());
        let begun = Instant::now();
        let hears = async |is_our_share| {
            let (told, turns) = (told.clone(), Turns::new());
            let mut listener = Listener { told, is_our_share, agent: None, certified: 0, turns };
            listener.changed().await.unwrap();
            begun.elapsed().as_millis()
        };
        let after = futures::future::join_all((0..3_000).map(|nth| hears(nth >= 2_000))).await;
        assert!(after[2_000..].iter().all(|ms| *ms == 0));
        assert!(after[..16].contains(&0));
        assert_eq!(after.iter().max(), Some(&492));
    }

    #[tokio::test(start_paused = true)]
    async fn agents_of_other_clusters_take_turns_until_a_leaf_concerns_them() {
        let (tell, hear) = watch::channel(Arc::default());
        let feed = Feed { shares: [hear].into(), place: 0, turns: Turns::new() };
        let executors = ["net/agent/executor".parse().unwrap()].into();
        let mut newest = FeedState { executors, ..FeedState::default() };
        let mut append = |cluster: &str| {
            newest.size += 1;
            newest.last_of.insert(cluster.to_owned(), newest.size);
            tell.send_replace(Arc::new(Update {
                newest: newest.clone().into(),
                ..Update::default()
            }));
        };
        append("a");
        let begun = Instant::now();
        let hears = async |cluster: &str| {
            let name = format!("net/agent/{cluster}").parse().unwrap();
            feed.of(&name, Some(cluster.to_owned())).changed().await.unwrap();
            begun.elapsed().as_millis()
        };
        let clusters = ["c"; 2_000].into_iter().chain(["a", "b", "executor"]);
        let later = async {
            sleep(Duration::from_millis(100)).await;
            append("b");
        };
        let (after, ()) = tokio::join!(futures::future::join_all(clusters.map(hears)), later);
        assert_eq!(after[2_000..], [0, 100, 0]);
        assert!((250..=253).contains(&after.iter().filter(|ms| **ms < 1_000).count()));
        assert_eq!(after.iter().max(), Some(&5_000));
    }

    #[test]
    fn the_feed_reads_leaves_only_while_it_has_watchers() {
        let (tell, hear) = watch::channel(Arc::default());
        let (tell, feed) = ([tell], Feed { shares: [hear].into(), place: 0, turns: Turns::new() });
        let of_another_call = feed.clone();
        assert!(!is_watched(&tell));
        let listener = of_another_call.of(&"net/agent/n1".parse().unwrap(), None);
        assert!(is_watched(&tell));
        drop(listener);
        assert!(!is_watched(&tell));
        let mut newest =
            FeedState { size: 1, recent: [Arc::default()].into(), ..FeedState::default() };
        newest.skip_to(5);
        assert_eq!([4, 5].map(|next| newest.since(next, View::Full)), [None, Some(Vec::new())]);
    }

    #[test]
    fn recent_leaves_are_served_from_memory() {
        let leaf = |index| Arc::new(pb::Leaf { index, content: vec![1], ..Default::default() });
        let newest = FeedState {
            size: 9,
            recent: (5..9).map(leaf).collect(),
            head: Some(Arc::new(pb::Head { size: 8, ..Default::default() })),
            ..FeedState::default()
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
