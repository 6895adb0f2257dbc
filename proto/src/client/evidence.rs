//! The methods of the `Evidence` service.

use quorate_attest::id::Digest;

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
        let mut calls = tokio::task::JoinSet::new();
        for id in self.endpoints().map(|endpoint| endpoint.id) {
            let client = self.clone();
            let message = pb::GetEvidenceRequest { digest: digest.to_string() };
            calls.spawn(async move {
                let send = sender!(
                    EvidenceClient.get_evidence(GetEvidenceRequest) -> GetEvidenceResponse
                );
                client.call(Route::Only(id), "", message, send).await
            });
        }
        let is_unknown = |error: &CallError| {
            error.problem().is_some_and(|problem| problem.code() == ErrorCode::UnknownRecord)
        };
        let mut failure = None;
        while let Some(answer) = calls.join_next().await {
            match answer {
                Ok(Ok(answer)) if Digest::of(&answer.evidence) == *digest => {
                    return Ok(answer.evidence);
                }
                Ok(Err(error)) => failure = Some(failure.filter(is_unknown).unwrap_or(error)),
                Ok(Ok(_)) | Err(_) => {}
            }
        }
        Err(failure.unwrap_or_else(|| {
            let what = format!("no coordinator returned the evidence {digest}");
            let problem = Problem::new(ErrorCode::UnknownRecord, what).with("digest", digest);
            CallError::Refused(Box::new(problem))
        }))
    }
}
