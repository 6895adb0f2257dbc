//! The role of an adapter whose system is a BFT chain. Floors, the verdict on a ban, the search for
//! evidence and the alarms are written once, on top of it.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{MemberId, Word};

/// A chain as the agent's own node sees it. None of its methods has an effect.
#[async_trait]
pub(crate) trait Chain: Send + Sync + fmt::Debug {
    /// Reads the own node. It is called about once a second, and four times a second after a ban.
    async fn state(&self, deadline: Duration) -> Result<ChainState, String>;

    /// Returns the conflicting signatures of the recent past, each until it is too old to matter.
    /// The adapter has verified them. It is called about once a second.
    async fn conflicts(&self, deadline: Duration) -> Vec<Conflict>;

    /// Returns the peers of another member's node, if that node tells them.
    async fn peers_of(&self, member: &MemberId, deadline: Duration) -> Option<Vec<Peer>>;

    /// Describes the stall in `state`: who is missing, and what is tried or why nothing is.
    async fn explain_stall(&self, state: &ChainState, deadline: Duration) -> String;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChainState {
    /// The height of the newest block.
    pub(crate) height: u64,
    /// The time since that block.
    pub(crate) age: Duration,
    /// The usual time between two blocks.
    pub(crate) block_time: Duration,
    /// The age from which the next block is overdue, even if some proposers are absent. `None` while
    /// no block is due, as on a chain that waits for transactions.
    pub(crate) overdue_at: Option<Duration>,
    /// The whole validator set, or nothing if the node does not tell it.
    pub(crate) validators: Vec<Validator>,
    /// The peers that relay for the node.
    pub(crate) peers: Vec<Peer>,
    pub(crate) peer_minimum: Option<PeerMinimum>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Validator {
    pub(crate) name: ValidatorName,
    pub(crate) power: u64,
    /// The highest block for which the own node has seen it vote. `None` is unknown.
    pub(crate) voted: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ValidatorName {
    Member(MemberId),
    /// A validator outside the charter, by its key or address.
    Foreign(Word),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    pub(crate) member: Option<MemberId>,
}

/// The peers without which a starting node does not join consensus.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerMinimum {
    /// The setting's name in the node's configuration.
    pub(crate) setting: &'static str,
    pub(crate) count: usize,
    /// The connections that the node counts beside [`ChainState::peers`], and that no ban cuts.
    pub(crate) local: usize,
}

/// Two conflicting messages that one key has signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Conflict {
    pub(crate) signer: ValidatorName,
    pub(crate) height: u64,
    /// The bytes that `[evidence]` accepts, which are the same on every agent. `None` for two
    /// proposals, which a restarted honest validator signs too.
    pub(crate) evidence: Option<Vec<u8>>,
}
