//! The generations of the Ledger, which has no releases and reports no version.
//!
//! They differ in what a restart and a recovery do, so each is recognised by a call that changes nothing:
//!
//! | | commits | sign | a start | a lost quorum |
//! |--|--|--|--|--|
//! | A | before bbe6625 | no `GetBlindingKeyRehashStatus` | empties the node | cannot be recovered |
//! | A2 | bbe6625 to 5a5ebea | `Vote` ignores its region | keeps the data | see [`raft`](super::raft) |
//! | A3 | d2a7404 to 6ea567d | `Vote` checks its region | keeps the data | cannot be recovered |
//! | B | from 91a15eb | `GetNodeInfo` has a state | keeps the data | cannot be recovered |
//!
//! A node counts as one that keeps its data only on an answer that version A cannot give.

use std::path::Path;
use std::time::Duration;

use quorate_member::transport::Failure;
use quorate_proto::foreign::ledger::{GetNodeInfoResponse, RaftLogId};
use tonic::Code;

use super::client::Client;

/// A generation of the Ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(super) enum Version {
    /// One Raft group, whose state is not read again at a start.
    A,
    /// One Raft group.
    A2,
    /// A group for each region, of which only the system's own is replicated.
    A3,
    /// A group for each region, organisation and vault, in a consensus engine of its own.
    B,
}

impl Version {
    /// Tells the version of a stopped node by its files. Those of A3 look like those of A2.
    pub(super) fn on_disk(directory: &Path) -> Option<Self> {
        let signs = [("cluster_id", Self::B), ("raft.db", Self::A), ("global/raft.db", Self::A2)];
        signs.into_iter().find(|(file, _)| directory.join(file).exists()).map(|(_, it)| it)
    }

    /// Explains why no survivor of this version can go on alone.
    pub(super) fn cannot_be_recovered(self) -> Option<String> {
        let why = match self {
            Self::A2 => return None,
            Self::A => "it empties itself at every start",
            Self::A3 => "it does not replicate its vaults",
            Self::B => "it has no forced change of its members",
        };
        Some(format!(
            "version {self} of the Ledger cannot be recovered from a lost quorum: {why}. Only the \
             commits bbe6625 to 5a5ebea can"
        ))
    }
}

impl Client {
    /// Tells the version of a running node, and at A2 the end of its log if it `has_log`.
    ///
    /// A node without a log would grant the vote, and then found no cluster, so it is not asked for one.
    pub(super) async fn version(
        &self,
        node: &GetNodeInfoResponse,
        has_log: bool,
        deadline: Duration,
    ) -> Result<(Version, Option<RaftLogId>), String> {
        if !node.state.is_empty() {
            return Ok((Version::B, None));
        }
        match self.rehash_status(deadline).await {
            Ok(()) if has_log => {}
            Ok(()) => return Ok((Version::A2, None)),
            // A proxy may refuse the call.
            Err(Failure::Status { code: Code::Unimplemented, .. } | Failure::Denied(_)) => {
                return Ok((Version::A, None));
            }
            Err(failure) => return Err(failure.to_string()),
        }
        Ok(match self.losing_vote(deadline).await {
            Err(Failure::Status { code: Code::InvalidArgument, .. }) => (Version::A3, None),
            answer => (Version::A2, answer.ok().and_then(|it| it.last_log_id)),
        })
    }
}
