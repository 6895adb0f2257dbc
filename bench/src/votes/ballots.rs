//! Votes that are signed before the measurement and cast once each.

use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_proto::pb::v1::SubmitVoteRequest;
use quorate_proto::pb::v1::votes_client::VotesClient;
use quorate_proto::problem::Problem;
use tonic::Status;
use tonic::transport::Channel;

use crate::load::Calls;

/// One call's votes.
pub(super) struct Ballot {
    pub(super) request: SubmitVoteRequest,
    /// Signatures of different validators in it.
    pub(super) votes: u32,
}

/// All of them, and the connections on which they are cast.
pub(super) struct Ballots {
    ballots: Vec<Ballot>,
    next: AtomicUsize,
    connections: Vec<Channel>,
}

impl Ballots {
    pub(super) fn new(ballots: Vec<Ballot>, connections: Vec<Channel>) -> Self {
        Self { ballots, next: AtomicUsize::new(0), connections }
    }
}

impl Calls for Ballots {
    async fn call(&self, client: usize) -> Result<Option<u32>, String> {
        let Some(ballot) = self.ballots.get(self.next.fetch_add(1, Ordering::Relaxed)) else {
            return Ok(None);
        };
        let channel = self.connections[client % self.connections.len()].clone();
        let cast = VotesClient::new(channel).submit_vote(ballot.request.clone()).await;
        match cast {
            // A vote that was already counted would cost no work.
            Ok(answer) if answer.get_ref().already_counted.is_empty() => Ok(Some(ballot.votes)),
            Ok(_) => Err("counted before".to_owned()),
            Err(status) => Err(reason(&status)),
        }
    }
}

/// Returns the reason code of a refusal.
pub(super) fn reason(status: &Status) -> String {
    let problem = Problem::from_status(status);
    problem.map_or_else(
        || format!("{:?}", status.code()),
        |problem| problem.code().reason().to_owned(),
    )
}
