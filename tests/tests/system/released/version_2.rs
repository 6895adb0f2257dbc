//! The frozen files of rules version 2 open with their content.

use quorate_attest::certificate::{Trusted, verify_certificate};
use quorate_attest::key::NoteSigner;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_node::voter::vote::{Guard, GuardError};
use quorate_platform::key_file;

use crate::released::files::{assert_agent_files_open, machine_of};
use quorate_tests::working_copy::{WorkingCopy, fixture, ledger_hash};

/// A time after the fixture was written, in milliseconds.
const FROZEN: &str = "1798261500000";

fn copy() -> WorkingCopy {
    WorkingCopy::of(&fixture("../version-2"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_store_opens_and_the_export_replays_to_the_same_hash() {
    let copy = copy();
    let hash = ledger_hash(&copy.path("replay.json"));
    let machine = machine_of(&copy, 1, 200).await;
    assert_eq!(machine.ledger_hash().map(|hash| hash.to_string()).as_ref(), Some(&hash));
    assert_eq!(machine.snapshot()[0], 2);

    let (export, charter) = (copy.file("log.export"), copy.file("charter.leaf"));
    let replay = ["log", "verify", &export, "--replay", "--charter", &charter, "--against", &hash];
    drop(quorate_tests::binary::stdout_of(&replay, None));
}

#[test]
fn the_journal_the_gate_state_and_the_vote_guard_open() {
    let copy = copy();
    let line = &copy.charter.agent[0];
    assert_agent_files_open(&copy, line, 1);

    // The guard holds the agent's approval of the declaration.
    let certificate = std::fs::read(copy.path("decision-1.tlog-proof")).expect("the certificate");
    let trusted = Trusted::pin(copy.charter.clone());
    let decision = verify_certificate(&certificate, &trusted, FROZEN.parse().expect("a time"))
        .expect("it verifies")
        .decision;
    let key = copy.path("agent-n1/vote.pem");
    let signer = NoteSigner::new(line.key.name().clone(), key_file::load(&key).expect("a key"));
    let guard = Guard::beside(&key).in_directory(&copy.path("agent-n1/data"), &line.key);
    let rejection = guard.sign_vote(&signer, Vote::on(&decision.proposal, VoteChoice::Reject));
    assert!(matches!(rejection, Err(GuardError::SignedOtherwise { .. })), "{rejection:?}");
}
