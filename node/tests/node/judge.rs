//! Votes: what an observer's own evidence says of one proposal.

use quorate_attest::id::{Digest, KeyName, MemberId};
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_member::probe::Reading::{self, Down, Unreachable, Up};
use quorate_member::probe::detect::{Agreement, Liveness, Settings};
use quorate_node::journal::Accused;
use quorate_node::playbook::Registry;
use quorate_node::voter::vote::{Abstains, Ballot, VoteContext};

use crate::common::name;
use crate::common::world::{CLUSTER, World};

const SETTINGS: Settings = Settings { failures: 3, freshness: Span::from_millis(15_000) };

fn member(id: &str) -> MemberId {
    id.parse().expect("a member")
}

/// The agent beside a member, as the charter lists it.
fn accused(world: &World, id: &str) -> Accused {
    Accused::of(world.charter.statement.agent(&name(id)).expect("an agent"))
}

/// What an agent believes after these readings, three times each.
fn seen(world: &World, readings: &[(&str, Reading)]) -> Liveness {
    let mut liveness = Liveness::new(SETTINGS);
    for (id, reading) in readings {
        for _ in 0..3 {
            liveness.observe(&member(id), *reading, world.now);
        }
    }
    liveness
}

fn judge(
    world: &World,
    by: &str,
    readings: &[(&str, Reading)],
    proposal: &Proposal,
) -> Result<Ballot, Abstains> {
    let (name, cluster): (KeyName, _) = (name(by), CLUSTER.parse().expect("a cluster"));
    let liveness = seen(world, readings);
    let history = &world.history;
    let bench = VoteContext {
        history,
        name: &name,
        cluster: &cluster,
        liveness: &liveness,
        agreement: &Agreement::default(),
        freshness: SETTINGS.freshness,
        shelf: &Registry::default(),
        now: world.now,
    };
    bench.judge(proposal)
}

#[test]
fn a_restart_is_approved_only_if_the_voters_own_probes_fail() {
    let mut world = World::new();
    let proposal = world.proposal(Kind::Restart, "member:n4", &["n4"], &[]);
    let judge = |readings: &[(&str, Reading)]| judge(&world, "n1", readings, &proposal);
    assert_eq!(judge(&[("n4", Down), ("n2", Up)]), Ok(Ballot::Approve));
    assert_eq!(judge(&[("n4", Unreachable), ("n2", Up), ("n3", Up)]), Ok(Ballot::Approve));
    assert!(matches!(judge(&[("n4", Up)]), Err(Abstains::NotSuspected { .. })));
    assert!(matches!(judge(&[]), Err(Abstains::NotSuspected { .. })));
    let cut_off = judge(&[("n4", Unreachable), ("n2", Unreachable), ("n3", Unreachable)]);
    assert_eq!(cut_off, Err(Abstains::CutOff), "partition is not death");
}

#[test]
fn a_false_plan_another_executor_and_an_expired_proposal_get_no_vote() {
    let mut world = World::new();
    let down = [("n4", Down)];
    let mut wrong_plan = world.proposal(Kind::Restart, "member:n4", &["n4"], &[]);
    wrong_plan.plan = Digest::of(b"something else");
    assert!(matches!(judge(&world, "n1", &down, &wrong_plan), Err(Abstains::Plan(_))));
    let elsewhere = world.proposal(Kind::Restart, "member:n4", &["n2"], &[]);
    assert!(matches!(judge(&world, "n1", &down, &elsewhere), Err(Abstains::Executors { .. })));
    let mut late = world.proposal(Kind::Restart, "member:n4", &["n4"], &[]);
    late.expires = world.now;
    assert_eq!(judge(&world, "n1", &down, &late), Err(Abstains::Expired));
    let mut foreign = world.proposal(Kind::Restart, "member:n4", &["n4"], &[]);
    foreign.charter = quorate_attest::id::CharterId(Digest::of(b"another charter"));
    assert!(matches!(judge(&world, "n1", &down, &foreign), Err(Abstains::NotInForce { .. })));
}

#[test]
fn an_agent_abstains_if_it_is_not_an_eligible_observer_or_has_no_probe() {
    let mut world = World::new();
    let ban = world.proposal(Kind::BanPeer, "member:n4", &["n1"], &["ttl-ms 600000"]);
    // The target's own agent may approve, although it is not counted in n.
    for by in ["n1", "n4"] {
        assert_eq!(
            judge(&world, by, &[], &ban),
            Ok(Ballot::ByEvidence(vec![accused(&world, "n4")]))
        );
    }
    assert_eq!(judge(&world, "stranger", &[], &ban), Err(Abstains::NoVoice));
    let halt = world.proposal(Kind::Halt, "member:n4", &["n4"], &[]);
    assert!(matches!(judge(&world, "n1", &[], &halt), Err(Abstains::NoProbe { .. })));
    let quiesce = world.proposal(Kind::Quiesce, "service:a", &["n1"], &[]);
    assert!(matches!(judge(&world, "n1", &[], &quiesce), Ok(Ballot::ByAdapter(..))));
}

#[test]
fn a_ban_of_an_outside_peer_without_evidence_gets_no_vote() {
    let mut world = World::new();
    let mut ban = world.proposal(Kind::BanPeer, "peer:honest", &["n1"], &["ttl-ms 600000"]);
    assert!(matches!(judge(&world, "n1", &[], &ban), Err(Abstains::NoEvidence { .. })));
    ban.evidence = vec![Digest::of(b"anything")];
    assert!(matches!(judge(&world, "n1", &[], &ban), Ok(Ballot::ByAdapter(..))));
}
