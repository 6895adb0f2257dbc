//! Steps that several tests take: facts, a decision, its certificate, an orderly end.

use std::collections::BTreeMap;

use quorate_attest::{proposal::Proposal, text::Statement as _, vote::VoteChoice};
use quorate_coordinator::Running;
use quorate_platform::identity::Role;
use quorate_proto::{
    client::{CallError, Client},
    error_code::ErrorCode,
    pb::v1::{
        self as pb, GetCertificateRequest, GetStatusRequest, OpenProposalRequest, ProposalState,
        SubmitVoteRequest, get_certificate_request::Of,
    },
};

use super::{CLUSTER, Deployment, MEMBERS, until};

/// Everybody says that n1 is down; the others are up.
pub(crate) async fn observe_down(deployment: &Deployment, sequence: u64) {
    let all: Vec<u64> = deployment.clients.keys().copied().collect();
    observe_down_at(deployment, &all, sequence).await;
}

/// The same, told only to these coordinators.
pub(crate) async fn observe_down_at(deployment: &Deployment, coordinators: &[u64], sequence: u64) {
    for member in MEMBERS {
        let n1 = if member == "n1" { "down" } else { "unreachable" };
        let note = deployment.observe(member, sequence, &[("n1", n1), ("n2", "up"), ("n3", "up")]);
        let client = deployment.client_of(Role::Agent, member, coordinators.iter().copied());
        for (id, answer) in client.observe_everywhere(pb::ObserveRequest { note }).await {
            answer.unwrap_or_else(|error| panic!("coordinator {id}: {error}"));
        }
    }
}

pub(crate) async fn facts_known(client: &Client, count: usize) {
    until("facts are replicated", || async {
        let request = pb::ListFactsRequest { cluster: CLUSTER.to_owned(), ..Default::default() };
        let facts = client.list_facts(request).await.ok()?.facts;
        (facts.len() == count).then_some(())
    })
    .await;
}

pub(crate) fn open_request(proposal: &Proposal) -> OpenProposalRequest {
    OpenProposalRequest { text: proposal.text().into_bytes(), ..Default::default() }
}

pub(crate) fn decision_request(number: u64) -> pb::GetDecisionRequest {
    let decision = Some(pb::DecisionRef { cluster: CLUSTER.to_owned(), number });
    pb::GetDecisionRequest { decision, ..Default::default() }
}

/// The reason of a refusal of ours.
pub(crate) fn reason<T: std::fmt::Debug>(answer: Result<T, CallError>) -> ErrorCode {
    let error = answer.unwrap_err();
    let problem = error.problem().unwrap_or_else(|| panic!("no reason of ours: {error}"));
    problem.code()
}

/// Opens a restart of n1 and votes until it is decided.
pub(crate) async fn decide(deployment: &Deployment, client: &Client, nonce: u8) -> pb::Decision {
    let proposal = deployment.proposal("ana", "n1", nonce);
    let opened = client.open_proposal(open_request(&proposal)).await.unwrap();
    assert_eq!(opened.proposal.unwrap().id, proposal.id().to_string());
    let mut last = None;
    for voter in ["n2", "n3"] {
        let note = deployment.vote(&proposal, VoteChoice::Approve, voter);
        let request = SubmitVoteRequest { note, ..Default::default() };
        last = Some(client.submit_vote(request).await.unwrap());
    }
    let last = last.unwrap();
    assert_eq!(last.state, i32::from(ProposalState::Decided), "{:?}", last.waiting_for);
    last.decision.expect("the vote that decides answers with the decision")
}

/// Reports n1 as down and decides its restart, as the first decision of the log.
pub(crate) async fn first_decision(deployment: &Deployment, client: &Client) -> pb::Decision {
    observe_down(deployment, 1).await;
    facts_known(client, 9).await;
    decide(deployment, client, 1).await
}

pub(crate) async fn until_first_decision_is(
    client: &Client,
    state: pb::DecisionState,
) -> pb::Decision {
    until(&format!("the decision is {state:?}"), || async {
        let decision = client.get_decision(decision_request(1)).await.ok()?.decision?;
        (decision.state == i32::from(state)).then_some(decision)
    })
    .await
}

pub(crate) async fn certificate(client: &Client, leaf_index: u64) -> Vec<u8> {
    let request =
        GetCertificateRequest { of: Some(Of::LeafIndex(leaf_index)), ..Default::default() };
    until("the decision is certified", || async {
        client.get_certificate(request.clone()).await.ok().map(|answer| answer.certificate)
    })
    .await
}

pub(crate) fn leader(running: &BTreeMap<u64, Running>) -> Option<u64> {
    running.values().find(|one| one.handle().leads()).map(|one| one.handle().own())
}

pub(crate) async fn stop_all(running: BTreeMap<u64, Running>) {
    for (_, coordinator) in running {
        coordinator.shutdown().await;
    }
}

/// Size and ledger of one coordinator once its state is, to the last bit, the leader's.
pub(crate) async fn until_equal(client: Client, id: u64) -> (u64, String) {
    until("caught up", || async {
        let leaders = client.get_status(with_hashes()).await.ok()?;
        let own = client.status_of(id, true).await.ok()?;
        let what = |status: pb::GetStatusResponse| {
            (status.log_size, status.ledger_hash, status.state_hash)
        };
        let (leaders, own) = (what(leaders), what(own));
        let (size, ledger, _) = own.clone();
        (leaders == own).then_some((size, ledger))
    })
    .await
}

fn with_hashes() -> GetStatusRequest {
    GetStatusRequest { with_hashes: true, ..Default::default() }
}
