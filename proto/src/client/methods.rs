//! One method for each RPC.

use quorate_attest::charter::{Limit, Version};
use quorate_attest::id::Digest;
use tonic::codegen::BoxFuture;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::sender::sender;
use super::{CallError, Client, Route};
use crate::pb::v1::{self as pb, Consistency};

/// A fresh request id, UUID v4.
#[must_use]
pub fn request_id() -> String {
    uuid::Uuid::new_v4().to_string()
}

/// Routes stale reads to any coordinator, and others to the leader.
fn route_of(consistency: i32) -> Route {
    match Consistency::try_from(consistency) {
        Ok(Consistency::Stale) => Route::Any,
        Ok(Consistency::Unspecified | Consistency::Linearizable) | Err(_) => Route::Leader,
    }
}

macro_rules! reads {
    ($($service:ident :: $client:ident . $method:ident ($request:ident) -> $response:ident: $doc:literal;)*) => {
        impl Client {
            $(
                #[doc = $doc]
                pub async fn $method(
                    &self,
                    message: pb::$request,
                ) -> Result<pb::$response, CallError> {
                    let route = route_of(message.consistency);
                    let send = sender!(pb::$service::$client.$method($request) -> $response);
                    self.call(route, "", message, send).await
                }
            )*
        }
    };
}

macro_rules! writes {
    ($($service:ident :: $client:ident . $method:ident ($request:ident) -> $response:ident: $doc:literal;)*) => {
        impl Client {
            $(
                #[doc = $doc]
                ///
                /// An empty `request_id` is replaced by a fresh one.
                ///
                /// # Errors
                /// A refusal, a timeout, or an unknown outcome.
                pub async fn $method(
                    &self,
                    mut message: pb::$request,
                ) -> Result<pb::$response, CallError> {
                    if message.request_id.is_empty() {
                        message.request_id = request_id();
                    }
                    let id = message.request_id.clone();
                    let send = sender!(pb::$service::$client.$method($request) -> $response);
                    self.call(Route::Leader, &id, message, send).await
                }
            )*
        }
    };
}

impl Client {
    /// Has a coordinator write a proposal's text. The caller checks that text before it opens it.
    pub async fn build_proposal(
        &self,
        message: pb::BuildProposalRequest,
    ) -> Result<pb::BuildProposalResponse, CallError> {
        let send = sender!(
            pb::proposals_client::ProposalsClient.build_proposal(BuildProposalRequest)
                -> BuildProposalResponse
        );
        self.call(Route::Leader, "", message, send).await
    }
}

reads! {
    proposals_client::ProposalsClient.get_proposal(GetProposalRequest) -> GetProposalResponse:
        "One proposal.";
    proposals_client::ProposalsClient.list_proposals(ListProposalsRequest) -> ListProposalsResponse:
        "Lists a page of proposals, newest first.";
    log_client::LogClient.get_checkpoint(GetCheckpointRequest) -> GetCheckpointResponse:
        "A certified head.";
    log_client::LogClient.get_leaf(GetLeafRequest) -> GetLeafResponse:
        "One leaf.";
    log_client::LogClient.list_leaves(ListLeavesRequest) -> ListLeavesResponse:
        "Lists a page of leaves in index order.";
    log_client::LogClient.get_inclusion_proof(GetInclusionProofRequest) -> GetInclusionProofResponse:
        "Returns an inclusion proof.";
    log_client::LogClient.get_consistency_proof(GetConsistencyProofRequest) -> GetConsistencyProofResponse:
        "A consistency proof.";
    log_client::LogClient.get_certificate(GetCertificateRequest) -> GetCertificateResponse:
        "Returns a certificate, waiting until the deadline for the leaf to be certified.";
    log_client::LogClient.get_decision(GetDecisionRequest) -> GetDecisionResponse:
        "One decision.";
    log_client::LogClient.list_decisions(ListDecisionsRequest) -> ListDecisionsResponse:
        "Lists a page of decisions, newest first.";
    agents_client::AgentsClient.list_agents(ListAgentsRequest) -> ListAgentsResponse:
        "Lists a page of agents.";
    charters_client::ChartersClient.get_charter(GetCharterRequest) -> GetCharterResponse:
        "A charter.";
    charters_client::ChartersClient.list_charters(ListChartersRequest) -> ListChartersResponse:
        "Lists a page of charters, oldest first.";
    quorum_client::QuorumClient.list_coordinators(ListCoordinatorsRequest) -> ListCoordinatorsResponse:
        "The coordinators.";
    automation_client::AutomationClient.list_pauses(ListPausesRequest) -> ListPausesResponse:
        "Lists the active pauses.";
    automation_client::AutomationClient.list_overrides(ListOverridesRequest) -> ListOverridesResponse:
        "Lists the active overrides.";
    automation_client::AutomationClient.list_budgets(ListBudgetsRequest) -> ListBudgetsResponse:
        "Lists the budgets.";
    automation_client::AutomationClient.list_actions(ListActionsRequest) -> ListActionsResponse:
        "Lists the action in each cluster's slot.";
    automation_client::AutomationClient.list_incidents(ListIncidentsRequest) -> ListIncidentsResponse:
        "Lists a page of incidents.";
    notifications_client::NotificationsClient.list_drafts(ListDraftsRequest) -> ListDraftsResponse:
        "Lists the open drafts.";
    notifications_client::NotificationsClient.list_notifications(ListNotificationsRequest) -> ListNotificationsResponse:
        "Lists a page of the outbox, newest first.";
    status_client::StatusClient.get_status(GetStatusRequest) -> GetStatusResponse:
        "Returns the state of the deployment.";
}

writes! {
    proposals_client::ProposalsClient.open_proposal(OpenProposalRequest) -> OpenProposalResponse:
        "Opens or validates a proposal.";
    proposals_client::ProposalsClient.veto_proposal(VetoProposalRequest) -> VetoProposalResponse:
        "Sends a veto to the leader. [`Client::veto_everywhere`] sends it to all.";
    votes_client::VotesClient.submit_vote(SubmitVoteRequest) -> SubmitVoteResponse:
        "Submits votes: answered once verified, replicated and fsynced on a majority.";
    agents_client::AgentsClient.claim(ClaimRequest) -> ClaimResponse:
        "Claims a decision before its start.";
    agents_client::AgentsClient.report(ReportRequest) -> ReportResponse:
        "Submits a report.";
    notifications_client::NotificationsClient.dismiss_draft(DismissDraftRequest) -> DismissDraftResponse:
        "Closes a draft.";
    charters_client::ChartersClient.amend_charter(AmendCharterRequest) -> AmendCharterResponse:
        "Submits or validates an amendment.";
    automation_client::AutomationClient.submit_act(SubmitActRequest) -> SubmitActResponse:
        "Submits an operator's act.";
    automation_client::AutomationClient.submit_override(SubmitOverrideRequest) -> SubmitOverrideResponse:
        "Submits an override.";
    automation_client::AutomationClient.submit_pause(SubmitPauseRequest) -> SubmitPauseResponse:
        "Submits a pause or resume.";
    automation_client::AutomationClient.reissue_action(ReissueActionRequest) -> ReissueActionResponse:
        "Re-issues a stuck decision, or validates the re-issue.";
}

/// One coordinator's Raft node id and its answer.
pub type Answer<R> = (u64, Result<R, CallError>);

impl Client {
    /// Transfers leadership. Repeating the call is harmless.
    pub async fn transfer_leader(
        &self,
        message: pb::TransferLeaderRequest,
    ) -> Result<pb::TransferLeaderResponse, CallError> {
        let send = sender!(
            pb::quorum_client::QuorumClient.transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse
        );
        self.call(Route::Leader, "", message, send).await
    }

    /// Returns the newest facts of each agent, reading as many pages as that takes.
    pub async fn list_facts(
        &self,
        mut message: pb::ListFactsRequest,
    ) -> Result<pb::ListFactsResponse, CallError> {
        if message.page_size == 0 {
            message.page_size = i32::MAX;
        }
        let route = route_of(message.consistency);
        let mut all = pb::ListFactsResponse::default();
        // Each page has an agent, so a coordinator that never ends the list is not followed for ever.
        for _ in 0..Limit::Members.max(Version::LATEST).unwrap_or(usize::MAX) {
            let send = sender!(
                pb::agents_client::AgentsClient.list_facts(ListFactsRequest) -> ListFactsResponse
            );
            let page = self.call(route, "", message.clone(), send);
            let page = page.await?;
            all.facts.extend(page.facts);
            all.notes.extend(page.notes);
            all.read = all.read.or(page.read);
            all.next_page_token = page.next_page_token;
            if all.next_page_token.is_empty() {
                break;
            }
            message.page_token.clone_from(&all.next_page_token);
        }
        Ok(all)
    }

    /// Sends an observation to every coordinator. Each checks it before cosigning, so the leader
    /// cannot withhold it.
    pub async fn observe_everywhere(
        &self,
        message: pb::ObserveRequest,
    ) -> Vec<Answer<pb::ObserveResponse>> {
        let send = sender!(
            pb::agents_client::AgentsClient.observe(ObserveRequest) -> ObserveResponse
        );
        self.call_each(message, send).await
    }

    /// Sends an observation to one coordinator.
    ///
    /// # Errors
    /// A refusal or a timeout.
    pub async fn observe_at(
        &self,
        coordinator: u64,
        message: pb::ObserveRequest,
    ) -> Result<pb::ObserveResponse, CallError> {
        let send = sender!(
            pb::agents_client::AgentsClient.observe(ObserveRequest) -> ObserveResponse
        );
        self.call(Route::Only(coordinator), "", message, send).await
    }

    /// Sends the same claim to every coordinator, since one may be Byzantine
    /// (*no-double-execution*).
    pub async fn claim_everywhere(
        &self,
        message: pb::ClaimRequest,
    ) -> Vec<Answer<pb::ClaimResponse>> {
        let send = sender!(pb::agents_client::AgentsClient.claim(ClaimRequest) -> ClaimResponse);
        self.call_each(message, send).await
    }

    /// Sends a report to every coordinator, for when one accepted it but the log does not show it.
    pub async fn report_everywhere(
        &self,
        message: pb::ReportRequest,
    ) -> Vec<Answer<pb::ReportResponse>> {
        let send = sender!(pb::agents_client::AgentsClient.report(ReportRequest) -> ReportResponse);
        self.call_each(message, send).await
    }

    /// Sends a veto to every coordinator. Each that stores it refuses to cosign (*veto-final*).
    pub async fn veto_everywhere(
        &self,
        mut message: pb::VetoProposalRequest,
    ) -> Vec<Answer<pb::VetoProposalResponse>> {
        if message.request_id.is_empty() {
            message.request_id = request_id();
        }
        let send = sender!(
            pb::proposals_client::ProposalsClient.veto_proposal(VetoProposalRequest) -> VetoProposalResponse
        );
        self.call_each(message, send).await
    }

    /// Stores a record at one coordinator. Repeating the call is harmless.
    pub async fn put_record(
        &self,
        node_id: u64,
        record: Vec<u8>,
    ) -> Result<pb::PutRecordResponse, CallError> {
        let message = pb::PutRecordRequest { record };
        let send = sender!(
            pb::agents_client::AgentsClient.put_record(PutRecordRequest) -> PutRecordResponse
        );
        self.call(Route::Only(node_id), "", message, send).await
    }

    /// Returns the record with `digest` from the first coordinator that sends matching bytes.
    ///
    /// # Errors
    /// No coordinator has it. The error is the last response, and names the agent that holds the
    /// record if any coordinator knew.
    pub async fn get_record(&self, digest: &Digest) -> Result<Vec<u8>, CallError> {
        let ask = |client: Self, id| {
            let message = pb::GetRecordRequest { digest: digest.to_string() };
            let send = sender!(
                pb::agents_client::AgentsClient.get_record(GetRecordRequest) -> GetRecordResponse
            );
            async move { Ok(client.call(Route::Only(id), "", message, send).await?.record) }
        };
        self.first_matching(digest, ask, |it| it.fact("agent").is_some(), "has the record").await
    }

    /// Returns the status of one coordinator as it sees itself.
    pub async fn status_of(
        &self,
        node_id: u64,
        with_hashes: bool,
    ) -> Result<pb::GetStatusResponse, CallError> {
        let message = pb::GetStatusRequest { consistency: Consistency::Stale.into(), with_hashes };
        self.call(Route::Only(node_id), "", message, status).await
    }

    /// Returns the status of every coordinator as it sees itself, without hashes.
    pub async fn status_everywhere(&self) -> Vec<Answer<pb::GetStatusResponse>> {
        let consistency = Consistency::Stale.into();
        self.call_each(pb::GetStatusRequest { consistency, with_hashes: false }, status).await
    }
}

fn status(
    channel: Channel,
    request: Request<pb::GetStatusRequest>,
) -> BoxFuture<Response<pb::GetStatusResponse>, Status> {
    let send = sender!(
        pb::status_client::StatusClient.get_status(GetStatusRequest) -> GetStatusResponse
    );
    send(channel, request)
}
