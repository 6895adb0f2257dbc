//! Proposals, and the watch of them.

use std::fmt;

use quorate_attest::id::{KeyName, NetworkName, ProposalId};
use quorate_attest::proposal::Proposal as Statement;
use quorate_attest::text::Statement as _;
use quorate_proto::pb::v1::watch_proposals_response::Event;
use quorate_proto::pb::v1::{self as pb, ProposalState};

use crate::error::{Error, ErrorKind};
use crate::filter::Filter;
use crate::verifier::unverified;

/// A proposal, as one coordinator reports it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Proposal {
    /// The digest of [`Self::statement`], which a vote signs.
    pub id: ProposalId,
    /// The proposed action, with its cluster, kind, target, parameters and evidence. Judge only this.
    pub statement: Statement,
    /// The state.
    pub state: ProposalState,
    /// The votes so far. Both numbers are 0 once the proposal has ended.
    pub tally: Tally,
    /// Whether the proposal is open, and lacks a vote of this client's key that would count.
    pub needs_my_vote: bool,
}

/// The votes on a proposal, as one coordinator counts them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally {
    /// The approvals that count.
    pub have: u32,
    /// The approvals that are needed.
    pub need: u32,
}

impl Tally {
    pub(crate) fn of(shown: Option<&pb::Tally>) -> Self {
        let (have, need) = shown.map_or((0, 0), |tally| (tally.have, tally.need));
        Self { have, need }
    }
}

/// The deployment and the key for which proposals are read.
#[derive(Debug, Clone)]
pub(crate) struct Voter {
    pub(crate) network: NetworkName,
    pub(crate) name: KeyName,
}

impl Voter {
    /// Parses a proposal. A coordinator could send any text, so the text must match the id.
    pub(crate) fn read(&self, shown: &pb::Proposal) -> Result<Proposal, Error> {
        let statement = Statement::parse(&String::from_utf8_lossy(&shown.text)).map_err(|why| {
            Error::caused(ErrorKind::Unverified, "a coordinator sent an invalid proposal", &why)
        })?;
        let id = statement.id();
        if id.to_string() != shown.id {
            return Err(unverified(format!(
                "a coordinator sent the text of {id} under another id"
            )));
        }
        if statement.origin.network != self.network {
            let network = &statement.origin.network;
            return Err(unverified(format!("the proposal {id} is of another network, {network}")));
        }
        let mut missing = shown.tally.iter().flat_map(|tally| &tally.missing);
        let needs_my_vote = shown.state() == ProposalState::Open
            && missing.any(|voter| voter.name == self.name.as_str());
        let tally = Tally::of(shown.tally.as_ref());
        Ok(Proposal { id, statement, state: shown.state(), tally, needs_my_vote })
    }
}

/// A stream of proposals, from [`Client::watch_proposals`](crate::Client::watch_proposals).
#[non_exhaustive]
pub struct ProposalWatch {
    pub(crate) watch: quorate_proto::client::ProposalWatch,
    pub(crate) filter: Filter,
    pub(crate) voter: Voter,
}

impl fmt::Debug for ProposalWatch {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("ProposalWatch").field("filter", &self.filter).finish_non_exhaustive()
    }
}

impl ProposalWatch {
    /// Returns each proposal that has not ended, and then each new or changed one. It is cancel-safe.
    ///
    /// After a lost connection it reports the current proposals again. It does not report one that
    /// ended meanwhile; a [`DecisionWatch`](crate::DecisionWatch) misses no decision.
    ///
    /// # Errors
    /// No coordinator answered in time, or one refused or sent a false text. The watch stays usable.
    pub async fn next(&mut self) -> Result<Proposal, Error> {
        loop {
            let Some(Event::Proposal(shown)) = self.watch.next().await?.event else { continue };
            let proposal = self.voter.read(&shown)?;
            // The filter applies to the signed text, and not to the coordinator's summary of it.
            let Statement { cluster, kind, target, .. } = &proposal.statement;
            if self.filter.selects(cluster.as_str(), kind.as_str(), target.as_str()) {
                return Ok(proposal);
            }
        }
    }
}
