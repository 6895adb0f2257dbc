//! Requests that must be refused, each with its documented status and reason, over real TLS.

use quorate_attest::{
    proposal::Proposal, remediation::Kind, text::Statement as _, vote::VoteChoice,
};
use quorate_platform::identity::Role;
use quorate_proto::{
    client::{CallError, Client},
    error_code::ErrorCode,
    pb::v1::{self as pb, GetStatusRequest, OpenProposalRequest, SubmitVoteRequest},
};
use std::{collections::BTreeMap, time::Duration};

use crate::support::{
    CLUSTER, Deployment, cluster,
    steps::{decision_request, leader, open_request, reason, stop_all},
    until, within,
};
use quorate_coordinator::Running;

/// How long is asked where nobody can say.
const SOON: Duration = Duration::from_secs(2);

async fn hash(client: &Client, id: u64) -> String {
    client.status_of(id, true).await.unwrap().state_hash
}

/// The state hash once the coordinators have told each other what they support.
async fn quiet_hash(running: &BTreeMap<u64, Running>, client: &Client, id: u64) -> String {
    until("everybody supports a version", || async {
        let known = running[&id].handle().machine(|machine| {
            let versions = machine.state().versions();
            (1..=3).all(|id| versions.supported_by(id).is_some())
        });
        known.unwrap().then_some(())
    })
    .await;
    hash(client, id).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_have_their_reason_and_change_nothing() {
    let deployment = Deployment::new(3, 0);
    let running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    let leader = ana.get_status(GetStatusRequest::default()).await.unwrap().leader_id;
    let proposal = deployment.proposal("ana", "n1", 1);
    ana.open_proposal(open_request(&proposal)).await.unwrap();
    let before = quiet_hash(&running, &ana, leader).await;

    let vote = |note: Vec<u8>| SubmitVoteRequest { note, ..Default::default() };
    let good = deployment.vote(&proposal, VoteChoice::Approve, "ana");

    // One flipped bit of the signature.
    let mut forged = good.clone();
    let at = forged.len() - 10;
    forged[at] = if forged[at] == b'A' { b'B' } else { b'A' };
    assert_eq!(reason(ana.submit_vote(vote(forged)).await), ErrorCode::SignatureInvalid);
    // Not a note, not canonical, too large.
    assert_eq!(reason(ana.submit_vote(vote(b"hello".to_vec())).await), ErrorCode::Malformed);
    let huge = vote([good.clone(), vec![b'\n'; 62_000]].concat());
    assert_eq!(reason(ana.submit_vote(huge).await), ErrorCode::Malformed);
    // A stranger's key, another log, another epoch.
    let other = Deployment::with(3, 0, |charter| charter.origin.salt = [8; 16]);
    let foreign = other.vote(&other.proposal("ana", "n1", 1), VoteChoice::Approve, "ana");
    assert_eq!(reason(ana.submit_vote(vote(foreign)).await), ErrorCode::WrongOrigin);
    let mut later = proposal.clone();
    later.epoch = later.epoch.next().unwrap();
    let later = deployment.vote(&later, VoteChoice::Approve, "ana");
    assert_eq!(reason(ana.submit_vote(vote(later)).await), ErrorCode::EpochMismatch);
    let unknown = deployment.vote(&deployment.proposal("ana", "n1", 9), VoteChoice::Approve, "ana");
    assert_eq!(reason(ana.submit_vote(vote(unknown)).await), ErrorCode::UnknownProposal);
    // Proposals in another's name, for no member, without canonical form, reusing an id.
    let ben = deployment.client(Role::Operator, "ben");
    let stolen = deployment.proposal("ana", "n2", 2);
    assert_eq!(reason(ben.open_proposal(open_request(&stolen)).await), ErrorCode::NotYours);
    let mut nobody = deployment.proposal("ana", "n1", 3);
    nobody.target = "member:n9".parse().unwrap();
    let answer = ana.open_proposal(open_request(&nobody)).await;
    assert_eq!(reason(answer), ErrorCode::UnknownTarget);
    let spaced = proposal.text().replace("kind ", "kind  ").into_bytes();
    let spaced = OpenProposalRequest { text: spaced, ..Default::default() };
    let code = reason(ana.open_proposal(spaced).await);
    assert!(matches!(code, ErrorCode::Malformed | ErrorCode::NotCanonical), "{code}");
    let bad_id =
        OpenProposalRequest { request_id: "not-a-uuid".to_owned(), ..open_request(&proposal) };
    assert_eq!(reason(ana.open_proposal(bad_id).await), ErrorCode::Malformed);
    // Lists and indexes.
    let page = pb::ListLeavesRequest { page_size: -1, ..Default::default() };
    assert_eq!(reason(ana.list_leaves(page).await), ErrorCode::Malformed);
    let page = pb::ListLeavesRequest { page_token: "zz".to_owned(), ..Default::default() };
    assert_eq!(reason(ana.list_leaves(page).await), ErrorCode::PageTokenInvalid);
    let leaf = pb::GetLeafRequest { index: 1_000_000, ..Default::default() };
    assert_eq!(reason(ana.get_leaf(leaf).await), ErrorCode::IndexOutOfRange);
    assert_eq!(reason(ana.get_decision(decision_request(7)).await), ErrorCode::UnknownDecision);
    // Expectations that do not hold.
    let expecting = OpenProposalRequest {
        text: deployment.proposal("ana", "n2", 4).text().into_bytes(),
        expect: Some(pb::Expectations { epoch: Some(2), ..Default::default() }),
        ..Default::default()
    };
    assert_eq!(reason(ana.open_proposal(expecting).await), ErrorCode::ExpectationFailed);
    // Roles.
    let eve = deployment.client(Role::Reader, "eve");
    assert_eq!(reason(eve.submit_vote(vote(good.clone())).await), ErrorCode::RoleNotAllowed);
    let agent = deployment.client(Role::Agent, "n1");
    let note = deployment.observe("n2", 1, &[("n1", "down")]);
    let told = agent.observe_everywhere(pb::ObserveRequest { note }).await;
    for (_, answer) in told {
        assert_eq!(reason(answer), ErrorCode::NotYours);
    }
    assert_eq!(hash(&ana, leader).await, before, "a refusal changed the state");

    // The same request twice has one effect, and the id serves nothing else.
    let id = "67e55044-10b1-426f-9247-bb680e5fe0c8".to_owned();
    let twice = SubmitVoteRequest { note: good, request_id: id.clone(), ..Default::default() };
    let first = ana.submit_vote(twice.clone()).await.unwrap();
    let second = ana.submit_vote(twice).await.unwrap();
    assert_eq!(first.tally, second.tally);
    let reused = SubmitVoteRequest {
        note: deployment.vote(&proposal, VoteChoice::Approve, "ben"),
        request_id: id,
        ..Default::default()
    };
    assert_eq!(reason(ana.submit_vote(reused).await), ErrorCode::RequestIdReused);
    // Two verdicts of one key: evidence, and neither counts.
    let against = deployment.vote(&proposal, VoteChoice::Reject, "ana");
    assert_eq!(reason(ana.submit_vote(vote(against)).await), ErrorCode::Equivocation);
    let shown = ana
        .list_leaves(pb::ListLeavesRequest {
            kinds: vec![pb::LeafKind::Evidence.into()],
            ..Default::default()
        })
        .await
        .unwrap();
    assert_eq!(shown.leaves.len(), 1);
    assert_eq!(cluster().as_str(), CLUSTER);
    stop_all(running).await;
}

/// It may have been removed by a charter that it never saw: agents that still know its address would take its
/// word for the last one, and their votes would be lost.
/// Regression: a removed coordinator told an agent that its decision did not exist, and the slot
/// stayed taken (simulation seed 2164086867).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_a_leader_defers_unknown_items_to_other_coordinators() {
    left_alone(false).await;
}

/// It goes on calling itself the leader, while the others elect another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_leader_defers_unknown_items_to_other_coordinators() {
    left_alone(true).await;
}

async fn left_alone(leads: bool) {
    let deployment = Deployment::new(3, 0);
    let mut running = deployment.start_all().await;
    until("somebody leads", || async { leader(&running) }).await;
    let first = leader(&running);
    let left = running.keys().copied().find(|id| (Some(*id) == first) == leads).unwrap();
    let alone = deployment.client_of(Role::Operator, "ana", [left]).with_deadline(SOON);
    let decision = pb::DecisionRef { cluster: CLUSTER.to_owned(), number: 7 };
    let request = pb::GetCertificateRequest {
        of: Some(pb::get_certificate_request::Of::Decision(decision)),
        consistency: pb::Consistency::Stale.into(),
    };
    let mut later = deployment.proposal("ana", "n1", 1);
    later.epoch = later.epoch.next().unwrap();
    let note = deployment.vote(&later, VoteChoice::Approve, "ana");
    let vote = SubmitVoteRequest { note, ..Default::default() };
    let asked = alone.get_certificate(request.clone()).await;
    assert_eq!(reason(asked), ErrorCode::UnknownDecision);
    assert_eq!(reason(alone.submit_vote(vote.clone()).await), ErrorCode::EpochMismatch);

    for id in (1..=3).filter(|id| *id != left) {
        running.remove(&id).unwrap().abort().await;
    }
    let is_open = |error: CallError| matches!(error, CallError::Unreachable { .. });
    until("it says no more than it knows", || async {
        let asked = alone.get_certificate(request.clone()).await;
        asked.is_err_and(is_open).then_some(())
    })
    .await;
    assert!(alone.submit_vote(vote).await.is_err_and(is_open));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_store_refuses_new_proposals_but_accepts_votes_and_the_start_of_a_crashed_member() {
    let deployment = Deployment::with(3, 0, |charter| {
        let mut cap = charter.rule[0].clone();
        (cap.rule, cap.value) = ("retry-cap".parse().unwrap(), "3/5/3600000".parse().unwrap());
        charter.rule.insert(2, cap);
    });
    let mut running = deployment.start_all().await;
    let ana = deployment.client(Role::Operator, "ana");
    let before = deployment.proposal("ana", "n1", 1);
    ana.open_proposal(open_request(&before)).await.unwrap();
    running.remove(&1).unwrap().shutdown().await;
    let full = deployment.try_start_with(1, |config| config.store.quota_bytes = 1).await.unwrap();
    within("ready", full.ready()).await;
    let ana = deployment.client_of(Role::Operator, "ana", [1]);
    let after = deployment.proposal("ana", "n1", 2);
    assert_eq!(reason(ana.open_proposal(open_request(&after)).await), ErrorCode::StoreQuota);
    // Whoever ends something makes room.
    let abandon = Proposal {
        kind: Kind::Abandon,
        target: "decision:7".parse().unwrap(),
        executor: Vec::new(),
        param: vec!["stopped power-off".parse().unwrap()],
        ..deployment.proposal("ana", "n1", 3)
    };
    ana.open_proposal(open_request(&abandon)).await.unwrap();
    let start = Proposal {
        proposer: deployment.agents["n2"].vkey().name().clone(),
        param: vec!["crashed yes".parse().unwrap()],
        ..deployment.proposal("ana", "n2", 4)
    };
    let agent = deployment.client_of(Role::Agent, "n2", [1]);
    agent.open_proposal(open_request(&start)).await.unwrap();
    let note = deployment.vote(&before, VoteChoice::Approve, "ana");
    ana.submit_vote(SubmitVoteRequest { note, ..Default::default() }).await.unwrap();
}
