//! openraft's types, aliased in one place.
//!
//! Outside this crate and the coordinator's `raft/` and `handle/` no file names an openraft type.
//! `leader_id_std` is deliberate: with openraft's default two leaders could share a term.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use openraft::alias;
use quorate_attest::number::LeafIndex;
use quorate_core::{Command, Outcome, Rejection};

use crate::runtime::Runtime;

openraft::declare_raft_types!(
    /// The types Quorate runs openraft with.
    pub TypeConfig:
        D = Proposed,
        R = Reply,
        Node = PeerNode,
        LeaderId = openraft::impls::leader_id_std::LeaderId<Self::Term, Self::NodeId>,
        AsyncRuntime = Runtime,
);

/// The largest encoded command in bytes. The longest signed charter fits.
pub const COMMAND_BYTES_MAX: usize = 1_000 << 10;

/// A coordinator's id. Allocated once, never reused.
pub type NodeId = u64;
/// Term and index of an entry.
pub type LogId = alias::LogIdOf<TypeConfig>;
/// A candidate or leader: term and node.
pub type LeaderId = alias::LeaderIdOf<TypeConfig>;
/// Raft's vote, never a validator's.
pub type Vote = alias::VoteOf<TypeConfig>;
/// A log entry: blank, a membership, or one command.
pub type Entry = alias::EntryOf<TypeConfig>;
/// An entry's payload.
pub type EntryPayload = alias::EntryPayloadOf<TypeConfig>;
/// The voters (two sets while joint) and learners.
pub type Membership = openraft::Membership<NodeId, PeerNode>;
/// A membership and the entry it came from.
pub type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
/// A snapshot's metadata.
pub type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;

/// A coordinator in Raft's membership, identified by its key name.
///
/// Addresses are only configuration, and the TLS certificate proves identity, so a wrong address
/// cannot become a wrong peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerNode {
    /// `<network>/coordinator/<id>`; empty only in openraft's own tests.
    pub name: String,
}

/// A command with its encoding, which is computed once and used for disk and peers. Cheap to clone.
#[derive(Clone, derive_more::Display)]
#[display("{}", self.inner.command)]
pub struct Proposed {
    inner: Arc<Inner>,
}

struct Inner {
    command: Command,
    bytes: Vec<u8>,
}

/// A command that no entry can carry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the command takes {bytes} bytes, the limit is {COMMAND_BYTES_MAX}")]
pub struct CommandTooLarge {
    /// The encoded size.
    pub bytes: usize,
}

impl Proposed {
    /// Encodes `command` for the log.
    ///
    /// # Errors
    /// [`CommandTooLarge`] above [`COMMAND_BYTES_MAX`]: a larger one could stop replication.
    pub fn new(command: Command) -> Result<Self, CommandTooLarge> {
        let bytes = command.encode();
        if bytes.len() > COMMAND_BYTES_MAX {
            return Err(CommandTooLarge { bytes: bytes.len() });
        }
        Ok(Self { inner: Arc::new(Inner { command, bytes }) })
    }

    /// Returns the pair of a command and the bytes it was decoded from; the caller has compared
    /// them.
    pub(crate) fn decoded(command: Command, bytes: &[u8]) -> Self {
        Self { inner: Arc::new(Inner { command, bytes: bytes.to_vec() }) }
    }

    /// Returns the command.
    pub fn command(&self) -> &Command {
        &self.inner.command
    }

    /// Returns the canonical encoding of the command.
    pub fn bytes(&self) -> &[u8] {
        &self.inner.bytes
    }
}

impl PartialEq for Proposed {
    fn eq(&self, other: &Self) -> bool {
        self.inner.bytes == other.inner.bytes
    }
}

impl Eq for Proposed {}

impl fmt::Debug for Proposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposed({})", self.inner.command)
    }
}

/// The reply to the proposer of an entry.
#[derive(Debug, Clone)]
pub enum Reply {
    /// A blank entry, or a membership change: nothing for the decision machine.
    Nothing,
    /// The state machine's answer, which may be a rejection.
    Answer(Box<Answer>),
}

/// The state machine's answer to one command.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The outcome or rejection.
    pub outcome: Result<Outcome, Rejection>,
    /// The leaves this command added to the decision log; empty if none.
    pub leaves: Range<u64>,
}

impl Answer {
    /// Returns the index of the first leaf this command added.
    pub fn first_leaf(&self) -> Option<LeafIndex> {
        if self.leaves.is_empty() { None } else { LeafIndex::new(self.leaves.start).ok() }
    }
}
