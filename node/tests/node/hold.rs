//! The end of a hold (*dead-stays-dead*): who takes a stop back, when the member may start again, and
//! that no hold is erased by the end of another. The real loop over a real journal.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_attest::id::{Digest, Nonce};
use quorate_attest::log_time::Span;
use quorate_node::control::{Memory, Worker};
use quorate_node::gate::stopper::{Brake, Stopper};
use quorate_node::log::trust::View;
use quorate_node::state::hold::{Hold, Stage, Standstill, StopDelivery};
use tokio::sync::{mpsc, watch};

use crate::common::stage::{self, Behaviour};
use crate::common::stand_in::StandIn;
use crate::common::world::{CLUSTER, World};

struct HoldRig {
    directory: tempfile::TempDir,
    worker: Worker,
    view: watch::Sender<View>,
    tells: watch::Sender<Option<StopDelivery>>,
    _standstill: watch::Receiver<Standstill>,
}

/// The loop of n1's agent.
fn scene() -> HoldRig {
    let directory = tempfile::tempdir().expect("a directory");
    let quorum = Arc::new(StandIn::default());
    let stage::Stage { executor, view, .. } =
        stage::Stage::new(directory.path(), &World::new(), Behaviour::Works, quorum);
    let (tells, told) = watch::channel(None);
    let (standstill, _standstill) = watch::channel(Standstill::default());
    let stopper = Stopper {
        cluster: CLUSTER.parse().expect("a cluster"),
        member: "n1".parse().expect("a member"),
        brake: Brake::new("n1".parse().expect("a member"), None, None),
        data_dir: directory.path().to_owned(),
        journal: executor.journal.clone(),
        standstill,
        told,
    };
    let worker = Worker { executor, stopper, done: mpsc::channel(1).0 };
    HoldRig { directory, worker, view, tells, _standstill }
}

fn hold(world: &World, nonce: u8, stage: Stage) -> Hold {
    Hold {
        cluster: CLUSTER.parse().expect("a cluster"),
        member: "n1".parse().expect("a member"),
        readmission: None,
        since: world.now,
        reason: "the rack burns".parse().expect("a sentence"),
        nonce: Nonce::from_bytes([nonce; 16]),
        stage,
    }
}

impl HoldRig {
    fn file(&self) -> PathBuf {
        self.directory.path().join("gate.held")
    }

    /// As the counter writes it: in the journal, then for the gates.
    async fn write(&self, hold: Hold) {
        let file = self.file();
        let written = self.worker.stopper.journal.with(move |journal| {
            journal.hold(Some(&hold)).expect("the journal");
            fs::write(file, hold.text()).expect("gate.held");
        });
        written.await.expect("the journal");
    }

    async fn journalled(&self) -> Option<Hold> {
        self.worker
            .stopper
            .journal
            .with(|journal| journal.held().cloned())
            .await
            .expect("the journal")
    }

    async fn is_held(&self, world: &World) -> bool {
        self.is_held_under(world.trust().view()).await
    }

    /// Runs one round, and returns whether the member is held after it.
    async fn is_held_under(&self, view: View) -> bool {
        self.view.send_replace(view.clone());
        let mut memory = Memory::default();
        self.worker.round(&mut memory).await.expect("no halt");
        self.worker.snapshot(&view, &mut memory).await.expect("no halt").is_held()
    }

    /// Looks; the counter writes `another` after the journal was asked what is held, and before anything
    /// is written for that.
    async fn looks_while(&self, world: &World, another: Hold) -> bool {
        let (go, waits) = std::sync::mpsc::channel();
        let busy = self.worker.stopper.journal.with(move |_| waits.recv().expect("a word"));
        let (busy, is_held, (), ()) =
            tokio::join!(busy, self.is_held(world), self.write(another), async {
                // Both wait behind what the journal is busy with.
                go.send(()).expect("the journal");
            });
        busy.expect("the journal");
        is_held
    }

    /// Coordinators have the withdrawal that it began by itself; then its executor and gate may begin.
    async fn is_released(&self, world: &mut World) {
        let said = *self.worker.stopper.standstill.borrow();
        assert!(matches!(said, Standstill::Releasing(_)), "{said:?}");
        world.advance(Span::from_secs(5));
        assert!(self.is_held(world).await, "nobody has heard of it");
        self.tells.send_replace(Some(StopDelivery { said, heard: world.now, by: 2 }));
        world.advance(Span::from_secs(5));
        assert!(!self.is_held(world).await);
        assert_eq!((self.journalled().await, self.file().exists()), (None, false));
    }

    /// Coordinators have its withdrawal, by its own clock.
    fn heard(&self, world: &World) {
        let said = Standstill::Releasing(world.now);
        self.tells.send_replace(Some(StopDelivery { said, heard: world.now, by: 2 }));
    }
}

/// Its own clock may be behind by the skew of 2 s, and the cosigners' ahead by as much.
#[tokio::test]
async fn a_released_member_waits_for_a_head_that_is_newer_by_any_two_clocks() {
    let mut world = World::new();
    let scene = scene();
    scene.write(hold(&world, 1, Stage::Releasing(world.now))).await;
    scene.heard(&world);
    world.advance(Span::from_secs(3));
    assert!(scene.is_held(&world).await, "it may have been cosigned before it was heard");
    world.advance(Span::from_secs(2));
    assert!(!scene.is_held(&world).await);
    assert_eq!((scene.journalled().await, scene.file().exists()), (None, false));
}

/// A person asks for another hold while the stopper ends the former one: between its look into the
/// journal and its last write.
#[tokio::test]
async fn ending_a_hold_does_not_erase_a_concurrent_new_one() {
    let mut world = World::new();
    let scene = scene();
    let release = hold(&world, 1, Stage::Releasing(world.now));
    let buried = hold(&world, 1, Stage::Buried);
    let another = hold(&world, 2, Stage::Holding);
    scene.heard(&world);
    world.advance(Span::from_secs(5));
    for former in [release, buried] {
        scene.write(former).await;
        assert!(scene.looks_while(&world, another.clone()).await);
        assert!(scene.is_held(&world).await);
        assert_eq!(scene.journalled().await, Some(another.clone()));
        let file = fs::read_to_string(scene.file()).expect("gate.held");
        let lines = another.text().replace("quorate-hold/v1\n", "");
        assert!(file.ends_with(&lines), "the gates know it");
    }
}

/// The same, while the log buries the member.
#[tokio::test]
async fn a_declaration_of_death_does_not_overwrite_a_concurrent_new_hold() {
    let mut world = World::new();
    let scene = scene();
    let another = hold(&world, 2, Stage::Holding);
    scene.write(hold(&world, 1, Stage::Releasing(world.now))).await;
    world.declare_dead("n2");
    scene.looks_while(&world, another.clone()).await;
    let found = scene.journalled().await.map(|hold| hold.digest());
    assert_eq!(found, Some(another.digest()));
}

/// The seat of a `reseat` is declared dead and re-admitted by one leaf: its agent never sees it dead.
#[tokio::test]
async fn a_reseat_releases_the_hold_that_its_declaration_relied_on() {
    let mut world = World::new();
    let scene = scene();
    let first = hold(&world, 1, Stage::Holding);
    scene.write(first.clone()).await;
    assert!(scene.is_held(&world).await);
    let dead = format!("dead n1 stop:{}", first.digest());
    let mut params = vec!["method reseat", "survivor n2", "member n1", "host h", "directory /d"];
    params.extend([&dead, "dead n3 attest:burnt", "dead n4 attest:burnt"]);
    params.extend(["identity n1 -", "identity n3 -", "identity n4 -"]);
    world.declare_as(&["n1", "n2"], &params);
    assert!(scene.is_held(&world).await, "another declaration might rest on the stop");
    scene.is_released(&mut world).await;
    // Whoever asks after that holds it again.
    let readmission = Some(crate::common::token(1));
    let second = Hold { readmission, ..hold(&world, 2, Stage::Holding) };
    scene.write(second.clone()).await;
    assert!(scene.is_held(&world).await);
    assert_eq!(scene.journalled().await, Some(second));
}

#[tokio::test]
async fn a_restore_from_before_the_declaration_does_not_release_a_hold() {
    let [mut lost, mut restored] = [World::new(), World::new()];
    lost.declare("n2", "n2", &[("n1", Digest::of(b"its disk"))]);
    restored.restore(2);
    let mut agent = lost.trust();
    restored.show(&mut agent).expect("it follows");
    let (scene, buried) = (scene(), hold(&lost, 1, Stage::Buried));
    scene.write(buried.clone()).await;
    scene.is_held_under(agent.view()).await;
    assert_eq!(scene.journalled().await, Some(buried));
}
