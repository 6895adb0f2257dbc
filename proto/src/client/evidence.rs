//! The methods of the `Evidence` service.

use quorate_attest::id::Digest;
use tokio::task::JoinSet;

use super::sender::sender;
use super::{CallError, Client, Route};
use crate::error_code::ErrorCode;
use crate::pb::v1::{self as pb, evidence_client::EvidenceClient};
use crate::problem::Problem;

impl Client {
    /// Stores evidence and opens a proposal to ban its target.
    ///
    /// # Errors
    /// A refusal, or no answer in time. A repeated call returns the proposal while it is open.
    pub async fn submit_evidence(
        &self,
        message: pb::SubmitEvidenceRequest,
    ) -> Result<pb::SubmitEvidenceResponse, CallError> {
        let send = sender!(
            EvidenceClient.submit_evidence(SubmitEvidenceRequest) -> SubmitEvidenceResponse
        );
        self.call(Route::Leader, "", message, send).await
    }

    /// Returns the evidence with `digest` from the first coordinator that sends matching bytes.
    ///
    /// All are asked at once, so that a faulty one can neither hide nor delay it.
    ///
    /// # Errors
    /// `UNKNOWN_RECORD` if a coordinator answered and none has it; otherwise the last failure.
    pub async fn get_evidence(&self, digest: &Digest) -> Result<Vec<u8>, CallError> {
        let ask = |client: Self, id| {
            let message = pb::GetEvidenceRequest { digest: digest.to_string() };
            let send =
                sender!(EvidenceClient.get_evidence(GetEvidenceRequest) -> GetEvidenceResponse);
            async move { Ok(client.call(Route::Only(id), "", message, send).await?.evidence) }
        };
        let is_unknown = |problem: &Problem| problem.code() == ErrorCode::UnknownRecord;
        self.first_matching(digest, ask, is_unknown, "returned the evidence").await
    }

    /// Asks all coordinators at once, and returns the first bytes that have `digest`. Otherwise it
    /// returns the first refusal that `is_telling`, or else the last failure.
    pub(super) async fn first_matching<F>(
        &self,
        digest: &Digest,
        ask: impl Fn(Self, u64) -> F,
        is_telling: fn(&Problem) -> bool,
        what: &str,
    ) -> Result<Vec<u8>, CallError>
    where
        F: Future<Output = Result<Vec<u8>, CallError>> + Send + 'static,
    {
        let mut calls = JoinSet::from_iter(self.endpoints().map(|it| ask(self.clone(), it.id)));
        let mut failure: Option<CallError> = None;
        while let Some(answer) = calls.join_next().await {
            match answer {
                Ok(Ok(bytes)) if Digest::of(&bytes) == *digest => return Ok(bytes),
                Ok(Err(error)) => {
                    failure =
                        failure.filter(|it| it.problem().is_some_and(is_telling)).or(Some(error));
                }
                Ok(Ok(_)) | Err(_) => {}
            }
        }
        let what = format!("no coordinator {what} {digest}");
        let problem = Problem::new(ErrorCode::UnknownRecord, what).with("digest", digest);
        Err(failure.unwrap_or_else(|| CallError::Refused(Box::new(problem))))
    }
}
