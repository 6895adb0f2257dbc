//! What this agent asks of the coordinators, as a port: `link.rs` speaks gRPC, tests answer
//! themselves. No answer is believed further than what it says about the coordinators' own state.

use std::collections::BTreeMap;
use std::fmt;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Claim, Observe};
use quorate_attest::id::{ClusterId, Digest, MemberId, Nonce, ProposalId};
use quorate_attest::number::DecisionNumber;
use quorate_attest::position::Position;
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signed;
use quorate_attest::vote::Vote;
use thiserror::Error;

use crate::probe::detect::PeerFact;

/// Nobody answered, or the answer is "ask again". Nothing is known to have happened.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("no coordinator answered: {why}")]
pub struct Unanswered {
    /// What each said, for people.
    pub why: String,
}

/// A coordinator refused for good.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{reason}: {message}")]
pub struct Declined {
    /// The stable reason, for example `PROPOSAL_CLOSED`.
    pub reason: String,
    /// One sentence.
    pub message: String,
}

/// Why a request has no result.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Asked {
    /// Ask again later.
    #[error(transparent)]
    Unanswered(#[from] Unanswered),
    /// Asking again changes nothing.
    #[error(transparent)]
    Declined(#[from] Declined),
}

/// A claim that stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claimed {
    /// This process holds it, and may start.
    Fresh,
    /// The action was claimed before, perhaps by an earlier process of this journal: probe, never
    /// execute.
    Held {
        /// The process that claimed it first. No other can have started it.
        by: Nonce,
    },
}

/// Why a claim does not stand.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ClaimRefused {
    /// This journal is older than what it claimed with, or another one holds the claim. Nothing
    /// starts until an operator re-enrols this agent.
    #[error("JOURNAL_ROLLED_BACK: {message}")]
    RolledBack {
        /// One sentence, with the facts.
        message: String,
    },
    /// Otherwise.
    #[error(transparent)]
    Asked(#[from] Asked),
}

/// A certificate that somebody offered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offered {
    /// A tlog-proof file, unverified.
    pub bytes: Vec<u8>,
    /// Raft node id of who offered it.
    pub by: u64,
}

/// An open or approved proposal, by its exact text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenProposal {
    /// The proposal, parsed from its canonical text.
    pub proposal: Proposal,
    /// Whether votes still count.
    pub stage: Stage,
}

/// Where an open proposal is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// It collects votes.
    Voting,
    /// It has enough and waits for slot, budget, rules or the veto window.
    Approved,
}

/// How many coordinators took an observation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Taken {
    /// They hold it, if only in memory: while they run they cosign nothing that it contradicts.
    pub held: usize,
    /// Their replicated state says the same: a restart forgets none of it.
    pub replicated: usize,
}

/// The coordinators, as an agent uses them.
#[async_trait]
pub trait Quorum: Send + Sync + fmt::Debug {
    /// The certificate of a decision, as some coordinator has it.
    async fn certificate(
        &self,
        cluster: &ClusterId,
        number: DecisionNumber,
    ) -> Result<Offered, Asked>;

    /// Another coordinator than this one is asked first from now on.
    fn avoid(&self, coordinator: u64);

    /// Claims a decision before its start.
    async fn claim(&self, claim: &Signed<Claim>) -> Result<Claimed, ClaimRefused>;

    /// The same claim again, at every coordinator: what each of them answers from its own state, by
    /// Raft node id.
    async fn claim_everywhere(
        &self,
        claim: &Signed<Claim>,
    ) -> BTreeMap<u64, Result<Claimed, ClaimRefused>> {
        let answer = self.claim(claim).await;
        self.coordinators().into_iter().map(|id| (id, answer.clone())).collect()
    }

    /// Hands in a signed report.
    async fn report(&self, note: &[u8]) -> Result<(), Asked>;

    /// Hands it to every coordinator. Who does not answer is asked again another time.
    async fn report_everywhere(&self, note: &[u8]) {
        drop(self.report(note).await);
    }

    /// Hands a signed observation to *every* coordinator; how many took it.
    async fn observe(&self, observe: &Signed<Observe>) -> Taken;

    /// How many leaves each coordinator has applied now; who does not answer, or is cut off from the
    /// others itself, is missing.
    async fn log_sizes(&self) -> BTreeMap<u64, u64>;

    /// Raft node ids of every coordinator.
    fn coordinators(&self) -> Vec<u64>;

    /// Hands a record to one coordinator. The same again changes nothing. One that declines it with
    /// `UNKNOWN_DECISION` may be behind, and is asked again.
    async fn put_record(&self, coordinator: u64, record: &[u8]) -> Result<(), Asked>;

    /// Submits a signed vote.
    async fn vote(&self, vote: &Signed<Vote>) -> Result<(), Asked>;

    /// Opens a proposal; the id of the one that is open now.
    async fn open(&self, proposal: &Proposal) -> Result<ProposalId, Asked>;

    /// The open and approved proposals of a cluster.
    async fn proposals(&self, cluster: &ClusterId) -> Result<Vec<OpenProposal>, Asked>;

    /// The newest facts of the cluster's agents about its members.
    async fn facts(&self, cluster: &ClusterId) -> Result<Vec<PeerFact>, Asked>;

    /// Like [`facts`](Self::facts), but a report that a member is up may be missing unless the member is
    /// among `members` or the reporting agent's own.
    async fn facts_about(
        &self,
        cluster: &ClusterId,
        _members: &[MemberId],
    ) -> Result<Vec<PeerFact>, Asked> {
        self.facts(cluster).await
    }

    /// Fetches the last known positions of the cluster's members, unverified and perhaps several of
    /// one agent.
    async fn positions(&self, _cluster: &ClusterId) -> Result<Vec<Signed<Position>>, Asked> {
        Ok(Vec::new())
    }

    /// Fetches the submitted evidence with `digest`; `None` if no coordinator returns it.
    async fn evidence(&self, _digest: &Digest) -> Option<Vec<u8>> {
        None
    }

    /// Publishes the current step, wait or failure of the work on decision `number`, for
    /// `decision show`. It returns at once, and replaces the earlier text.
    fn explain(&self, _number: DecisionNumber, _detail: &str) {}
}
