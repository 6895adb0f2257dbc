//! Proposals and votes at the size limits of each version of the rules.

use quorate_attest::leaf::{Leaf, VoidCause};
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signatures;
use quorate_attest::text::Statement;
use quorate_attest::vote::VoteChoice;
use quorate_core::{Body, Rejection};

use crate::common::{CheckLevel, Draft, World, signer};

/// The cluster `c` has four more, and the charter stays within one leaf.
const ADDED: usize = 110;

fn added() -> Vec<String> {
    (0..ADDED).map(|n| format!("m{n:062}")).collect()
}

fn world(rules: &[&str]) -> World {
    let lines = added().into_iter().flat_map(|id| {
        [format!("member c {id} -"), format!("agent c {id} observer {}", signer(&id).vkey())]
    });
    let lines: Vec<String> = lines.collect();
    let lines = lines.iter().map(String::as_str).chain(rules.iter().copied());
    World::founded(CheckLevel::Quickly, &lines.collect::<Vec<_>>())
}

/// Returns a ban by all added agents, with so many parameters of 400 bytes.
fn ban(world: &mut World, padding: usize) -> Proposal {
    let mut draft = Draft::new("ban-peer", "peer:x", "ana");
    draft.executors = added();
    draft.params = (0..padding).map(|n| format!("note {n:0200} {n:0200}")).collect();
    draft.params.push("ttl-ms 600000".to_owned());
    let proposal = world.draft(&draft, 1);
    world.proposals.insert("ban".to_owned(), proposal.clone());
    proposal
}

/// Opens a ban whose leaf cannot hold all votes, and lets every added agent vote in one note.
fn voted(verdict: VoteChoice) -> World {
    let mut world = world(&[]);
    let proposal = ban(&mut world, 90);
    world.apply(Body::Open(proposal)).outcome.expect("it opens");
    let voters = added();
    let voters: Vec<&str> = voters.iter().map(String::as_str).collect();
    world.apply(world.vote("ban", verdict, &voters)).outcome.expect("the votes count");
    if verdict == VoteChoice::Reject {
        world.apply(world.vote("ban", verdict, &["ana", "ben"])).outcome.expect("it is lost");
    }
    world
}

fn last_leaf(world: &World) -> Leaf {
    let bytes = world.leaves.last().expect("a leaf");
    assert!(bytes.len() <= 65_535, "{}", bytes.len());
    Leaf::parse(bytes).expect("a leaf")
}

#[test]
fn a_large_decision_keeps_the_approvals_that_it_needs() {
    let mut world = voted(VoteChoice::Approve);
    for agent in added() {
        world.apply(world.observe("c", &agent, 1, 0, &["a:up"])).outcome.expect("it is heard");
    }
    let Leaf::Decision(decision) = last_leaf(&world) else { panic!("it is not decided") };
    assert_eq!(decision.votes.lines.len(), (ADDED + 4) * 2 / 3 + 1);
    assert_eq!(decision.proposal.executor.len(), ADDED);
}

#[test]
fn a_large_proposal_can_be_vetoed_or_rejected_after_everybody_voted() {
    let mut approved = voted(VoteChoice::Approve);
    approved.apply(approved.veto("ban", "ben")).outcome.expect("it is vetoed");
    let ends = [(approved, VoidCause::Vetoed), (voted(VoteChoice::Reject), VoidCause::Rejected)];
    for (world, cause) in ends {
        let Leaf::Void(void) = last_leaf(&world) else { panic!("it did not end") };
        assert_eq!(void.cause, cause);
    }
}

#[test]
fn a_proposal_that_cannot_fit_with_its_votes_is_not_opened() {
    let mut world = world(&["class c cluster 99/100 2 0 0 600000"]);
    let proposal = ban(&mut world, 90);
    let refused = world.apply(Body::Open(proposal)).outcome.expect_err("it is too large");
    assert!(refused.to_string().contains("more than 65535"), "{refused}");
}

#[test]
fn a_log_of_version_1_keeps_its_limits() {
    let mut world = world(&["rule * version remove"]);
    let large = ban(&mut world, 0);
    let refused = world.apply(Body::Open(large)).outcome;
    assert!(matches!(refused, Err(Rejection::Malformed { .. })), "{refused:?}");

    // A released program could not read this leaf, so the log of version 1 does not take it.
    let leaf = last_leaf(&voted(VoteChoice::Reject));
    let history = world.machine.state().ledger().expect("founded").history();
    let refused = history.judge(&leaf, Signatures::Trust).expect_err("it is too large").to_string();
    assert!(refused.contains("more than"), "{refused}");
}

#[test]
fn long_lists_have_one_canonical_compact_encoding() {
    let world = World::founded(CheckLevel::Quickly, &[]);
    let mut draft = Draft::new("declare-dead", "cluster:c", "ana");
    let text_of = |draft: &mut Draft, count: usize| {
        draft.executors = (0..count).map(|n| format!("m{n}")).collect();
        let lines = |n| [format!("dead m{n} attest:off"), format!("identity m{n} -")];
        draft.params = (0..count.div_ceil(2)).flat_map(lines).collect();
        let proposal = world.draft(draft, 1);
        assert_eq!((proposal.executor.len(), proposal.param.len()), (count, draft.params.len()));
        assert!(proposal.executor.iter().all(|name| name.as_str().contains("/agent/")));
        proposal.text()
    };
    let (plain, short) = (text_of(&mut draft, 64), text_of(&mut draft, 65));
    let (full, merged) =
        ("executor quorate.example/test/agent/m9\n", "param dead m9 attest:off -\n");
    assert!(plain.contains(full) && plain.contains("param identity m9 -\n"), "{plain}");
    assert!(short.contains("executor m9\n") && short.contains(merged), "{short}");
    let split = "param dead m9 attest:off\nparam identity m9 -\n";
    let merged_early =
        plain.replace("param identity m9 -\n", "").replace("param dead m9 attest:off\n", merged);
    for other in [short.replace("executor m9\n", full), short.replace(merged, split), merged_early]
    {
        assert!(Proposal::parse(&other).is_err(), "{other}");
    }
}

#[test]
fn the_position_of_a_removed_agent_is_dropped_when_the_next_one_is_recorded() {
    let mut world = world(&[]);
    let (agents, has) = (added(), |world: &World, id: &str| {
        world.machine.state().position(signer(id).vkey().name()).is_some()
    });
    for agent in &agents {
        world.apply(world.position(agent, 1, 0)).outcome.expect("it is recorded");
    }
    let removal = [format!("agent c {} remove", agents[0])];
    world.apply(world.amendment(&removal, &["ana", "ben"])).outcome.expect("it is removed");
    assert!(has(&world, &agents[0]));
    world.apply(world.position("a", 1, 0)).outcome.expect("it is recorded");
    assert!(!has(&world, &agents[0]));
    assert!(has(&world, "a") && agents[1..].iter().all(|agent| has(&world, agent)));
}
