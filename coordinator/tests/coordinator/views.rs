//! A forced view change as the command line proposes it, and how long an observation is held without replication.

use crate::support::{
    Deployment,
    steps::{facts_known, open_request, stop_all, until_first_decision_is},
    until,
};
use quorate_attest::{remediation::Kind, vote::VoteChoice};
use quorate_platform::identity::Role;
use quorate_proto::{
    error_code::ErrorCode,
    pb::v1::{self as pb, DecisionState, SubmitVoteRequest},
};

/// No agent can sign a view where the guarded system shows none: the height binds the proposal.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_change_bound_to_a_height_is_opened_and_decided() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    // Nothing is decided for an executor that has not reported.
    let note = deployment.observe("n1", 1, &[("n1", "up"), ("n2", "up"), ("n3", "up")]);
    deployment.client(Role::Agent, "n1").observe_everywhere(pb::ObserveRequest { note }).await;
    facts_known(&ana, 3).await;
    let mut proposal = deployment.proposal_of("ana", Kind::ForceViewChange, "n1", 1);
    let bound_to_nothing = ana.open_proposal(open_request(&proposal)).await.unwrap_err();
    let problem = bound_to_nothing.problem().expect("a reason of ours");
    assert_eq!(problem.code(), ErrorCode::RuleRefused);
    proposal.param = vec!["height 120".parse().unwrap()];
    ana.open_proposal(open_request(&proposal)).await.unwrap();
    for voter in ["ana", "ben", "cyd", "n2", "n3"] {
        let note = deployment.vote(&proposal, VoteChoice::Approve, voter);
        // Decided by the first of them that are enough.
        let _late = ana.submit_vote(SubmitVoteRequest { note, ..Default::default() }).await;
    }
    until_first_decision_is(&ana, DecisionState::Certified).await;
    stop_all(running).await;
}

/// An agent that takes a stop back waits for this answer, and says the same until it comes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_observation_is_answered_as_replicated() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let agent = deployment.client(Role::Agent, "n1");
    let said = |sequence| {
        let note = deployment.observe("n1", sequence, &[("n1", "down")]);
        agent.observe_everywhere(pb::ObserveRequest { note })
    };
    until("all hold it", || async {
        let answers = said(1).await;
        (answers.len() == 3 && answers.iter().all(|(_, answer)| answer.is_ok())).then_some(())
    })
    .await;
    facts_known(&deployment.client(Role::Reader, "eve"), 1).await;
    let sequence = std::sync::atomic::AtomicU64::new(2);
    until("all have replicated what it says", || async {
        let answers = said(sequence.fetch_add(1, std::sync::atomic::Ordering::Relaxed)).await;
        let is_so = |answer: &pb::ObserveResponse| answer.held && answer.replicated;
        let all = answers.iter().all(|(_, answer)| answer.as_ref().is_ok_and(is_so));
        all.then_some(())
    })
    .await;
    stop_all(running).await;
}
