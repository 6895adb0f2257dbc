//! Cosigners accept the cancellation of a decision only if it is certified and they have confirmed no claim
//! on it (*single-effect*, *veto-final*).

use std::time::Duration;

use quorate_attest::checkpoint::Checkpoint;
use quorate_attest::log_time::LogTime;
use quorate_attest::number::DecisionNumber;
use quorate_core::{Body, Rejection};
use quorate_proto::pb::v1::ClaimRequest;
use quorate_tests::byzantine::FAULTY;
use quorate_tests::byzantine::branch::Branch;
use quorate_tests::client::now;

use crate::byzantine_leader::claims::claim;
use crate::byzantine_leader::stage::{HONEST, Stage};
use crate::byzantine_leader::withheld::restart_of_n3;

/// Returns a log with an automatic restart that every honest coordinator knows to be certified.
async fn certified_restart(stage: &Stage) -> Branch {
    let mut branch = stage.base.clone();
    restart_of_n3(stage, &mut branch);
    stage.faulty.feed(&HONEST, &branch).await;
    stage.certified(branch.size(), &HONEST).await;
    branch
}

/// Cancels decision 1 in favour of an operator's proposal. Returns the head that ends with the void.
fn cancel(stage: &Stage, branch: &mut Branch) -> Checkpoint {
    stage.decide(branch, &stage.halt("service:a"), stage.majority());
    let (cluster, size) = (stage.deployment.cluster.clone(), branch.size());
    drop(branch.take(Body::Cancel { cluster, number: DecisionNumber::MIN }));
    branch.checkpoint(size + 1)
}

async fn replace_states(stage: &Stage, branch: &Branch) {
    for id in HONEST {
        let state = branch.machine().snapshot();
        stage.faulty.sends_snapshot(id, branch, &state).await.expect("it is taken");
    }
    stage.applied(branch.size(), &HONEST).await;
}

/// The control.
#[tokio::test(flavor = "multi_thread")]
async fn the_cancellation_of_a_certified_unclaimed_decision_is_cosigned() {
    let stage = Stage::begin().await;
    let mut branch = certified_restart(&stage).await;
    let head = cancel(&stage, &mut branch);
    replace_states(&stage, &branch).await;
    stage.cosigned(&head, &HONEST).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cancellation_of_an_uncertified_decision_is_not_cosigned() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    restart_of_n3(&stage, &mut branch);
    let head = cancel(&stage, &mut branch);
    replace_states(&stage, &branch).await;
    stage.faulty.cosigns(&head).await;
    stage.stays_only(&head, &[FAULTY]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_hides_no_confirmed_claim_from_a_cosigner() {
    let mut stage = Stage::begin().await;
    let mut branch = certified_restart(&stage).await;
    let mut claimed = branch.clone();
    drop(claimed.take(Body::Claim(claim(&stage, 1))));
    stage.faulty.feed(&HONEST, &claimed).await;
    // Whatever the leader answers, each follower confirms the claim from its own state.
    let (not_before, expires) = (LogTime::MIN, LogTime::MIN);
    stage.faulty.rejects(Rejection::OutsideWindow { now: now(), not_before, expires });
    let client = stage.agent("n1").client.with_deadline(Duration::from_secs(3));
    let request = ClaimRequest { note: claim(&stage, 1).to_bytes(), request_id: String::new() };
    let answers = client.claim_everywhere(request).await;
    let confirmed = answers.iter().filter(|(_, answer)| answer.as_ref().is_ok_and(|it| it.fresh));
    assert_eq!(confirmed.count(), HONEST.len(), "{answers:?}");

    let head = cancel(&stage, &mut branch);
    replace_states(&stage, &branch).await;
    stage.faulty.cosigns(&head).await;
    stage.stays_only(&head, &[FAULTY]).await;
}
