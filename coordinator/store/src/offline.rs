//! Access to a store without Raft, for `quorate recover`: reads a stopped coordinator's leaves, and
//! writes the store of a new incarnation.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use quorate_attest::id::Origin;
use quorate_attest::key::VerifierKey;
use quorate_attest::merkle::Frontier;
use quorate_core::{Effect, Machine, MachineVersion};
use redb::{Database, ReadableDatabase, ReadableTable};

use crate::disk::{Disk, StoreFile};
use crate::fault::Fault;
use crate::leaves::file::encode_frontier;
use crate::leaves::read_frontier;
use crate::snapshot::{SnapshotHeader, digest, head_of, read_stored_header};
use crate::store::{CreateError, OpenError, found, open_file};
use crate::table::leaf::{LEAF, LeafTables, NODE};
use crate::table::meta::{self, META};
use crate::table::{log, snapshot};
use crate::types::{
    EntryPayload, LogId, Membership, NodeId, PeerNode, SnapshotMeta, StoredMembership, Vote,
};

/// The bytes of leaves that are written in one transaction.
const BATCH_BYTES: usize = 16 << 20;

/// The store of a stopped coordinator. It stays locked while this value lives.
pub struct Stopped {
    leaves: Database,
    /// The leaves that the Raft log adds to the stored ones. They may be uncommitted.
    tail: Vec<Vec<u8>>,
    replayed: Result<Machine, OpenError>,
}

impl Stopped {
    /// Opens the leaves and replays the Raft log, because leaves are written without fsync.
    ///
    /// # Errors
    /// `leaves.redb` is locked, missing, damaged or foreign. See [`Self::machine`] for `raft.redb`.
    pub fn open(disk: &Disk, origin: &Origin, node_id: NodeId) -> Result<Self, OpenError> {
        let leaves = open_file(disk, StoreFile::Leaves, origin, node_id)?;
        let stored = read_frontier(&leaves)?.size().get();
        let mut tail = Vec::new();
        let replayed = match open_file(disk, StoreFile::Raft, origin, node_id) {
            Err(locked @ OpenError::Locked { .. }) => return Err(locked),
            Err(error) => Err(error),
            Ok(raft) => replay(&raft, stored, &mut tail).map_err(OpenError::from),
        };
        Ok(Self { leaves, tail, replayed })
    }

    /// Returns the state after the last entry of the Raft log, committed or not.
    ///
    /// # Errors
    /// `raft.redb` is unusable, so only the stored leaves are available.
    pub fn machine(&self) -> Result<&Machine, &OpenError> {
        self.replayed.as_ref()
    }

    /// Passes each entry of the decision log to `visit`, in order and unverified, until it breaks.
    pub fn each_entry(&self, mut visit: impl FnMut(&[u8]) -> ControlFlow<()>) -> Result<(), Fault> {
        let read = |source: redb::Error| Fault::read(StoreFile::Leaves, source);
        let transaction = self.leaves.begin_read().map_err(|e| read(e.into()))?;
        let table = transaction.open_table(LEAF).map_err(|e| read(e.into()))?;
        for row in table.iter().map_err(|e| read(e.into()))? {
            if visit(row.map_err(|e| read(e.into()))?.1.value()).is_break() {
                return Ok(());
            }
        }
        let _ended = self.tail.iter().try_for_each(|entry| visit(entry));
        Ok(())
    }
}

/// Applies the Raft log to its snapshot, and adds the leaves from index `stored` on to `tail`.
fn replay(raft: &Database, stored: u64, tail: &mut Vec<Vec<u8>>) -> Result<Machine, Fault> {
    let read = |source: redb::Error| Fault::read(StoreFile::Raft, source);
    let header = read_stored_header(raft)?;
    let covered = header.as_ref().and_then(|header| header.meta.last_log_id).map(|id| id.index);
    let transaction = raft.begin_read().map_err(|e| read(e.into()))?;
    let mut machine = Machine::new();
    if header.is_some() {
        let rows = transaction.open_table(snapshot::SNAPSHOT).map_err(|e| read(e.into()))?;
        let mut state = Vec::new();
        for row in rows.iter().map_err(|e| read(e.into()))? {
            state.extend_from_slice(row.map_err(|e| read(e.into()))?.1.value());
        }
        machine = Machine::restore(&state).map_err(|refused| Fault::Snapshot {
            index: covered.unwrap_or(0),
            reason: refused.to_string(),
        })?;
    }
    let entries = log::load(&transaction.open_table(log::LOG).map_err(|e| read(e.into()))?)?;
    for entry in entries.into_iter().filter(|entry| Some(entry.log_id.index) > covered) {
        let EntryPayload::Normal(proposed) = entry.payload else { continue };
        let (command, index) = (proposed.command().clone(), entry.log_id.index);
        if command.version > MachineVersion::SUPPORTED {
            let (needed, supported) = (command.version.0, MachineVersion::SUPPORTED.0);
            return Err(Fault::MachineVersion { index, needed, supported });
        }
        let at = quorate_core::LogId { term: entry.log_id.leader_id.term, index };
        for effect in machine.apply(at, command).effects {
            if let Effect::Leaf { index, bytes } = effect
                && index.get() == stored + tail.len() as u64
            {
                tail.push(bytes);
            }
        }
    }
    Ok(machine)
}

/// A store that starts from a snapshot, while it is written. Coordinators that write the same leaves
/// and state form one Raft group.
pub struct Seeded {
    disk: Disk,
    raft: Database,
    leaves: Database,
    frontier: Frontier,
    batch: Vec<Vec<u8>>,
    batch_bytes: usize,
}

impl Seeded {
    /// Creates the three files in an empty directory.
    ///
    /// # Errors
    /// A file exists, or the disk failed.
    pub fn create(
        disk: Disk,
        origin: &Origin,
        node_id: NodeId,
        signer: &VerifierKey,
    ) -> Result<Self, CreateError> {
        let create = |file| -> Result<Database, CreateError> {
            let created = disk.create(file);
            let database =
                created.map_err(|source| CreateError::File { file, source: Box::new(source) })?;
            found(&database, file, origin, node_id, signer)?;
            Ok(database)
        };
        let (raft, leaves) = (create(StoreFile::Raft)?, create(StoreFile::Leaves)?);
        drop(create(StoreFile::SignOnce)?);
        let frontier = Frontier::new();
        Ok(Self { disk, raft, leaves, frontier, batch: Vec::new(), batch_bytes: 0 })
    }

    /// Appends the next entry of the decision log.
    pub fn append(&mut self, entry: &[u8]) -> Result<(), Fault> {
        self.batch.push(entry.to_vec());
        self.batch_bytes += entry.len();
        if self.batch_bytes < BATCH_BYTES { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> Result<(), Fault> {
        let file = StoreFile::Leaves;
        let write = |source: redb::Error| Fault::write(file, source);
        let transaction = self.leaves.begin_write().map_err(|e| write(e.into()))?;
        {
            let mut tables = LeafTables {
                leaf: transaction.open_table(LEAF).map_err(|e| write(e.into()))?,
                node: transaction.open_table(NODE).map_err(|e| write(e.into()))?,
            };
            for entry in self.batch.drain(..) {
                let index = self.frontier.size().get();
                tables.append(&mut self.frontier, index, &entry)?;
            }
            let mut table = transaction.open_table(META).map_err(|e| write(e.into()))?;
            meta::put(&mut table, file, meta::KEY_FRONTIER, &encode_frontier(&self.frontier))?;
        }
        self.batch_bytes = 0;
        transaction.commit().map_err(|e| write(e.into()))
    }

    /// Writes `machine` as the snapshot of Raft entry 1, whose voters are `roster` (id and key name).
    /// The store is durable when this returns.
    ///
    /// # Errors
    /// The entries do not give the machine's root, the roster is empty, or the disk failed.
    pub fn finish(
        mut self,
        machine: &Machine,
        roster: BTreeMap<NodeId, String>,
    ) -> Result<(), CreateError> {
        self.flush()?;
        let (head, stored) = (head_of(machine), self.frontier.root());
        if head.root != stored {
            let size = head.size.get();
            return Err(Fault::RootDiffers { size, stored, machine: head.root }.into());
        }
        let last = LogId::new_term_index(1, 1);
        let voters: BTreeSet<NodeId> = roster.keys().copied().collect();
        let Some(first) = voters.first() else {
            let reason = "the roster is empty".to_owned();
            return Err(Fault::Snapshot { index: last.index, reason }.into());
        };
        // Term 1 had no leader. Its vote only has to be equal on all coordinators.
        let vote = Vote::new(1, *first);
        let nodes: BTreeMap<NodeId, PeerNode> =
            roster.into_iter().map(|(id, name)| (id, PeerNode { name })).collect();
        let membership = Membership::new(vec![voters], nodes)
            .map_err(|error| Fault::Snapshot { index: last.index, reason: error.to_string() })?;
        let state = machine.snapshot();
        let header = SnapshotHeader {
            meta: SnapshotMeta {
                last_log_id: Some(last),
                last_membership: StoredMembership::new(Some(last), membership),
            },
            state_bytes: state.len() as u64,
            state_digest: digest(&state),
            leaves: head.size.get(),
            root: head.root,
        };
        let file = StoreFile::Raft;
        let write = |source: redb::Error| Fault::write(file, source);
        let transaction = self.raft.begin_write().map_err(|e| write(e.into()))?;
        {
            let mut rows =
                transaction.open_table(snapshot::SNAPSHOT).map_err(|e| write(e.into()))?;
            snapshot::replace(&mut rows, &state)?;
            let mut table = transaction.open_table(META).map_err(|e| write(e.into()))?;
            meta::put_record(&mut table, file, meta::KEY_SNAPSHOT, &header)?;
            meta::put_record(&mut table, file, meta::KEY_VOTE, &vote)?;
            meta::put_record(&mut table, file, meta::KEY_PURGED, &last)?;
            meta::put_record(&mut table, file, meta::KEY_COMMITTED, &last)?;
        }
        transaction.commit().map_err(|e| write(e.into()))?;
        Ok(self.disk.sync_directory()?)
    }
}
