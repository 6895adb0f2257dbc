//! Snapshots: the state machine's state, and a reference to its leaves.
//!
//! The state is small, while the leaves grow without bound and stay in `leaves.redb`. A snapshot
//! therefore names its leaves by size and root, and a transfer carries only those the receiver
//! lacks:
//!
//! ```text
//! sender    header { what it covers, bytes and digest of the state, size and root of the leaves }
//! receiver  have   { how many leaves it holds }
//! sender    state rows in order, then leaves from `have` on, each chunk about 1 MiB
//! receiver  compares the digest of the state and the root over all leaves, then installs
//! ```
//!
//! A Byzantine sender can forge the rest of the state. The signer compares its ledger with a replay
//! of the leaves before cosigning ([`MachineHandle::restored`](crate::MachineHandle::restored)),
//! which takes too long to do here. Readers verify the remaining state again themselves.
//!
//! A snapshot is invisible until digest and root are verified. A crash during the transfer leaves
//! rows in `incoming`, which the next transfer discards.

mod build;
mod incoming;

use std::sync::Arc;

use quorate_attest::merkle::{Frontier, Head};
use quorate_core::Machine;
use redb::{ReadOnlyTable, ReadableTable};
use tokio::sync::OwnedSemaphorePermit;

pub(crate) use crate::codec::snapshot::digest;
pub use crate::codec::snapshot::{STATE_BYTES_MAX, SnapshotChunk, SnapshotHeader};
pub use build::SnapshotBuilder;
pub(crate) use build::{MachineCopy, read_stored_header, stored};
pub use incoming::{Incoming, SnapshotReceiver, SnapshotRefused};

use crate::codec::snapshot::ROW_BYTES;
use crate::disk::StoreFile;
use crate::fault::{Fault, FaultCell};
use crate::leaves::{LeavesError, LeavesView};
use crate::table::snapshot::rows;
use crate::types::TypeConfig;

/// A snapshot with its data.
pub type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// Returns the size and root of the state machine's decision log, which is empty before the first
/// charter.
pub(crate) fn head_of(machine: &Machine) -> Head {
    let ledger = machine.state().ledger();
    ledger.map_or_else(|| Frontier::new().head(), |ledger| ledger.history().head())
}

/// The data of one snapshot, wherever it comes from. Stays valid while newer ones are written.
pub struct SnapshotData {
    header: SnapshotHeader,
    state: StateSource,
    leaves: LeafSource,
    fault: FaultCell,
}

enum StateSource {
    /// In `raft.redb`, as of the moment the handle was made.
    Stored(ReadOnlyTable<u32, &'static [u8]>),
    /// In memory: just built, or just received.
    Memory(Arc<Vec<u8>>),
}

/// The location of the leaves.
pub(crate) enum LeafSource {
    /// In a log of leaves.
    Applied(Box<LeavesView>),
    /// In `incoming`, from this replica's own size on. The permit keeps other transfers out.
    Received {
        /// Held, never read.
        _turn: OwnedSemaphorePermit,
    },
}

impl std::fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotData").field("header", &self.header).finish_non_exhaustive()
    }
}

impl SnapshotData {
    /// Returns the header, which starts a transfer.
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Converts to openraft's type.
    pub fn into_snapshot(self) -> Snapshot {
        Snapshot { meta: self.header.meta.clone(), snapshot: self }
    }

    /// Returns one row of the state, at most [`ROW_BYTES`]; `None` after the last.
    pub(crate) fn state_row(&self, row: u64) -> Result<Option<Vec<u8>>, Arc<Fault>> {
        if row >= rows(self.header.state_bytes) {
            return Ok(None);
        }
        let missing =
            || Fault::Missing { file: StoreFile::Raft, row: format!("row {row} of the snapshot") };
        let bytes = match &self.state {
            StateSource::Memory(state) => {
                let row = usize::try_from(row).ok();
                row.and_then(|row| state.chunks(ROW_BYTES).nth(row)).map(<[u8]>::to_vec)
            }
            StateSource::Stored(table) => {
                let key = u32::try_from(row).map_err(|_| self.fault.raise(missing()))?;
                let row = table
                    .get(key)
                    .map_err(|source| self.fault.raise(Fault::read(StoreFile::Raft, source)))?;
                row.map(|row| row.value().to_vec())
            }
        };
        bytes.map(Some).ok_or_else(|| self.fault.raise(missing()))
    }

    /// Returns the chunks for a receiver that holds `have` leaves, in order. Read as they are asked
    /// for: no more than one is in memory.
    pub fn outgoing(self, have: u64) -> Outgoing {
        Outgoing { next_row: 0, next_leaf: have, data: self }
    }

    /// Returns the whole state; compared with the header's length and digest.
    pub(crate) fn read_state(&self) -> Result<Vec<u8>, Arc<Fault>> {
        let mut state = Vec::new();
        for row in 0..rows(self.header.state_bytes) {
            state.extend(self.state_row(row)?.unwrap_or_default());
        }
        if state.len() as u64 != self.header.state_bytes
            || digest(&state) != self.header.state_digest
        {
            let row = "a state with the digest in its header".to_owned();
            return Err(self.fault.raise(Fault::Missing { file: StoreFile::Raft, row }));
        }
        Ok(state)
    }

    pub(crate) fn leaves(&self) -> &LeafSource {
        &self.leaves
    }
}

/// A snapshot on its way to another coordinator.
#[derive(Debug)]
pub struct Outgoing {
    data: SnapshotData,
    next_row: u64,
    next_leaf: u64,
}

impl Outgoing {
    /// Returns the next chunk; `None` when everything was taken.
    ///
    /// # Errors
    /// The fault if the disk failed, or the store was closed meanwhile.
    pub fn next_chunk(&mut self) -> Result<Option<SnapshotChunk>, LeavesError> {
        if let Some(row) = self.data.state_row(self.next_row)? {
            self.next_row += 1;
            return Ok(Some(SnapshotChunk::State(row)));
        }
        let LeafSource::Applied(view) = &self.data.leaves else {
            // A snapshot that is not installed yet is not passed on.
            return Ok(None);
        };
        let leaves = view.range(self.next_leaf..self.data.header.leaves, ROW_BYTES)?;
        let Some((first, _)) = leaves.first() else { return Ok(None) };
        let first = *first;
        let leaves: Vec<Vec<u8>> = leaves.into_iter().map(|(_, leaf)| leaf).collect();
        self.next_leaf = first + leaves.len() as u64;
        Ok(Some(SnapshotChunk::Leaves { first, leaves }))
    }
}
