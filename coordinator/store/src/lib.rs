//! A coordinator's storage: the Raft log and state machine on redb, the leaves of the decision log,
//! and the sign-once store. This crate does not use the network and makes no decisions.
//!
//! Each module imports only from those before it:
//!
//! * [`runtime`], [`disk`]: the async runtime, the three files and their quota.
//! * [`types`], [`codec`]: openraft's types and their encoding for disk and wire.
//! * [`fault`]: the errors that stop this replica.
//! * `table`, `writer`: the redb tables, and one queue per file with one fsync per batch.
//! * [`leaves`], `raft_log`: the decision log and the Raft log.
//! * [`snapshot`], [`state_machine`]: snapshots refer to leaves instead of copying them.
//! * [`sign_once`]: the heads this coordinator signed, so that it never signs a conflicting one.
//! * [`store`]: created by `init` and opened by `run`.
//! * [`offline`]: read and written by `recover`.

pub mod codec;
pub mod disk;
pub mod fault;
pub mod leaves;
pub mod offline;
mod raft_log;
pub mod runtime;
pub mod sign_once;
pub mod snapshot;
pub mod state_machine;
pub mod store;
mod table;
pub mod types;
mod writer;

pub use codec::snapshot::{LEAF_BYTES_MAX, ROW_BYTES as SNAPSHOT_CHUNK_BYTES_MAX};
pub use disk::quota::{Quota, StoreUsage};
pub use disk::{Disk, StoreFile};
pub use fault::{Fault, FaultCell, FaultWatch};
pub use leaves::{Leaves, LeavesError, LeavesView};
pub use raft_log::{LogReader, LogSize, LogStore};
pub use sign_once::{HeadRequest, SignOnce, SignRefused};
pub use snapshot::{
    Incoming, Outgoing, Snapshot, SnapshotChunk, SnapshotData, SnapshotHeader, SnapshotReceiver,
    SnapshotRefused,
};
pub use state_machine::StateMachine;
pub use state_machine::owner::{MachineHandle, Raised};
pub use store::{CreateError, OpenError, OpenOptions, Store, StoreGuard};
pub use table::meta::FORMAT;
pub use types::{
    Answer, CommandTooLarge, Entry, EntryPayload, LeaderId, LogId, Membership, NodeId, PeerNode,
    Proposed, Reply, SnapshotMeta, StoredMembership, TypeConfig, Vote,
};
pub use writer::stall::STALL_MAX;
pub use writer::{CommitObserver, WriterMode};
