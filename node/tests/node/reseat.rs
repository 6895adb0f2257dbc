//! A `reseat` has two executors. The seat waits until the log shows that the survivor was copied and is complete
//! (*single-effect*).

use std::sync::Arc;

use crate::common::decided_action::outcome;
use crate::common::outcomes::effective;
use crate::common::stage::{Behaviour, Stage};
use crate::common::stand_in::StandIn;
use crate::common::token;
use crate::common::world::{CLUSTER, World, note_signer};
use quorate_attest::agent_statement::{Answer, Effect, Report};
use quorate_attest::leaf::Leaf;
use quorate_attest::number::LeafIndex;
use quorate_attest::signed::Signed;
use quorate_node::execute::Settled;
use quorate_node::host::clock::Clock;

/// n2 survives; this agent is beside n1, which is dead and gets the seat.
fn declared() -> (World, LeafIndex) {
    let mut world = World::new();
    let mut params = vec!["method reseat", "survivor n2", "member n1", "host h", "directory /d"];
    params.extend(["dead n1 attest:burnt", "dead n3 attest:burnt", "dead n4 attest:burnt"]);
    params.extend(["identity n1 -", "identity n3 -", "identity n4 -"]);
    let index = world.declare_as(&["n1", "n2"], &params);
    crate::common::test_gate::wait_out(&mut world, index);
    (world, index)
}

/// The survivor's agent answers for its part.
fn answered(world: &mut World, index: LeafIndex, answer: Answer, effect: Effect) {
    let started = (effect != Effect::None).then_some(world.now);
    let report = Report { answer, effect, started, ..effective(world, index, "n2") };
    world.outcome(&note_signer("agent", "n2").signed(report));
    let leaf = world.leaves.last().expect("a leaf");
    assert!(matches!(Leaf::parse(leaf), Ok(Leaf::Outcome(_))));
}

async fn settled(stage: &Stage, world: &World, index: LeafIndex) -> Settled {
    stage.view.send_replace(world.trust().view());
    stage.executor.carry_out(&world.certificate(index)).await.expect("no halt")
}

#[tokio::test]
async fn the_new_seat_starts_only_after_the_survivors_effective_outcome() {
    let (mut world, index) = declared();
    let directory = tempfile::tempdir().expect("a directory");
    let stage =
        Stage::new(directory.path(), &world, Behaviour::Works, Arc::new(StandIn::default()));
    let waits = settled(&stage, &world, index).await;
    assert!(matches!(&waits, Settled::Waits(why) if why.contains("n2")), "{waits:?}");
    assert_eq!(stage.target.count(), 0);
    answered(&mut world, index, Answer::Applied, Effect::Effective);
    let settled = settled(&stage, &world, index).await;
    let Settled::Reported(outcome) = settled else { panic!("it reports: {settled:?}") };
    assert_eq!((outcome.answer, outcome.effect), (Answer::Applied, Effect::Effective));
    assert_eq!(stage.target.count(), 1);
}

#[tokio::test]
async fn the_new_seat_is_declined_unless_the_survivors_outcome_is_effective() {
    for (answer, effect) in [
        (Answer::Applied, Effect::Ineffective),
        (Answer::RefusedPrecondition, Effect::None),
        (Answer::Applied, Effect::Harmful),
    ] {
        let (mut world, index) = declared();
        let directory = tempfile::tempdir().expect("a directory");
        let stage =
            Stage::new(directory.path(), &world, Behaviour::Works, Arc::new(StandIn::default()));
        answered(&mut world, index, answer, effect);
        let settled = settled(&stage, &world, index).await;
        let Settled::Reported(outcome) = settled else { panic!("it reports: {settled:?}") };
        assert_eq!((outcome.answer, outcome.effect), (Answer::RefusedPrecondition, Effect::None));
        assert_eq!(stage.target.count(), 0);
    }
}

/// The slot that orders the rollback knows nothing of what was effective before.
#[tokio::test]
async fn a_harmful_seat_is_rolled_back_regardless_of_the_survivors_outcome() {
    for answered_first in [true, false] {
        let (mut world, index) = declared();
        let directory = tempfile::tempdir().expect("a directory");
        let quorum = Arc::new(StandIn::default());
        let mut stage = Stage::new(directory.path(), &world, Behaviour::Harms, quorum);
        answered(&mut world, index, Answer::Applied, Effect::Effective);
        let harm = settled(&stage, &world, index).await;
        assert_eq!(outcome(harm), (Answer::Applied, Effect::Harmful));
        assert_eq!(stage.target.count(), 1);
        let (cluster, journal) = (CLUSTER.parse().expect("a cluster"), &stage.executor.journal);
        let entry = journal.with(move |journal| journal.entry(&cluster, token(1)).cloned());
        let note = entry.await.expect("the journal").and_then(|entry| entry.report);
        world.outcome(&Signed::parse(&note.expect("a report").note).expect("it is signed"));

        let index = world.reissue(1);
        crate::common::test_gate::wait_out(&mut world, index);
        if answered_first {
            answered(&mut world, index, Answer::Failed, Effect::Ineffective);
        }
        let now = world.now;
        stage.executor.clock = Clock::new(move || now);
        let back = settled(&stage, &world, index).await;
        assert_eq!(outcome(back), (Answer::Applied, Effect::Effective));
        assert_eq!(stage.target.count(), 0, "as before");
    }
}

#[tokio::test]
async fn the_survivors_agent_does_not_wait_for_another_executor() {
    let mut world = World::new();
    let mut params = vec!["method reseat", "survivor n1", "member n2", "host h", "directory /d"];
    params.extend(["dead n2 attest:burnt", "dead n3 attest:burnt", "dead n4 attest:burnt"]);
    params.extend(["identity n2 -", "identity n3 -", "identity n4 -"]);
    let index = world.declare_as(&["n1", "n2"], &params);
    crate::common::test_gate::wait_out(&mut world, index);
    assert_eq!(crate::common::test_gate::decision_at(&world, index).0.token(), token(1));
    let directory = tempfile::tempdir().expect("a directory");
    let stage =
        Stage::new(directory.path(), &world, Behaviour::Works, Arc::new(StandIn::default()));
    let settled = settled(&stage, &world, index).await;
    assert!(matches!(settled, Settled::Reported(_)), "{settled:?}");
    assert_eq!(stage.target.count(), 1);
}
