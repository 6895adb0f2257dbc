//! The guard: no validator signs two texts for one question, whatever happens to its process.

use std::fs;
use std::io::Write as _;
use std::thread;

use crate::common::{proposal, signer, time};
use quorate_attest::id::{CharterId, Digest};
use quorate_attest::incarnation::Release;
use quorate_attest::merkle::leaf_hash;
use quorate_attest::number::{Epoch, TreeSize};
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_node::voter::vote::{Guard, GuardError};

fn vote(tag: &str, verdict: VoteChoice) -> Vote {
    Vote {
        origin: "quorate.example/testnet/1-0f0e0d0c0b0a09080706050403020100"
            .parse()
            .expect("origin"),
        epoch: Epoch::MIN,
        proposal: proposal(tag),
        verdict,
        expires: time(0),
    }
}

#[test]
fn the_guard_signs_the_same_text_again_and_refuses_a_conflicting_one() {
    let directory = tempfile::tempdir().expect("directory");
    let key = directory.path().join("vote.pem");
    let first = Guard::beside(&key).sign_vote(&signer("n1"), vote("a", VoteChoice::Approve));
    let again = Guard::beside(&key).sign_vote(&signer("n1"), vote("a", VoteChoice::Approve));
    assert_eq!(first.expect("first").to_bytes(), again.expect("again").to_bytes());
    let other = Guard::beside(&key).sign_vote(&signer("n1"), vote("a", VoteChoice::Reject));
    let Err(GuardError::SignedOtherwise { before, .. }) = other else {
        panic!("two verdicts were signed");
    };
    assert!(before.contains("verdict approve"), "{before}");
    Guard::beside(&key)
        .sign_vote(&signer("n1"), vote("b", VoteChoice::Reject))
        .expect("another question");
}

#[test]
fn the_guard_signs_only_one_successor_of_an_origin() {
    let directory = tempfile::tempdir().expect("directory");
    let guard = Guard::beside(&directory.path().join("key.pem"));
    let successor = |reason: &str| IncarnationStatement {
        origin: "quorate.example/testnet/2-1f0e0d0c0b0a09080706050403020100".parse().expect("new"),
        epoch: Epoch::MIN.next().expect("an epoch"),
        old_origin: vote("a", VoteChoice::Approve).origin,
        size: TreeSize::new(7).expect("a size"),
        root: leaf_hash(b"root"),
        charter: CharterId(Digest::of(b"charter")),
        reason: reason.parse().expect("a sentence"),
    };
    guard
        .sign_incarnation(&signer("ana"), successor("rack 7 burnt"), &Release::default())
        .expect("first");
    guard
        .sign_incarnation(&signer("ana"), successor("rack 7 burnt"), &Release::default())
        .expect("again");
    let other =
        guard.sign_incarnation(&signer("ana"), successor("another story"), &Release::default());
    assert!(matches!(other, Err(GuardError::SignedOtherwise { .. })), "{other:?}");
}

#[test]
fn the_same_vote_with_another_expiry_is_refused() {
    let directory = tempfile::tempdir().expect("directory");
    let guard = Guard::beside(&directory.path().join("vote.pem"));
    guard.sign_vote(&signer("n1"), vote("a", VoteChoice::Approve)).expect("first");
    let other = Vote { expires: time(1), ..vote("a", VoteChoice::Approve) };
    let refused = guard.sign_vote(&signer("n1"), other);
    assert!(matches!(refused, Err(GuardError::SignedOtherwise { .. })), "{refused:?}");
}

#[test]
fn a_torn_last_line_is_dropped_and_signing_continues() {
    let directory = tempfile::tempdir().expect("directory");
    let key = directory.path().join("vote.pem");
    let guard = Guard::beside(&key);
    guard.sign_vote(&signer("n1"), vote("a", VoteChoice::Approve)).expect("first");
    let path = directory.path().join("vote.pem.guard");
    let mut file = fs::OpenOptions::new().append(true).open(&path).expect("open");
    file.write_all(b"vote quorate.example/tes").expect("a torn line");
    guard.sign_vote(&signer("n1"), vote("b", VoteChoice::Approve)).expect("after the torn end");
    let other = guard.sign_vote(&signer("n1"), vote("a", VoteChoice::Reject));
    assert!(matches!(other, Err(GuardError::SignedOtherwise { .. })), "{other:?}");
    let other = guard.sign_vote(&signer("n1"), vote("b", VoteChoice::Reject));
    assert!(matches!(other, Err(GuardError::SignedOtherwise { .. })), "{other:?}");
}

#[test]
fn a_damaged_line_stops_every_signature() {
    let directory = tempfile::tempdir().expect("directory");
    let guard = Guard::beside(&directory.path().join("vote.pem"));
    guard.sign_vote(&signer("n1"), vote("a", VoteChoice::Approve)).expect("first");
    let path = directory.path().join("vote.pem.guard");
    let whole = fs::read(&path).expect("read");
    // Every byte but the line end, whose loss makes the line a torn one.
    for at in 0..whole.len() - 1 {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        fs::write(&path, &flipped).expect("write");
        let refused = guard.sign_vote(&signer("n1"), vote("b", VoteChoice::Approve));
        let refused = refused.expect_err("a damaged guard signs nothing");
        assert!(
            matches!(refused, GuardError::Damaged { .. } | GuardError::Disk { .. }),
            "byte {at}: {refused}"
        );
    }
}

#[test]
fn only_one_of_two_concurrent_conflicting_votes_is_signed() {
    let directory = tempfile::tempdir().expect("directory");
    let key = directory.path().join("vote.pem");
    for round in 0..20 {
        let tag = format!("round {round}");
        let signed: Vec<bool> = thread::scope(|scope| {
            let sign = |verdict| {
                let (guard, tag) = (Guard::beside(&key), &tag);
                scope.spawn(move || guard.sign_vote(&signer("n1"), vote(tag, verdict)).is_ok())
            };
            let both = [sign(VoteChoice::Approve), sign(VoteChoice::Reject)];
            both.into_iter().map(|one| one.join().expect("no panic")).collect()
        });
        assert_eq!(signed.iter().filter(|signed| **signed).count(), 1, "{tag}");
    }
}

/// Returns a directory, a key's path in it, and that key's guard with a file in `data`.
fn moved() -> (tempfile::TempDir, std::path::PathBuf, Guard) {
    let directory = tempfile::tempdir().expect("directory");
    let (key, data) = (directory.path().join("vote.pem"), directory.path().join("data"));
    fs::create_dir(&data).expect("made");
    let guard = Guard::beside(&key).in_directory(&data, signer("n1").vkey());
    (directory, key, guard)
}

#[track_caller]
fn assert_bound(guard: &Guard, tag: &str) {
    let other = guard.sign_vote(&signer("n1"), vote(tag, VoteChoice::Reject));
    assert!(matches!(other, Err(GuardError::SignedOtherwise { .. })), "{tag}: {other:?}");
}

#[test]
fn a_copy_into_the_data_directory_that_is_interrupted_anywhere_loses_nothing() {
    let (directory, key, guard) = moved();
    guard.check().expect("both files are created");
    let own = fs::read_dir(directory.path().join("data")).expect("data").flatten().next();
    let own = own.expect("a guard").path();
    let fresh = fs::read(&own).expect("read");
    for tag in ["a", "b"] {
        Guard::beside(&key)
            .sign_vote(&signer("n1"), vote(tag, VoteChoice::Approve))
            .expect("signed");
    }
    guard.check().expect("copied");
    let (old, copied) = (key.with_extension("pem.guard"), fs::read(&own).expect("read"));
    let line = (copied.len() - fresh.len()) / 2;
    for written in [0, 1, line - 1, line, line + 200, 2 * line] {
        // The length line is rewritten last.
        fs::write(&own, [&fresh, &copied[fresh.len()..][..written]].concat()).expect("written");
        guard.check().expect("the copy is completed");
        fs::remove_file(&old).expect("removed");
        assert_bound(&guard, "a");
        assert_bound(&guard, "b");
        guard.check().expect("the file beside the key is filled again");
    }
}

#[test]
fn a_program_that_knows_only_the_file_beside_the_key_shares_the_guard() {
    let (_directory, key, guard) = moved();
    guard.sign_vote(&signer("n1"), vote("a", VoteChoice::Approve)).expect("signed");
    assert_bound(&Guard::beside(&key), "a");
    Guard::beside(&key).sign_vote(&signer("n1"), vote("b", VoteChoice::Approve)).expect("signed");
    assert_bound(&guard, "b");
}

#[test]
fn a_link_to_the_key_does_not_evade_its_guard() {
    let (directory, key, _) = moved();
    let link = directory.path().join("data/link.pem");
    fs::write(&key, "").and_then(|()| std::os::unix::fs::symlink(&key, &link)).expect("linked");
    Guard::beside(&key).sign_vote(&signer("n1"), vote("a", VoteChoice::Approve)).expect("signed");
    assert_bound(&Guard::beside(&link), "a");
    Guard::beside(&link).sign_vote(&signer("n1"), vote("b", VoteChoice::Approve)).expect("signed");
    assert_bound(&Guard::beside(&key), "b");
}

#[test]
fn a_truncated_guard_never_signs_the_other_verdict() {
    let (_directory, key, _) = moved();
    let (guard, path) = (Guard::beside(&key), key.with_extension("pem.guard"));
    guard.sign_vote(&signer("n1"), vote("a", VoteChoice::Approve)).expect("signed");
    let whole = fs::read_to_string(&path).expect("read");
    let refusal = |content: &str| {
        fs::write(&path, content).expect("written");
        let other = guard.sign_vote(&signer("n1"), vote("a", VoteChoice::Reject));
        other.expect_err("it is refused").to_string()
    };
    for length in 0..whole.len() {
        assert!(refusal(&whole[..length]).contains("`mv -- "), "at {length}");
    }
    // An older file has no length line: only the vote whose line is cut is known to be in doubt.
    let older = whole.split_once('\n').expect("two lines").1;
    for length in [older.len() / 2, older.len() - 1] {
        assert!(refusal(&older[..length]).contains("is truncated"), "at {length}");
        assert_eq!(guard.check().expect("usable").len(), 1, "a warning");
    }
    guard.sign_vote(&signer("n1"), vote("b", VoteChoice::Reject)).expect("another proposal");
}
