//! Linearizable reads, on every replica.
//!
//! The leader confirms with a quorum that it leads and names the entry to wait for; this replica
//! waits until it has applied that. Nothing relies on a lease, and so nothing on a clock.

use std::{sync::atomic::Ordering, time::Duration};

use openraft::{
    ReadPolicy,
    errors::{LinearizableReadError, RaftError},
    raft::linearizable_read::{Linearizer, LinearizerOption},
};
use quorate_platform::pace;
use quorate_store::{TypeConfig, codec::ReadLogId};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::Handle;
use crate::transport::peers::Lane;
use quorate_attest::mutant;

/// A linearizable read has to be confirmed within this time.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Of that, a leader waits so long for its majority.
const CONFIRM_WITHIN: Duration = Duration::from_millis(1_500);

/// The reason why a read could not be confirmed as current.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// No leader with a majority confirmed it in time.
    #[error("no leader with a majority confirmed that this is current")]
    NoQuorum,
    /// This replica has stopped.
    #[error("this replica has stopped: {fault}")]
    Faulted {
        /// The fault.
        fault: String,
    },
}

impl Handle {
    /// Waits until everything acknowledged before this call is applied here (linearizable).
    pub async fn current(&self) -> Result<(), ReadError> {
        if mutant::is("stale-read-served-as-fresh") {
            return Ok(());
        }
        if let Some(fault) = self.faulted() {
            return Err(ReadError::Faulted { fault });
        }
        let deadline = Instant::now() + pace::extend(READ_TIMEOUT);
        let index = match self.leader() {
            None => return Err(ReadError::NoQuorum),
            Some(leader) if leader == self.own() => {
                timeout_at(deadline, self.read_index()).await.map_err(|_| ReadError::NoQuorum)??
            }
            Some(leader) => timeout_at(deadline, self.read_index_of(leader))
                .await
                .map_err(|_| ReadError::NoQuorum)?
                .map_err(|error| {
                    tracing::debug!(leader, %error, "no read index from the leader");
                    ReadError::NoQuorum
                })?,
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let linearizer = Linearizer::<TypeConfig>::new(self.own(), *index.log_id(), None, None);
        match linearizer.try_await_ready(self.raft(), Some(left)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ReadError::NoQuorum),
            Err(fatal) => Err(ReadError::Faulted { fault: fatal.to_string() }),
        }
    }

    /// Returns the leader's read index, for a follower that asks.
    pub(crate) async fn leader_read_index(&self) -> Result<ReadLogId, Status> {
        self.read_index().await.map_err(Status::from)
    }

    async fn read_index(&self) -> Result<ReadLogId, ReadError> {
        // Asking the followers renews their leases: one question a second, and a leader that can write
        // nothing would lead for ever.
        if self.stamp().is_none() || self.inner.is_quiet.load(Ordering::Relaxed) {
            return Err(ReadError::NoQuorum);
        }
        let limit = pace::extend(CONFIRM_WITHIN);
        let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(limit);
        match self.raft().get_read_linearizer(option).await {
            Ok(linearizer) => Ok(linearizer.read_log_id()),
            Err(RaftError::APIError(
                LinearizableReadError::ForwardToLeader(_)
                | LinearizableReadError::QuorumNotEnough(_),
            )) => Err(ReadError::NoQuorum),
            Err(RaftError::Fatal(fatal)) => Err(ReadError::Faulted { fault: fatal.to_string() }),
        }
    }

    async fn read_index_of(&self, leader: u64) -> Result<ReadLogId, Status> {
        let mut client = self
            .peers()
            .raft(leader, Lane::Call)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let envelopes = self.peers().envelopes();
        let answer = client.read_index(envelopes.question(leader)).await?.into_inner();
        envelopes.open(leader, &answer).map_err(|refused| Status::unavailable(refused.to_string()))
    }
}
