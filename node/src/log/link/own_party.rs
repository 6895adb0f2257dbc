//! With parties, an agent relies on the coordinators of its own party whenever one of them is current.
//!
//! A client stays with the first coordinator that answers. Another party's coordinator could hide
//! proposals from this agent, or acknowledge its vote and drop it, and a ban may need every honest
//! party's vote.

use std::time::Duration;

use quorate_attest::id::KeyName;
use quorate_attest::note::Note;
use quorate_attest::signed::Signed;
use quorate_attest::vote::Vote;
use quorate_proto::client::{CallError, Client, Route};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::pb::v1 as pb;
use quorate_proto::pb::v1::proposals_client::ProposalsClient;
use tokio::sync::watch;

use super::Link;
use crate::log::quorum::Quorum as _;
use crate::log::trust::View;

/// The interval between two returns to the own party's coordinator.
const RETURN_EVERY: Duration = Duration::from_secs(2);
/// The most votes that await confirmation: one for each proposal that can be open in a cluster.
const UNCONFIRMED_MAX: usize = 64;

impl Link {
    /// Keeps returning to a coordinator of the party of `agent`, and repeats the votes that this
    /// coordinator does not show. Without parties it sends nothing. Never returns.
    pub async fn prefer_own_party(self, agent: KeyName, view: watch::Receiver<View>) {
        loop {
            let own = coordinators_of(&agent, &view.borrow());
            if own.is_empty() {
                self.unconfirmed_votes.send_modify(Vec::clear);
            }
            for id in own {
                if self.is_current(id).await {
                    prefer(&self.client, id);
                    self.confirm_votes(id).await;
                    break;
                }
            }
            tokio::time::sleep(RETURN_EVERY).await;
        }
    }

    /// Remembers a vote until the own party's coordinator shows it. The oldest give way.
    pub(super) fn expect_confirmation(&self, vote: &Signed<Vote>) {
        self.unconfirmed_votes.send_modify(|votes| {
            votes.retain(|known| known != vote);
            votes.insert(0, vote.clone());
            votes.truncate(UNCONFIRMED_MAX);
        });
    }

    async fn is_current(&self, id: u64) -> bool {
        let request = pb::ListProposalsRequest {
            page_size: 1,
            states: vec![pb::ProposalState::Open.into()],
            consistency: pb::Consistency::Stale.into(),
            ..pb::ListProposalsRequest::default()
        };
        let answer = self.quick.call(Route::Only(id), "", request, |channel, request| async move {
            ProposalsClient::new(channel).list_proposals(request).await
        });
        answer.await.is_ok_and(|answer| self.current(answer.read).is_ok())
    }

    /// Sends each vote again that coordinator `id` lacks, and forgets the others.
    async fn confirm_votes(&self, id: u64) {
        let votes = self.unconfirmed_votes.borrow().clone();
        for vote in votes {
            match self.lacks(id, &vote).await {
                Ok(true) => drop(self.vote(&vote).await),
                Ok(false) => {
                    self.unconfirmed_votes.send_modify(|all| all.retain(|known| *known != vote));
                }
                Err(error) => return tracing::debug!(id, %error, "cannot confirm a vote"),
            }
        }
    }

    /// Returns whether coordinator `id` shows the proposal as open, and without the vote.
    async fn lacks(&self, id: u64, vote: &Signed<Vote>) -> Result<bool, CallError> {
        let request = pb::GetProposalRequest {
            id: vote.statement.proposal.to_string(),
            view: pb::View::Full.into(),
            ..pb::GetProposalRequest::default()
        };
        let answer = self.quick.call(Route::Only(id), "", request, |channel, request| async move {
            ProposalsClient::new(channel).get_proposal(request).await
        });
        let proposal = match answer.await {
            Ok(answer) => answer.proposal.unwrap_or_default(),
            Err(CallError::Refused(problem)) if problem.code() == ErrorCode::UnknownProposal => {
                return Ok(false);
            }
            Err(error) => return Err(error),
        };
        let shown = Note::parse(&proposal.approve_note).map(|note| note.lines).unwrap_or_default();
        let is_shown = vote.lines.iter().all(|line| shown.contains(line));
        Ok(proposal.state() == pb::ProposalState::Open && !is_shown)
    }
}

/// Returns the coordinators of the party of `agent`; none without parties.
fn coordinators_of(agent: &KeyName, view: &View) -> Vec<u64> {
    let Some(charter) = view.history().map(|history| history.charter()) else { return Vec::new() };
    let Some(party) = charter.party_of(agent) else { return Vec::new() };
    let is_own = |id: &u64| charter.party_of_coordinator(*id).as_ref() == Some(&party);
    charter.node_ids().filter(is_own).collect()
}

/// Makes coordinator `id` the first that `client` asks.
fn prefer(client: &Client, id: u64) {
    // Avoiding the preferred coordinator selects the next one, so two passes reach `id` from anywhere.
    let twice = client.endpoints().chain(client.endpoints());
    twice.filter(|other| other.id != id).for_each(|other| client.avoid(other.id));
}
