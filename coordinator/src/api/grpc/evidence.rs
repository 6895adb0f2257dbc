//! The `Evidence` service: stores evidence and opens the proposal to ban its target.
//!
//! A coordinator does not interpret evidence. The proposal has no authority until the observers have
//! verified the evidence and voted.

use std::time::Duration;

use quorate_attest::{
    charter::Charter,
    draft::{Draft, VOTING_TIME},
    id::{ClusterId, Digest, KeyName, Sentence, Word},
    log_time::Span,
    proposal::{Proposal, TTL_PARAM},
    remediation::Kind,
    text::Statement as _,
};
use quorate_core::{Body, Outcome};
use quorate_proto::{
    error_code::ErrorCode,
    evidence::DEFAULT_BAN_TTL,
    pb::v1::{
        GetEvidenceRequest, GetEvidenceResponse, OpenProposalRequest, SubmitEvidenceRequest,
        SubmitEvidenceResponse, evidence_server::Evidence, proposals_server::Proposals as _,
    },
    problem::Problem,
};
use tonic::{Request, Response, Status};

use super::{Context, caller, evidence_copies::check_size, parse};
use crate::replica::{authority, error::malformed, verify};

/// The reason of a proposal whose submitter gives none.
const DEFAULT_REASON: &str = "evidence of misbehaviour was submitted";

/// A validated [`SubmitEvidenceRequest`].
struct Ban {
    cluster: ClusterId,
    target: Word,
    digest: Digest,
    ttl: Span,
    reason: Sentence,
}

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Evidence for Context {
    async fn submit_evidence(
        &self,
        request: Request<SubmitEvidenceRequest>,
    ) -> Result<Response<SubmitEvidenceResponse>, Status> {
        let proposer = caller(&request)?.key_name();
        let (metadata, extensions, request) = request.into_parts();
        let ban = Ban::read(&request)?;
        authority::check_caller(&self.handle, &proposer, Some(&ban.cluster)).map_err(|no| *no)?;
        self.handle.current().await?;
        let in_force = verify::in_force(&self.handle)?;
        let draft = ban.draft(&in_force.charter)?;
        let proposal = self.build(draft, &in_force.charter, proposer).await?;
        let open = self.open_ban(&ban, &proposal.proposer)?;
        // Only evidence that a proposal names is stored.
        let is_named = open.is_some()
            || matches!(
                self.consider(Body::Open(proposal.clone())).await?,
                Outcome::Opened { proposal: id, .. } if id == proposal.id()
            );
        if is_named {
            self.replicate_evidence(&request.evidence).await?;
        }
        let digest = ban.digest.to_string();
        if let Some(open) = open {
            let proposal = self.proposal(&open.id(), true).await?;
            let existed =
                SubmitEvidenceResponse { digest, proposal, assessment: None, existed: true };
            return Ok(Response::new(existed));
        }
        let open = OpenProposalRequest { text: proposal.text().into_bytes(), ..Default::default() };
        let opened = self.open_proposal(Request::from_parts(metadata, extensions, open)).await?;
        let opened = opened.into_inner();
        Ok(Response::new(SubmitEvidenceResponse {
            digest,
            proposal: opened.proposal,
            assessment: opened.assessment,
            existed: opened.existed,
        }))
    }

    async fn get_evidence(
        &self,
        request: Request<GetEvidenceRequest>,
    ) -> Result<Response<GetEvidenceResponse>, Status> {
        let digest: Digest = parse("digest", &request.get_ref().digest)?;
        let evidence = self.find_evidence(digest).await?.ok_or_else(|| {
            let what = format!(
                "no reachable coordinator has the evidence {digest}; only evidence that was \
                 submitted with `quorate ban --evidence` is stored"
            );
            Problem::new(ErrorCode::UnknownRecord, what).with("digest", digest)
        })?;
        Ok(Response::new(GetEvidenceResponse { evidence }))
    }
}

impl Context {
    /// Returns the open proposal that bans the same target for the same time on the same evidence.
    ///
    /// One that the target's own agent opened does not count, because observers never approve it.
    /// Neither does another party's until it is approved, because that party chose its other terms.
    fn open_ban(&self, ban: &Ban, submitter: &KeyName) -> Result<Option<Proposal>, Status> {
        self.machine(|machine| {
            let charter = machine.state().ledger()?.charter();
            let open = machine.state().open().values().filter(|open| {
                open.approved().is_some()
                    || charter.is_same_party(&open.proposal().proposer, submitter)
            });
            let mut open = open.map(|open| open.proposal());
            open.find(|it| {
                let proposer = charter.agent(&it.proposer).map(|line| line.member.clone());
                it.kind == Kind::BanPeer
                    && (&it.cluster, &it.target) == (&ban.cluster, &ban.target)
                    && it.ttl() == Some(ban.ttl)
                    && it.evidence.contains(&ban.digest)
                    && (proposer.is_none() || proposer != it.target_member())
            })
            .cloned()
        })
    }
}

impl Ban {
    fn read(request: &SubmitEvidenceRequest) -> Result<Self, Status> {
        check_size(&request.evidence)?;
        let ttl = request.ttl.map(Span::try_from).transpose();
        let ttl = ttl.map_err(|why| malformed("ttl", why))?.unwrap_or(DEFAULT_BAN_TTL);
        if ttl == Span::ZERO {
            return Err(malformed("ttl", "a ban lasts at least 1 ms"));
        }
        let reason =
            if request.reason.is_empty() { DEFAULT_REASON } else { request.reason.as_str() };
        Ok(Self {
            cluster: parse("cluster", &request.cluster)?,
            target: parse("target", &request.target)?,
            digest: Digest::of(&request.evidence),
            ttl,
            reason: Sentence::from_text(reason).map_err(|why| malformed("reason", why))?,
        })
    }

    fn draft(&self, charter: &Charter) -> Result<Draft, Status> {
        let Self { cluster, target, digest, ttl, reason } = self;
        let wait = Duration::from_millis(charter.decision_wait(cluster).get());
        Ok(Draft {
            params: vec![parse("ttl", &format!("{TTL_PARAM} {}", ttl.get()))?],
            evidence: vec![*digest],
            expires: Some(VOTING_TIME + wait),
            ..Draft::new(Kind::BanPeer, target.clone(), cluster.clone(), reason.clone())
        })
    }
}
