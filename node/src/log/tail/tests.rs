//! The first start of an agent, against fake coordinators that count the leaves that it takes.

use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_attest::id::JournalInstance;
use quorate_attest::remediation::Kind;
use quorate_world::{CLUSTER, World, note_signer};
use tokio::task::JoinSet;

use super::*;
use crate::journal::Owner;
use crate::log::trust::Anchor;

const LEAVES: usize = 80;

/// Returns a log of `leaves` leaves. Logs with different targets share only their charter.
fn world(leaves: usize, target: &str) -> World {
    let mut world = World::new();
    while world.leaves.len() < leaves {
        let proposal = world.proposal(Kind::Restart, target, &["n1"], &[]);
        world.end_undecided(&proposal);
    }
    world
}

/// A fake coordinator.
#[derive(Clone)]
struct Fake {
    head: pb::Head,
    leaves: Vec<Vec<u8>>,
    /// The pause before each leaf.
    pause: Duration,
    taken: Arc<AtomicUsize>,
}

impl Fake {
    fn of(world: &World) -> Self {
        let (size, note) = (world.history.size().get(), world.head(2, world.now));
        let head = pb::Head { size, note, ..Default::default() };
        Self { head, leaves: world.leaves.clone(), pause: Duration::ZERO, taken: Arc::default() }
    }
}

#[async_trait]
impl LogServer for Fake {
    async fn newest_head(&self) -> Result<Option<pb::Head>, CallError> {
        Ok(Some(self.head.clone()))
    }

    fn events(&self, from_index: u64) -> BoxStream<'static, Result<Option<Event>, CallError>> {
        let (pause, taken) = (self.pause, Arc::clone(&self.taken));
        let all = (0_u64..).zip(self.leaves.clone());
        let wanted = all.skip(usize::try_from(from_index).unwrap());
        let leaves = stream::iter(wanted).then(move |(index, content)| {
            taken.fetch_add(1, Ordering::SeqCst);
            async move {
                tokio::time::sleep(pause).await;
                Ok(Some(Event::Leaf(pb::Leaf { index, content, ..Default::default() })))
            }
        });
        leaves.chain(stream::pending()).boxed()
    }

    async fn consistency_proof(&self, _: Doubted) -> Option<Vec<Hash>> {
        None
    }
}

/// Starts an agent's tails in the order of `fakes`, and waits until its view `is_done`. Returns the
/// leaves that it took from each.
async fn start(world: &World, fakes: [Fake; 3], is_done: fn(&View) -> bool) -> [usize; 3] {
    let (folder, cluster) = (tempfile::tempdir().unwrap(), CLUSTER.parse::<ClusterId>().unwrap());
    let owner = Owner::new(note_signer("agent", "n1").vkey().name().clone(), cluster.clone());
    let instance = JournalInstance::from_bytes([3; 16]);
    let journal = Journal::create(&folder.path().join("journal.redb"), &owner, instance).unwrap();
    let (trust, now) = (Trust::new(Anchor::of(&world.charter)), world.now);
    let (keeper, inbox, mut view) =
        TrustKeeper::new(trust, cluster, JournalHandle::task(journal), Clock::wall(move || now));
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { keeper.run().await.unwrap() });
    for (source, fake) in (1..).zip(fakes.clone()) {
        let inbox = inbox.clone();
        tasks.spawn(async move {
            let _ended = read(source, &fake, &inbox).await;
        });
    }
    let done = tokio::time::timeout(Duration::from_secs(30), view.wait_for(is_done)).await.is_ok();
    assert!(done, "the view is {:?}", view.borrow().history().map(History::size));
    assert_eq!(view.borrow().history().map(History::root), Some(world.history.root()));
    // A tail that reads the log again would do so now.
    tokio::time::sleep(Duration::from_secs(5)).await;
    fakes.map(|fake| fake.taken.load(Ordering::SeqCst))
}

#[tokio::test(start_paused = true)]
async fn a_first_start_takes_each_leaf_once_and_hears_enough_coordinators() {
    let world = world(LEAVES, "member:n1");
    let fakes = [(); 3].map(|()| Fake::of(&world));
    assert_eq!(start(&world, fakes, View::is_heard).await, [LEAVES, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_fork_at_a_coordinator_that_sent_no_leaf_raises_the_alarm() {
    let (world, fork) = (world(LEAVES, "member:n1"), world(LEAVES, "member:n2"));
    let fakes = [Fake::of(&world), Fake::of(&world), Fake::of(&fork)];
    assert_eq!(start(&world, fakes, |view| view.alarm().is_some()).await, [LEAVES, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn leaves_that_do_not_lead_to_their_head_pass_the_turn_on() {
    let (world, other) = (world(LEAVES, "member:n1"), world(LEAVES, "member:n2"));
    let lying = Fake { leaves: other.leaves, ..Fake::of(&world) };
    let fakes = [lying, Fake::of(&world), Fake::of(&world)];
    assert_eq!(start(&world, fakes, View::is_heard).await, [LEAVES, LEAVES, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_coordinator_loses_its_turn() {
    let world = world(LEAVES, "member:n1");
    let slow = Fake { pause: Duration::from_secs(1), ..Fake::of(&world) };
    let fakes = [slow, Fake::of(&world), Fake::of(&world)];
    assert_eq!(start(&world, fakes, View::is_heard).await[1..], [LEAVES, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_with_endless_leaves_keeps_no_other_waiting() {
    let turns = Turns::new();
    let endless = turns.take(u64::MAX).await.unwrap();
    let sending = async {
        for index in 0..1_000 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            endless.extend(index, Duration::from_millis(100));
        }
    };
    tokio::select! {
        turn = turns.take(100) => assert!(turn.is_none()),
        () = sending => panic!("the other tail still waits"),
    }
}
