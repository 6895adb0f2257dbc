//! A proposal that operators approve offline, and that is opened once there is a quorum again.

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_node::voter::vote::Guard;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::last;
use quorate_proto::pb::v1::{OpenProposalRequest, ProposalState, SubmitVoteRequest};
use quorate_proto::shell;
use serde::{Deserialize, Serialize};

use super::fetch;
use crate::clock;
use crate::failure::Failure;
use crate::round::note::{join, parse_note, to_text};
use crate::session::Session;
use crate::signing::Signer;

/// A proposal and the operators' approvals so far.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Stored", into = "Stored")]
pub struct Ballot {
    proposal: Proposal,
    votes: Option<Signed<Vote>>,
}

/// The stored form: the exact texts.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Stored {
    pub(super) proposal: String,
    pub(super) votes: Option<String>,
}

impl From<Ballot> for Stored {
    fn from(ballot: Ballot) -> Self {
        Self { proposal: ballot.proposal.text(), votes: ballot.votes.as_ref().map(to_text) }
    }
}

impl TryFrom<Stored> for Ballot {
    type Error = String;

    fn try_from(stored: Stored) -> Result<Self, String> {
        let proposal = Proposal::parse(&stored.proposal);
        Ok(Self {
            proposal: proposal.map_err(|error| format!("a proposal: {error}"))?,
            votes: stored.votes.as_deref().map(parse_note).transpose()?,
        })
    }
}

impl Ballot {
    pub(crate) fn new(proposal: Proposal) -> Self {
        Self { proposal, votes: None }
    }

    /// Returns the proposal.
    pub fn proposal(&self) -> &Proposal {
        &self.proposal
    }

    /// Returns the approvals, if there are any.
    pub fn votes(&self) -> Option<&Signed<Vote>> {
        self.votes.as_ref()
    }

    pub(crate) fn approvals(&self) -> usize {
        self.votes.as_ref().map_or(0, |votes| votes.lines.len())
    }

    /// Verifies the approvals against `charter`, and returns their signers. The error continues a
    /// sentence about the proposal.
    pub(crate) fn verify(&self, charter: &Charter) -> Result<Vec<KeyName>, &'static str> {
        if (&self.proposal.origin, self.proposal.charter) != (&charter.origin, charter.id()) {
            return Err("belongs to another charter");
        }
        let Some(votes) = &self.votes else { return Ok(Vec::new()) };
        let keys = votes.verify_strict(Signatures::Verify, |it| charter.operator_of_line(it));
        let keys =
            keys.ok().filter(|_| votes.statement == Vote::on(&self.proposal, VoteChoice::Approve));
        let keys = keys.ok_or("has an invalid approval")?;
        Ok(keys.into_iter().map(|key| key.name().clone()).collect())
    }

    /// Adds an operator's approval, which `guard` records first. Signing twice changes nothing.
    pub(crate) fn approve(&mut self, signer: &Signer, guard: &Guard) -> Result<(), Failure> {
        self.add(&guard.sign_vote_on(signer.inner(), &self.proposal, VoteChoice::Approve)?);
        Ok(())
    }

    /// Adds the approvals of another copy, or takes its place if this one [yields](Self::yields_to).
    pub(crate) fn merge(&mut self, other: &Self) {
        if self.proposal == other.proposal {
            other.votes.iter().for_each(|votes| self.add(votes));
        } else if self.yields_to(other) {
            self.clone_from(other);
        }
    }

    /// Returns whether this was just built, and an earlier ballot asks the same and is still valid.
    /// Repeating a command then loses no approval.
    pub(super) fn yields_to(&self, earlier: &Self) -> bool {
        let (own, theirs) = (&self.proposal, &earlier.proposal);
        self.votes.is_none()
            && theirs.expires.get() > clock::now_ms()
            && (own.charter, &own.cluster, &own.target, &own.proposer, &own.param)
                == (
                    theirs.charter,
                    &theirs.cluster,
                    &theirs.target,
                    &theirs.proposer,
                    &theirs.param,
                )
    }

    fn add(&mut self, votes: &Signed<Vote>) {
        join(self.votes.get_or_insert_with(|| votes.clone()), votes);
    }

    /// Returns the proposal's state, or `None` if it has not been opened.
    pub(crate) async fn state(&self, session: &Session) -> Result<Option<ProposalState>, Failure> {
        match fetch(session, &self.proposal.id().to_string()).await {
            Ok((_, shown)) => Ok(Some(shown.state())),
            Err(failure) if failure.reason == ErrorCode::UnknownProposal.reason() => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Opens the proposal and submits its approvals. Steps that are done already are skipped.
    pub(crate) async fn submit(&self, session: &Session) -> Result<(), Failure> {
        let state = self.state(session).await?;
        if state.is_none() {
            self.open(session).await?;
        }
        let is_open = state.is_none_or(|state| state == ProposalState::Open);
        if let Some(votes) = self.votes.as_ref().filter(|_| is_open) {
            let request = SubmitVoteRequest { note: votes.to_bytes(), ..Default::default() };
            session.client.submit_vote(request).await?;
        }
        Ok(())
    }

    pub(super) fn check_caller(&self, session: &Session) -> Result<(), Failure> {
        let proposer = &self.proposal.proposer;
        if session.identity.as_ref().is_some_and(|own| own.key_name() == *proposer) {
            return Ok(());
        }
        let name = last(proposer.as_str());
        let message = format!("only {name}, who made the plan, can open its {}", self.noun());
        Err(Failure::known(ErrorCode::RoleNotAllowed, message).help(format!(
            "run this command as {name}, or propose a new {} as `{}` advises",
            self.noun(),
            shell::quorate("status")
        )))
    }

    async fn open(&self, session: &Session) -> Result<(), Failure> {
        self.check_caller(session)?;
        let text = self.proposal.text().into_bytes();
        let opened =
            session.client.open_proposal(OpenProposalRequest { text, ..Default::default() });
        opened.await.map(drop).map_err(|error| {
            let failure = Failure::from(error);
            if failure.reason != ErrorCode::ExpiryOutOfRange.reason() {
                return failure;
            }
            let (noun, status) = (self.noun(), shell::quorate("status"));
            failure.help(format!("the plan's {noun} has expired; `{status}` prints a new one"))
        })
    }

    fn noun(&self) -> &'static str {
        let is_abandon = self.proposal.kind == quorate_attest::remediation::Kind::Abandon;
        if is_abandon { "abandon" } else { "declaration" }
    }
}
