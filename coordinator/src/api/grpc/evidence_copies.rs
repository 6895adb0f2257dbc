//! Replication of evidence between coordinators.
//!
//! Evidence is stored outside the Raft log; the digest in the proposal binds it. A majority stores it
//! before the proposal opens, and a coordinator that missed it fetches it on first use.

use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use prost::bytes::Bytes;
use quorate_attest::id::Digest;
use quorate_platform::pace;
use quorate_proto::{
    error_code::ErrorCode,
    evidence::EVIDENCE_BYTES_MAX,
    pb::raft::v1::{
        Envelope, GetCopyRequest, GetCopyResponse, PutCopyRequest, PutCopyResponse,
        evidence_copies_server::EvidenceCopies,
    },
    problem::Problem,
};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::{Context, parse};
use crate::replica::{
    error::malformed,
    handle::Handle,
    raft::server::{check_envelope, peer_of},
};

/// The timeout of one call to a peer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl EvidenceCopies for Context {
    async fn put_copy(
        &self,
        request: Request<PutCopyRequest>,
    ) -> Result<Response<PutCopyResponse>, Status> {
        self.check_sender(&request, request.get_ref().envelope.as_ref())?;
        self.store_evidence(&request.get_ref().evidence).await?;
        Ok(Response::new(PutCopyResponse {}))
    }

    async fn get_copy(
        &self,
        request: Request<GetCopyRequest>,
    ) -> Result<Response<GetCopyResponse>, Status> {
        self.check_sender(&request, request.get_ref().envelope.as_ref())?;
        let evidence = self.own_copy(parse("digest", &request.get_ref().digest)?).await?;
        Ok(Response::new(GetCopyResponse { evidence: evidence.unwrap_or_default().into() }))
    }
}

impl Context {
    /// Stores evidence here and on a majority. The remaining copies are written in the background.
    pub(super) async fn replicate_evidence(&self, evidence: &[u8]) -> Result<(), Status> {
        self.store_evidence(evidence).await?;
        let (peers, evidence) = (self.listed_peers(), Bytes::copy_from_slice(evidence));
        let (mut have, need) = (1, peers.len().div_ceil(2) + 1);
        let put = |peer| tokio::spawn(put(self.handle.clone(), peer, evidence.clone()));
        let mut calls: FuturesUnordered<_> = peers.into_iter().map(put).collect();
        while have < need {
            let Some(stored) = calls.next().await else {
                let what = format!(
                    "the evidence was stored on {have} coordinators and {need} are needed; the \
                     others are unreachable or full"
                );
                let problem = Problem::new(ErrorCode::NoQuorum, what);
                return Err(problem.with("have", have).with("need", need).into());
            };
            have += usize::from(matches!(stored, Ok(Some(()))));
        }
        Ok(())
    }

    /// Returns evidence from this coordinator's disk, or fetches it from a peer and keeps a copy.
    pub(super) async fn find_evidence(&self, digest: Digest) -> Result<Option<Vec<u8>>, Status> {
        if let Some(evidence) = self.own_copy(digest).await? {
            return Ok(Some(evidence));
        }
        let get = |peer| get(self.handle.clone(), peer, digest);
        let mut calls: FuturesUnordered<_> = self.listed_peers().into_iter().map(get).collect();
        while let Some(answer) = calls.next().await {
            let Some(evidence) = answer else { continue };
            if let Err(status) = self.store_evidence(&evidence).await {
                tracing::warn!(%digest, %status, "cannot keep evidence fetched from a peer");
            }
            return Ok(Some(evidence.into()));
        }
        Ok(None)
    }

    async fn own_copy(&self, digest: Digest) -> Result<Option<Vec<u8>>, Status> {
        let read = self.records.evidence(digest).await;
        read.map_err(|why| Status::unavailable(format!("cannot read evidence {digest}: {why}")))
    }

    async fn store_evidence(&self, evidence: &[u8]) -> Result<(), Status> {
        check_size(evidence)?;
        self.store.admit_beside(self.records.bytes()).map_err(|full| *full)?;
        let kept = self.records.keep_evidence(evidence.to_vec()).await;
        kept.map_err(|why| Status::unavailable(format!("cannot write the evidence: {why}")))
    }

    /// Returns the other coordinators of the charter.
    fn listed_peers(&self) -> Vec<u64> {
        let charters = self.handle.roster().charters();
        self.handle.peers().ids().filter(|peer| charters.lists(*peer)).collect()
    }

    fn check_sender<T>(
        &self,
        request: &Request<T>,
        envelope: Option<&Envelope>,
    ) -> Result<(), Status> {
        check_envelope(&self.handle, peer_of(request, &self.handle)?, envelope)
    }
}

/// Refuses evidence that is empty or too large.
pub(super) fn check_size(evidence: &[u8]) -> Result<(), Status> {
    let bytes = evidence.len();
    if (1..=EVIDENCE_BYTES_MAX).contains(&bytes) {
        return Ok(());
    }
    Err(malformed(
        "evidence",
        format!("it has {bytes} bytes; 1 to {EVIDENCE_BYTES_MAX} are allowed"),
    ))
}

async fn put(handle: Handle, peer: u64, evidence: Bytes) -> Option<()> {
    let mut client = handle.peers().evidence(peer).ok()?;
    let request =
        PutCopyRequest { envelope: Some(handle.peers().envelopes().envelope(peer)), evidence };
    timeout(pace::extend(ANSWER_WITHIN), client.put_copy(request)).await.ok()?.ok().map(drop)
}

async fn get(handle: Handle, peer: u64, digest: Digest) -> Option<Bytes> {
    let mut client = handle.peers().evidence(peer).ok()?;
    let envelope = Some(handle.peers().envelopes().envelope(peer));
    let request = GetCopyRequest { envelope, digest: digest.to_string() };
    let answer = timeout(pace::extend(ANSWER_WITHIN), client.get_copy(request)).await.ok()?.ok()?;
    let evidence = answer.into_inner().evidence;
    (!evidence.is_empty() && Digest::of(&evidence) == digest).then_some(evidence)
}
