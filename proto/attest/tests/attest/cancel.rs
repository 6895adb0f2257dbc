//! R17 to R19: cancellations, and the tombstones after an action that never started.

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::Version;
use quorate_attest::history::{ClusterStatus, LeafRefused};
use quorate_attest::id::Digest;
use quorate_attest::leaf::{CancelCause, Decision, Leaf, Void, VoidCause};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use crate::amend::{incarnation, reborn};
use crate::fixture::{OPERATORS, World, charter, key_name, signed};

fn world() -> World {
    let mut charter = charter();
    charter.set_version(Version::V2);
    World::with(charter)
}

fn void(world: &World, decision: &Decision, detail: quorate_attest::id::Sentence) -> Leaf {
    Leaf::Void(Void { detail, ..world.void(&decision.proposal, VoidCause::Superseded) })
}

fn cancel(world: &World, decision: &Decision) -> Leaf {
    void(world, decision, Void::cancelled_detail(decision.number, CancelCause::ExecutorSilent))
}

fn standing(world: &World) -> ClusterStatus {
    world.history.clusters().next().unwrap().1.standing.clone()
}

/// Has every operator decide an irreversible action, carried out by the agent of `member`.
fn decide(world: &mut World, kind: Kind, member: &str, params: &[String]) -> Decision {
    let mut proposal = world.proposal(kind);
    let target =
        if kind == Kind::Readmit { format!("member:{member}") } else { "cluster:neo".to_owned() };
    proposal.target = target.parse().unwrap();
    proposal.executor = vec![key_name(&format!("agent/{member}"))];
    proposal.param = params.iter().map(|param| param.parse().unwrap()).collect();
    proposal.param.sort();
    proposal.expires = proposal.expires.saturating_add(Span::from_secs(3_600));
    let mut decision = world.decision(&proposal, &OPERATORS);
    decision.not_before = world.history.earliest_start(&proposal, world.now);
    decision.expires = decision.not_before.saturating_add(Span::from_secs(300));
    world.append(&Leaf::Decision(decision.clone())).unwrap();
    decision
}

/// Declares every other member dead, each with its name's digest as the identity of its disk.
fn declare(world: &mut World, survivor: &str) -> Decision {
    let mut params = vec![format!("survivor {survivor}")];
    for member in ["neo-1", "neo-2", "neo-3", "neo-4"].into_iter().filter(|it| *it != survivor) {
        params.push(format!("dead {member} attest:power-off"));
        params.push(format!("identity {member} {}", Digest::of(member.as_bytes())));
    }
    decide(world, Kind::DeclareDead, survivor, &params)
}

fn rejoin(world: &mut World, member: &str) -> Decision {
    let params = ["method join", "host new", "directory /data", &format!("member {member}")];
    decide(world, Kind::Readmit, member, &params.map(str::to_owned))
}

#[test]
fn only_the_decision_in_the_slot_is_cancelled_and_only_once() {
    let mut world = world();
    let first = world.decide();
    assert_eq!(world.append(&cancel(&world, &first)).unwrap().freed, Some(first.number));
    let refused = world.refuse(&void(&world, &first, Void::refused_detail(first.number)));
    assert!(matches!(refused, LeafRefused::NotRefusable { .. }), "{refused}");
    world.decide();
    let refused = world.refuse(&cancel(&world, &first));
    assert!(matches!(refused, LeafRefused::NotCancellable { .. }), "{refused}");
}

#[test]
fn version_1_accepts_no_cancellation() {
    let mut world = World::new();
    let decision = world.decide();
    let refused = world.refuse(&cancel(&world, &decision));
    assert!(matches!(refused, LeafRefused::AlreadyEnded { .. }), "{refused}");
}

#[test]
fn a_decision_of_an_earlier_incarnation_is_not_cancelled() {
    let mut world = world();
    let decision = world.decide();
    let charter = reborn(&world);
    world.append(&Leaf::Incarnation(signed(incarnation(&world, &charter), &OPERATORS))).unwrap();
    world.append(&Leaf::Charter(signed(charter, &OPERATORS))).unwrap();
    let refused = world.refuse(&cancel(&world, &decision));
    assert!(matches!(refused, LeafRefused::NotCancellable { .. }), "{refused}");
}

#[test]
fn the_next_survivors_disk_tombstone_is_lifted_and_its_earlier_readmission_kept() {
    let mut world = world();
    let replacement = rejoin(&mut world, "neo-2");
    world.report(&replacement, "agent/neo-2", Answer::Applied, Effect::Effective);
    let readmitted = standing(&world).readmitted;
    let first = declare(&mut world, "neo-1");
    world.append(&cancel(&world, &first)).unwrap();
    let cancelled = standing(&world);
    assert_eq!((cancelled.dead_members.len(), cancelled.dead_identities.len()), (3, 3));

    // A declaration that cosigners refuse revives nobody, and the next one still can.
    let refused = declare(&mut world, "neo-3");
    world.append(&void(&world, &refused, Void::refused_detail(refused.number))).unwrap();
    assert_eq!(standing(&world), cancelled);

    declare(&mut world, "neo-2");
    let history = world.history.cluster(&first.cluster).unwrap();
    for (member, is_dead) in [("neo-1", true), ("neo-2", false), ("neo-3", true)] {
        let disk = Digest::of(member.as_bytes());
        assert_eq!(history.is_dead(&member.parse().unwrap(), Some(&disk)), is_dead, "{member}");
    }
    assert_eq!(history.standing.readmitted, readmitted);
}

#[test]
fn a_cancelled_readmission_leaves_everything_as_it_was() {
    let mut world = world();
    let declaration = declare(&mut world, "neo-1");
    world.finish(&declaration);
    let before = standing(&world);
    let readmission = rejoin(&mut world, "neo-2");
    let pending = world.history.pending_readmission(&readmission.cluster);
    assert_eq!(pending.map(|member| member.as_str()), Some("neo-2"));
    world.append(&cancel(&world, &readmission)).unwrap();
    assert_eq!(world.history.pending_readmission(&readmission.cluster), None);
    assert_eq!(standing(&world), before);
}

#[test]
fn a_declaration_that_never_started_leaves_the_loss_to_the_rejoin() {
    let mut world = world();
    let declared = declare(&mut world, "neo-1");
    let while_declared = world.history.clone();
    world.append(&cancel(&world, &declared)).unwrap();
    let before_vote = world.history.clone();
    let (proposal, member) = (rejoin(&mut world, "neo-2").proposal, "neo-2".parse().unwrap());
    assert!(!while_declared.rejoin_gives_up(&proposal, &member));
    assert!(before_vote.rejoin_gives_up(&proposal, &member));
    assert!(world.history.rejoin_gives_up(&proposal, &member), "the executor asks again");
    assert!(!world.history.rejoin_gives_up(&proposal, &"neo-3".parse().unwrap()));
}
