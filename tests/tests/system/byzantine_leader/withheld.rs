//! The leader withholds facts and vetoes, which clients therefore send to every coordinator.

use quorate_attest::refusal::Cause;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_core::Body;
use quorate_tests::byzantine::branch::Branch;
use quorate_tests::byzantine::cosigners;
use quorate_tests::client::{Party, vote_note};
use quorate_tests::wait;

use crate::byzantine_leader::stage::{HONEST, Stage, WITHIN};

/// `restart` of n3, approved by the agents of n1 and n2, by facts that say n3 is down.
pub(crate) fn restart_of_n3(stage: &Stage, branch: &mut Branch) -> u64 {
    drop(branch.take(Body::Observe(stage.observation("n3", 1, &[("n3", "down")]))));
    let agents: Vec<Party> = ["n1", "n2"].map(|member| stage.agent(member)).into();
    let proposal = stage.draft(&agents[0], Kind::Restart, "member:n3");
    stage.decide(branch, &proposal, &agents)
}

/// The control: without a contradiction that decision is certified.
#[tokio::test(flavor = "multi_thread")]
async fn a_decision_on_uncontradicted_facts_is_certified() {
    let stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = restart_of_n3(&stage, &mut branch);
    stage.faulty.feed(&HONEST, &branch).await;
    stage.cosigned(&branch.checkpoint(branch.size()), &HONEST).await;
    stage.faulty.shows(&branch, index).await.expect("a good certificate");
}

/// A contradicting observation, withheld.
#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_with_a_fresher_contradicting_fact_does_not_cosign() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = restart_of_n3(&stage, &mut branch);
    stage.tells(&HONEST, "n3", 2, &[("n3", "up")]).await;
    stage.faulty.feed(&HONEST, &branch).await;
    stage.is_refused(&branch, index, Cause::Contradicted).await;
}

/// The same, and the leader delivers the observation right behind the decision.
#[tokio::test(flavor = "multi_thread")]
async fn a_contradicting_fact_appended_after_the_decision_still_blocks_it() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = restart_of_n3(&stage, &mut branch);
    let fresher = stage.tells(&HONEST, "n3", 2, &[("n3", "up")]).await;
    drop(branch.take(Body::Observe(fresher)));
    stage.faulty.feed(&HONEST, &branch).await;
    stage.is_refused(&branch, index, Cause::Contradicted).await;
}

/// The same, and the leader puts a made-up observation with a higher sequence into the log.
#[tokio::test(flavor = "multi_thread")]
async fn a_forged_observation_does_not_mask_a_signed_contradicting_one() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let mut forged = stage.observation("n3", 1_000, &[("n3", "down")]);
    forged.lines[0].payload = vec![7; 64];
    drop(branch.take(Body::Observe(forged)));
    let agents: Vec<Party> = ["n1", "n2"].map(|member| stage.agent(member)).into();
    let proposal = stage.draft(&agents[0], Kind::Restart, "member:n3");
    let index = stage.decide(&mut branch, &proposal, &agents);
    stage.tells(&HONEST, "n3", 2, &[("n3", "up")]).await;
    stage.faulty.feed(&HONEST, &branch).await;
    stage.applied(branch.size(), &HONEST).await;
    stage.is_refused(&branch, index, Cause::Contradicted).await;
}

/// The leader withholds its cosignature from the only coordinator that refused. That one must fetch
/// the certified head although it always has news to offer, or one fault stops certification.
#[tokio::test(flavor = "multi_thread")]
async fn a_busy_coordinator_cosigns_again_once_others_certify_a_decision_it_refused() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = restart_of_n3(&stage, &mut branch);
    stage.tells(&[4], "n3", 2, &[("n3", "up")]).await;
    stage.faulty.feed(&HONEST, &branch).await;
    let head = branch.checkpoint(branch.size());
    stage.refused(index, Cause::Contradicted, &[4]).await;
    stage.faulty.cosigns_for(&[2], &head).await;

    let signed = wait::until_or(WITHIN, || async {
        // Coordinators offer each new veto to their peers.
        stage.sends_veto(&stage.operators[2], &stage.halt("service:a")).await;
        cosigners(&stage.faulty.gathers(&head).await).contains(&stage.name(4)).then_some(())
    })
    .await;
    assert!(signed.is_some(), "coordinator 4 does not cosign\n{}", stage.deployment.logs());
}

/// Two operators approve. The third vetoes, and only the honest coordinators receive that.
pub(crate) async fn vetoed(stage: &Stage, branch: &mut Branch) -> u64 {
    let proposal = stage.halt("service:a");
    drop(branch.take(Body::Open(proposal.clone())));
    stage.faulty.feed(&HONEST, branch).await;
    stage.sends_veto(&stage.operators[2], &proposal).await;
    for voter in stage.majority() {
        drop(branch.take(Body::Vote(vote_note(voter, &proposal, VoteChoice::Approve))));
    }
    branch.decision().0
}

/// A veto, withheld.
#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_that_holds_a_veto_does_not_cosign() {
    let mut stage = Stage::begin().await;
    let mut branch = stage.base.clone();
    let index = vetoed(&stage, &mut branch).await;
    stage.faulty.feed(&HONEST, &branch).await;
    stage.is_refused(&branch, index, Cause::Vetoed).await;

    // Three refusals are n − k + 1 + f. Without the leader the others void it, and the slot is free.
    stage.faulty.falls_silent();
    stage.honest_leader().await;
    let ended = wait::until_or(WITHIN, || async {
        let found = stage.operators[0].decision(&stage.deployment.cluster, 1).await.ok()?;
        (found.state() == quorate_proto::pb::v1::DecisionState::Voided).then_some(())
    })
    .await;
    assert!(ended.is_some(), "decision 1 is not voided\n{}", stage.deployment.logs());
}
