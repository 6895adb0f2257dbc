//! The short ways of a vote say what the long ones say.

mod common;
mod large;

use common::{CheckLevel, Draft, World, at, key_name, signer};
use proptest::prelude::*;
use quorate_attest::id::Digest;
use quorate_attest::quorum::{Electorate, Silenced};
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::{Body, Command, Request};

/// `a` is the target's own observer, and `x` of another cluster.
const KEYS: [&str; 8] = ["a", "b", "c", "d", "x", "ana", "ben", "chen"];

/// Who signs, whether they approve, and whether under the proposal's own expiry.
fn note() -> impl Strategy<Value = (Vec<&'static str>, bool, bool)> {
    let keys = prop::collection::vec(prop::sample::select(&KEYS[..]), 0..4);
    (keys, prop::bool::weighted(0.7), prop::bool::weighted(0.9))
}

proptest! {
    #[test]
    fn a_new_vote_needs_a_log_entry_and_its_tally_matches_the_verifiers(
        kind in prop::sample::select(&["restart", "remove-member", "halt"][..]),
        notes in prop::collection::vec(note(), 1..20),
    ) {
        let mut world = World::founded(CheckLevel::Quickly, &["member c b rack", "member c d rack"]);
        let proposal = world.draft(&Draft::new(kind, "member:a", "ana"), 1);
        let id = proposal.id();
        world.apply(Body::Open(proposal.clone())).outcome.unwrap();
        let all = Electorate::of_proposal(world.charter(), &proposal, Silenced::NOBODY).unwrap();
        let first = signer("ana").signed(Vote::on(&proposal, VoteChoice::Approve));
        prop_assert!(world.machine.is_new_vote(&Body::Vote(first)));
        for (keys, approves, is_its_text) in notes {
            let verdict = if approves { VoteChoice::Approve } else { VoteChoice::Reject };
            let expires = if is_its_text { proposal.expires } else { at(1) };
            let statement = Vote { expires, ..Vote::on(&proposal, verdict) };
            let lines = keys.iter().map(|key| signer(key).sign(&statement)).collect();
            let body = Body::Vote(Signed { statement, lines });
            let considered = world.machine.consider(world.machine.state().time(), &body);
            prop_assert!(!world.machine.is_new_vote(&body) || considered.is_worth_an_entry());
            // As the leader does.
            if considered.is_worth_an_entry() {
                world.apply(body);
            }
            let state = world.machine.state();
            let Some(open) = state.open().get(&id) else { continue };
            let (yes, no) = (open.voters(VoteChoice::Approve), open.voters(VoteChoice::Reject));
            let both = state.ledger().unwrap().history().equivocators(&id);
            let standing = world.machine.standing(state.time(), &id).unwrap();
            prop_assert_eq!(standing.tally, all.tally(&yes, &no, &both));
            let names = all.operators.iter().chain(all.observers.values().flatten());
            let silent = names.filter(|it| [&yes, &no, &both].iter().all(|by| !by.contains(*it)));
            prop_assert!(silent.eq(standing.may_vote.iter()));
        }
    }
}

#[test]
fn a_vote_entry_has_one_canonical_encoding() {
    let world = World::founded(CheckLevel::Quickly, &[]);
    let vote = Vote::on(&world.draft(&Draft::new("drill", "lab", "ana"), 1), VoteChoice::Approve);
    let lines = vec![signer("a").sign(&vote), signer("b").sign(&vote)];
    let request = Request { id: [1; 16], caller: key_name("agent", "a"), digest: Digest::of(b"") };
    let command = Command::internal(at(0), Body::Vote(Signed::new(vote, lines)));
    let good = Command { request: Some(request), ..command }.encode();
    assert!(Command::decode(&good).is_ok());
    for place in 0..good.len() {
        let mut bytes = good.clone();
        for byte in 0..=u8::MAX {
            bytes[place] = byte;
            if let Ok(read) = Command::decode(&bytes) {
                assert_eq!(read.encode(), bytes, "{byte} at {place}");
            }
        }
    }
}
