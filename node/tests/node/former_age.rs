//! The survivor's wait after an amendment has shortened max-age from 10 minutes to 1.

use quorate_attest::certificate::OutsideWindow;
use quorate_attest::charter::Charter;
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::signed::Signed;
use quorate_node::gate::{AloneRefused, judge_alone};
use quorate_node::log::trust::{Anchor, Trust};

use crate::common::test_gate::who;
use crate::common::world::{World, note_signer};

fn amended() -> World {
    let mut world = World::new();
    let former = world.history.charter();
    let next = Charter {
        epoch: former.epoch.next().expect("an epoch"),
        previous: Some(former.id()),
        max_age: Span::from_secs(60),
        ..former.clone()
    };
    let lines = ["ana", "ben"].map(|id| note_signer("operator", id).sign(&next)).to_vec();
    world.append(&Leaf::Charter(Signed::new(next, lines)));
    world
}

/// Returns the agent's trust after a restart and the rest of the log.
fn restarted(world: &World, before: &Trust) -> Trust {
    let pinned = before.pinned().expect("a head");
    let mut trust = Trust::resume(Anchor::of(&world.charter), &pinned).expect("its own state");
    let known = usize::try_from(trust.size().get()).expect("a few");
    for (index, leaf) in (0..).zip(&world.leaves).skip(known) {
        trust.leaf(1, index, leaf, world.now).expect("a leaf");
    }
    trust.head(1, &world.head(2, world.now), world.now).expect("a head");
    trust
}

/// Declares `after` the amendment's certification. Returns how long after that certification the
/// survivor may start, by an agent that saw it then and was restarted twice, or by a new one.
fn start_after(after: u64, saw_it: bool) -> u64 {
    let mut world = amended();
    let certified = world.now;
    let trust = world.trust();
    world.advance(Span::from_secs(after));
    let index = world.declare_dead("n1");
    let trust = if saw_it { restarted(&world, &trust) } else { world.trust() };
    let certificate = world.certificate(index);
    world.advance(Span::from_secs(61));
    let view = restarted(&world, &trust).view();
    match judge_alone(&who("n1"), &view, &certificate, None, world.now) {
        Err(AloneRefused::Window(OutsideWindow::NotYet { from })) => {
            from.since(certified).get() / 1_000
        }
        other => panic!("it must wait: {other:?}"),
    }
}

#[test]
fn a_former_max_age_counts_from_the_amendments_certification() {
    assert_eq!(start_after(100, true), 604);
    assert_eq!(start_after(1_000, true), 1_064);
}

#[test]
fn an_agent_that_did_not_see_the_amendment_certified_counts_from_its_first_head() {
    assert_eq!(start_after(1_000, false), 1_604);
}
