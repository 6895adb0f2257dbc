//! A claim that the leader refuses: each of the others answers by its own state (*no-double-execution*).

use std::time::Duration;

use quorate_attest::agent_statement::Claim;
use quorate_attest::id::{JournalInstance, Nonce};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::{DecisionNumber, Sequence};
use quorate_attest::signed::Signed;
use quorate_core::{Body, Rejection};
use quorate_proto::pb::v1::ClaimRequest;
use quorate_tests::byzantine::FAULTY;
use quorate_tests::client::now;

use crate::byzantine_leader::stage::{HONEST, Stage};

/// Only the honest ones answer, and each within this time.
const CALL_WITHIN: Duration = Duration::from_secs(3);

/// The claim of one process of the agent beside n1 on decision 1.
pub(crate) fn claim(stage: &Stage, process: u8) -> Signed<Claim> {
    let charter = &stage.deployment.charter.statement;
    let agent = stage.agent("n1");
    agent.signer().signed(Claim {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: stage.deployment.cluster.clone(),
        number: DecisionNumber::MIN,
        agent: agent.name.clone(),
        instance: JournalInstance::from_bytes([7; 16]),
        sequence: Sequence::MIN,
        nonce: Nonce::from_bytes([process; 16]),
    })
}

/// If they did, the agent would swear that nothing was done, and the slot were free beside what was.
#[tokio::test(flavor = "multi_thread")]
async fn followers_do_not_relay_a_leaders_false_rejection_of_a_logged_claim() {
    let stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    stage.decide(&mut branch, &stage.halt("service:a"), stage.majority());
    drop(branch.take(Body::Claim(claim(&stage, 1))));
    stage.faulty.feed(&HONEST, &branch).await;
    stage.applied(branch.size(), &HONEST).await;
    let (not_before, expires) = (LogTime::MIN, LogTime::MIN);
    stage.faulty.rejects(Rejection::OutsideWindow { now: now(), not_before, expires });

    let note = claim(&stage, 2).to_bytes();
    let client = stage.agent("n1").client.with_deadline(CALL_WITHIN);
    let request = ClaimRequest { note, request_id: String::new() };
    for (id, answer) in client.claim_everywhere(request).await {
        if id != FAULTY {
            let answer = answer.unwrap_or_else(|refused| panic!("{id} passes on: {refused}"));
            assert!(!answer.fresh, "{id}: another process holds it");
        }
    }
}
