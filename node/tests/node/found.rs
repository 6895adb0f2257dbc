//! *authority*, *budget*: what adapters find is opened by automation only as the pinned playbook says, at
//! one member after the other, and voted on only by who measures the same.

use quorate_attest::id::{ClusterId, Word};
use quorate_attest::ladder::Rung;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Finding;
use quorate_member::probe::detect::{Agreement, Liveness, Settings};
use quorate_node::playbook::{Due, Playbook, Registry};
use quorate_node::voter::vote::{Abstains, Ballot, VoteContext};

use crate::common::name;
use crate::common::world::{CLUSTER, World};

fn cluster() -> ClusterId {
    CLUSTER.parse().expect("a cluster")
}

/// The shipped one, for the test's cluster.
fn playbook() -> Playbook {
    let shipped = include_str!("../../../deploy/playbooks/s41-consensus-stalled.toml");
    Playbook::parse(&shipped.replace("\"neo\"", "\"any\"")).expect("it ships")
}

fn stall(member: &str, signal: &str, params: &[&str]) -> Finding {
    Finding {
        signal: signal.to_owned(),
        target: format!("member:{member}").parse().expect("a target"),
        params: params.iter().map(|param| param.parse().expect("a parameter")).collect(),
        evidence: Vec::new(),
        takes_part: false,
    }
}

/// What n1's agent opens for its own validator.
fn asked(world: &mut World, rung: &Rung, member: &str, executor: &str, more: &[&str]) -> Proposal {
    let lines: Vec<String> = playbook().place_of(rung).iter().map(ToString::to_string).collect();
    let lines = lines.iter().map(String::as_str).chain(more.iter().copied());
    let lines: Vec<&str> = lines.collect();
    let target = format!("member:{member}");
    let mut proposal = world.proposal(Kind::ForceViewChange, &target, &[executor], &lines);
    proposal.proposer = name(member);
    proposal.incident = format!("s41-{member}-1").parse().expect("a label");
    proposal
}

fn vote(world: &World, shelf: &Registry, proposal: &Proposal) -> Result<Ballot, Abstains> {
    let settings = Settings { failures: 3, freshness: Span::from_secs(15) };
    let bench = VoteContext {
        history: &world.history,
        name: &name("n3"),
        cluster: &cluster(),
        liveness: &Liveness::new(settings),
        agreement: &Agreement::default(),
        freshness: Span::from_secs(15),
        shelf,
        now: world.now,
    };
    bench.judge(proposal)
}

fn due(world: &World, member: &str) -> Rung {
    let target: Word = format!("member:{member}").parse().expect("a target");
    match playbook().due(&world.history, (&cluster(), &target), world.now).1 {
        Due::Attempt { rung, .. } => rung,
        due @ (Due::Wait { .. } | Due::Running | Due::People) => {
            panic!("the first is due, not {due:?}")
        }
    }
}

#[test]
fn a_finding_selects_the_pinned_playbook_with_its_kind_and_parameters() {
    let world = World::following(&[&playbook()]);
    let shelf = Registry::new(vec![playbook()]);
    let charter = world.history.charter();
    assert_eq!(Vec::from_iter(shelf.sought(charter, &cluster())), [Kind::ForceViewChange]);
    let answers = |kind, finding: &Finding| {
        shelf.for_finding(charter, &cluster(), (kind, finding), world.now).is_some()
    };
    let good = stall("n1", "consensus-stalled", &["height 7"]);
    assert!(answers(Kind::ForceViewChange, &good));
    assert!(!answers(Kind::Restart, &good), "another remedy");
    for wrong in [
        stall("n1", "something-else", &["height 7"]),
        stall("n1", "consensus-stalled", &[]),
        stall("n1", "consensus-stalled", &["height 7", "view 2"]),
        Finding { target: "peer:x".parse().expect("a target"), ..good.clone() },
    ] {
        assert!(!answers(Kind::ForceViewChange, &wrong), "{wrong:?}");
    }
    let unpinned = World::new();
    assert!(shelf.sought(unpinned.history.charter(), &cluster()).is_empty());
}

#[test]
fn a_voter_measures_a_finding_and_approves_only_the_playbooks_parameters() {
    let mut world = World::following(&[&playbook()]);
    let shelf = Registry::new(vec![playbook()]);
    let rung = due(&world, "n1");
    let good = asked(&mut world, &rung, "n1", "n1", &["height 7"]);
    assert!(matches!(vote(&world, &shelf, &good), Ok(Ballot::ByAdapter(..))));
    let higher = Rung { attempts: 9, ..rung.clone() };
    let wrong = [
        ("nothing it asks for", asked(&mut world, &rung, "n1", "n1", &[])),
        ("more than that", asked(&mut world, &rung, "n1", "n1", &["height 7", "view 2"])),
        ("another rung", asked(&mut world, &higher, "n1", "n1", &["height 7"])),
        ("another's hand", asked(&mut world, &rung, "n1", "n2", &["height 7"])),
    ];
    for (why, proposal) in wrong {
        let answer = vote(&world, &shelf, &proposal);
        assert!(answer.is_err(), "{why}: {answer:?}");
    }
    let answer = vote(&world, &Registry::default(), &good);
    assert!(matches!(answer, Err(Abstains::NotDue { .. })), "no such file here: {answer:?}");
}

#[test]
fn a_remediation_under_way_at_one_member_blocks_one_at_another() {
    let mut world = World::following(&[&playbook()]);
    let shelf = Registry::new(vec![playbook()]);
    let rung = due(&world, "n1");
    let first = asked(&mut world, &rung, "n1", "n1", &["height 7"]);
    world.decide(&first, None);
    let rung = due(&world, "n2");
    let second = asked(&mut world, &rung, "n2", "n2", &["height 7"]);
    let answer = vote(&world, &shelf, &second);
    assert!(matches!(answer, Err(Abstains::NotDue { .. })), "{answer:?}");
}
