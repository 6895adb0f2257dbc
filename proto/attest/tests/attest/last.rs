//! *single-effect*: an undo outside the slot can see whether its target was changed since.

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::Version;
use quorate_attest::history::{History, LastOn};
use quorate_attest::leaf::{Decision, Leaf, VoidCause};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;

use crate::fixture::{World, charter};

const DAY: u64 = 24 * 60 * 60;

fn last(history: &History, of: &Proposal) -> Option<LastOn> {
    history.last_on(&of.cluster, &of.target)
}

fn on(decision: &Decision) -> Option<LastOn> {
    Some(LastOn { number: decision.number, proposal: decision.proposal.id() })
}

/// An isolation that takes itself back after a minute.
fn isolate(world: &mut World) -> Proposal {
    let mut proposal = world.proposal(Kind::IsolateMember);
    proposal.param = vec!["ttl-ms 60000".parse().unwrap()];
    proposal
}

/// A log in which that isolation was carried out.
fn after_isolation() -> (World, Proposal, Decision) {
    let mut world = World::new();
    let proposal = isolate(&mut world);
    let isolated = world.decide_on(&proposal);
    world.finish(&isolated);
    (world, proposal, isolated)
}

/// Decides a restart of another member.
fn restart_other(world: &mut World) -> Decision {
    let mut other = world.proposal(Kind::Restart);
    other.target = "member:neo-3".parse().unwrap();
    world.decide_on(&other)
}

#[test]
fn a_later_decision_on_the_target_becomes_its_last_change() {
    let mut world = World::new();
    let restart = world.decide();
    assert_eq!(last(&world.history, &restart.proposal), None, "nothing to take back");
    world.finish(&restart);
    let proposal = isolate(&mut world);
    let isolated = world.decide_on(&proposal);
    assert_eq!(last(&world.history, &proposal), on(&isolated));
    world.finish(&isolated);
    // Another target says nothing of this one.
    let other = restart_other(&mut world);
    world.finish(&other);
    assert_eq!(last(&world.history, &proposal), on(&isolated));
    let later = world.decide();
    assert_eq!(last(&world.history, &proposal), on(&later));
}

#[test]
fn a_reissue_updates_the_number_of_the_last_change() {
    let mut world = World::new();
    let proposal = isolate(&mut world);
    let first = world.decide_on(&proposal);
    world.wait(603);
    let again = world.decide_again(&first);
    assert_eq!(last(&world.history, &proposal), on(&again));
    assert_eq!(last(&world.history, &proposal).unwrap().proposal, proposal.id());
}

#[test]
fn a_refused_decision_leaves_the_last_change_as_it_was() {
    let (mut world, proposal, isolated) = after_isolation();
    let refused = world.decide();
    let mut void = world.void(&refused.proposal, VoidCause::Superseded);
    void.detail = quorate_attest::leaf::Void::refused_detail(refused.number);
    void.approve = Some(refused.votes.clone());
    world.append(&Leaf::Void(void)).unwrap();
    assert_eq!(last(&world.history, &proposal), on(&isolated));
}

#[test]
fn a_last_change_is_forgotten_thirty_days_after_its_undo_was_due() {
    let (mut world, proposal, isolated) = after_isolation();
    // Ten minutes to start, a minute to live, thirty days: then it is forgotten.
    world.wait(30 * DAY + 660);
    let other = restart_other(&mut world);
    assert_eq!(last(&world.history, &proposal), on(&isolated), "through its last moment");
    world.finish(&other);
    world.wait(1);
    restart_other(&mut world);
    assert_eq!(last(&world.history, &proposal), None);
}

/// Another decision on the same target, which ends with this.
fn then(world: &mut World, answer: Answer, effect: Effect) -> Decision {
    let proposal = world.proposal(Kind::UnisolateMember);
    let decision = world.decide_on(&proposal);
    world.report(&decision, "agent/neo-1", answer, effect);
    decision
}

#[test]
fn a_decision_without_an_effect_leaves_the_last_change_as_it_was() {
    let (mut world, proposal, isolated) = after_isolation();
    for answer in [Answer::RefusedPrecondition, Answer::RefusedStaleFence, Answer::Failed] {
        then(&mut world, answer, Effect::None);
        assert_eq!(last(&world.history, &proposal), on(&isolated), "{answer:?}");
    }
    // What was carried out may have changed it, whatever came of it.
    let carried_out = then(&mut world, Answer::Applied, Effect::Ineffective);
    assert_eq!(last(&world.history, &proposal), on(&carried_out));
}

#[test]
fn a_decision_is_the_last_change_if_any_of_its_executors_acted() {
    let (mut world, proposal, _) = after_isolation();
    let mut both = world.proposal(Kind::UnisolateMember);
    both.executor = ["agent/neo-1", "agent/neo-2"].map(crate::fixture::key_name).to_vec();
    let both = world.decide_on(&both);
    for (agent, effect) in [("agent/neo-1", Effect::Effective), ("agent/neo-2", Effect::None)] {
        world.report(&both, agent, Answer::Applied, effect);
    }
    assert_eq!(last(&world.history, &proposal), on(&both));
}

#[test]
fn under_version_5_only_another_restriction_or_its_end_replaces_an_undo() {
    let mut charter = charter();
    charter.set_version(Version::V5);
    let mut world = World::with(charter);
    let proposal = isolate(&mut world);
    let isolated = world.decide_on(&proposal);
    world.finish(&isolated);
    let restart = world.decide();
    world.finish(&restart);
    assert_eq!(last(&world.history, &proposal), on(&isolated));
    let failover = world.proposal(Kind::Failover);
    let failover = world.decide_on(&failover);
    assert_eq!(last(&world.history, &proposal), on(&failover));
}
