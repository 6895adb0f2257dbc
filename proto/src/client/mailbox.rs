//! The methods of the services `Mailbox` and `Grants`. Each concerns coordinator `id` alone, and can be
//! repeated.

use quorate_attest::hex;
use quorate_attest::id::{Digest, ProposalId};
use tonic::Status;

use super::sender::sender;
use super::{CallError, Client, Route};
use crate::pb::v1::{self as pb, grants_client::GrantsClient, mailbox_client::MailboxClient};

/// The most pages of letters that are taken from one coordinator.
const PAGES_MAX: usize = 64;
/// The largest collection that is taken from a coordinator.
const COLLECTION_BYTES_MAX: usize = 1 << 30;

/// The topic on which each key of the charter leaves the request for its next TLS certificate.
pub const RENEWAL_TOPIC: &str = "certificate/request";

/// Returns the topic of the approvals that came after the decision on a ban. Agents may read it.
#[must_use]
pub fn late_vote_topic(ban: &ProposalId) -> String {
    format!("permit/{}", hex(ban.0.as_bytes()))
}

/// Returns the topic of the letter for the new host whose ticket has this digest.
#[must_use]
pub fn grant_topic(ticket: &Digest) -> String {
    format!("grant/{}", hex(ticket.as_bytes()))
}

fn too_much(id: u64, what: &str) -> CallError {
    let message = format!("coordinator {id} sends {what}; pass files instead");
    CallError::Status(Box::new(Status::resource_exhausted(message)))
}

impl Client {
    /// Stores the caller's letter on `topic`. An empty body withdraws it.
    pub async fn post_letter(&self, id: u64, topic: &str, body: Vec<u8>) -> Result<(), CallError> {
        let send = sender!(MailboxClient.post_letter(PostLetterRequest) -> PostLetterResponse);
        let message = pb::PostLetterRequest { topic: topic.to_owned(), body };
        self.call(Route::Only(id), "", message, send).await.map(drop)
    }

    /// Returns the unverified letters whose topic begins with `prefix`.
    pub async fn read_letters(&self, id: u64, prefix: &str) -> Result<Vec<pb::Letter>, CallError> {
        let send = sender!(MailboxClient.read_letters(ReadLettersRequest) -> ReadLettersResponse);
        let (mut letters, mut page_token) = (Vec::new(), String::new());
        for _ in 0..PAGES_MAX {
            let message = pb::ReadLettersRequest { prefix: prefix.to_owned(), page_token };
            let page = self.call(Route::Only(id), "", message, send).await?;
            letters.extend(page.letters);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(letters);
            }
        }
        Err(too_much(id, "too many letters"))
    }

    /// Returns the newest letter for the new host that holds `ticket`.
    pub async fn fetch_grant(
        &self,
        id: u64,
        ticket: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, CallError> {
        let send = sender!(GrantsClient.fetch_grant(FetchGrantRequest) -> FetchGrantResponse);
        let answer = self.call(Route::Only(id), "", pb::FetchGrantRequest { ticket }, send).await?;
        Ok(Some(answer.body).filter(|body| !body.is_empty()))
    }

    /// Returns the host's part in a recovery.
    pub async fn inspect_recovery(
        &self,
        id: u64,
    ) -> Result<pb::InspectRecoveryResponse, CallError> {
        let send = sender!(
            MailboxClient.inspect_recovery(InspectRecoveryRequest) -> InspectRecoveryResponse
        );
        self.call(Route::Only(id), "", pb::InspectRecoveryRequest {}, send).await
    }

    /// Passes a signed order to the host.
    pub async fn submit_host_order(&self, id: u64, order: Vec<u8>) -> Result<(), CallError> {
        let send = sender!(
            MailboxClient.submit_host_order(SubmitHostOrderRequest) -> SubmitHostOrderResponse
        );
        self.call(Route::Only(id), "", pb::SubmitHostOrderRequest { order }, send).await.map(drop)
    }

    /// Returns the suspended host's collection, unverified.
    pub async fn read_collection(&self, id: u64) -> Result<Vec<u8>, CallError> {
        let send = sender!(
            MailboxClient.read_collection(ReadCollectionRequest) -> ReadCollectionResponse
        );
        let mut bytes: Vec<u8> = Vec::new();
        while bytes.len() <= COLLECTION_BYTES_MAX {
            let message = pb::ReadCollectionRequest { offset: bytes.len() as u64 };
            let part = self.call(Route::Only(id), "", message, send).await?.part;
            if part.is_empty() {
                return Ok(bytes);
            }
            bytes.extend(part);
        }
        Err(too_much(id, "a collection of over 1 GiB"))
    }

    /// Has the host apply the signed plan for `origin`, with the log of coordinator `source`, or with
    /// its own for 0. One attempt may take the whole deadline.
    pub async fn apply_plan(
        &self,
        id: u64,
        plan: Vec<u8>,
        origin: String,
        source: u64,
    ) -> Result<(), CallError> {
        let send = sender!(MailboxClient.apply_plan(ApplyPlanRequest) -> ApplyPlanResponse);
        let mut patient = self.clone();
        patient.options.attempt_timeout = self.options.deadline;
        let message = pb::ApplyPlanRequest { plan, origin, source };
        patient.call(Route::Only(id), "", message, send).await.map(drop)
    }

    /// Reports an agent's suspension, and returns the statements that begin or end one.
    pub async fn follow_suspension(
        &self,
        id: u64,
        report: pb::FollowSuspensionRequest,
    ) -> Result<pb::FollowSuspensionResponse, CallError> {
        let send = sender!(
            MailboxClient.follow_suspension(FollowSuspensionRequest) -> FollowSuspensionResponse
        );
        self.call(Route::Only(id), "", report, send).await
    }
}
