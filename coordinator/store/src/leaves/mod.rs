//! Reading the decision log: leaves, Merkle nodes, and the size that was applied.
//!
//! The file may hold more leaves than this replica has applied again since its start; readers see
//! only what was applied. Reads never block the writer: each sees one consistent moment.

pub(crate) mod file;

use std::ops::Range;
use std::sync::{Arc, Weak};

use quorate_attest::merkle::{Frontier, Hash, HashReader, Head, leaf_hash, root_at};
use quorate_attest::number::TreeSize;
use redb::{Database, ReadOnlyTable, ReadableDatabase, ReadableTable};
use tokio::sync::watch;

use crate::disk::StoreFile;
use crate::fault::{Fault, FaultCell};
use crate::leaves::file::decode_frontier;
use crate::table::leaf::{LEAF, NODE, place};
use crate::table::meta::{self, META};

/// A handle for reading leaves. Cheap to clone; does not keep the file open.
#[derive(Debug, Clone)]
pub struct Leaves {
    database: Weak<Database>,
    applied: watch::Receiver<u64>,
    fault: FaultCell,
}

/// An error from reading leaves.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LeavesError {
    /// The store was closed.
    #[error("the store is closed")]
    Closed,
    /// This replica stopped.
    #[error(transparent)]
    Fault(#[from] Arc<Fault>),
}

impl LeavesError {
    /// Converts to a fault: inside the store, a closed file must not be used.
    pub(crate) fn into_fault(self, cell: &FaultCell) -> Arc<Fault> {
        match self {
            LeavesError::Closed => cell.raise(Fault::WriterEnded { file: StoreFile::Leaves }),
            LeavesError::Fault(fault) => fault,
        }
    }
}

impl Leaves {
    pub(crate) fn new(
        database: Weak<Database>,
        applied: watch::Receiver<u64>,
        fault: FaultCell,
    ) -> Self {
        Self { database, applied, fault }
    }

    /// Returns the number of leaves this replica has applied.
    pub fn size(&self) -> TreeSize {
        TreeSize::new(*self.applied.borrow()).unwrap_or(TreeSize::MAX)
    }

    /// Returns a watch of the number of applied leaves. They are readable before it changes.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.applied.clone()
    }

    /// Returns a consistent view of everything applied so far.
    ///
    /// # Errors
    /// [`LeavesError::Closed`] after the store was closed, the fault if the disk failed.
    pub fn view(&self) -> Result<LeavesView, LeavesError> {
        // The size first: the view may then hold more leaves, never fewer.
        let size = *self.applied.borrow();
        self.view_of(size)
    }

    /// Returns a view of all stored leaves, including those not yet re-applied since the start.
    pub fn stored(&self) -> Result<LeavesView, LeavesError> {
        self.view_of(self.frontier()?.size().get())
    }

    /// Returns the bytes of one leaf; `None` if it is not applied yet.
    pub fn get(&self, index: u64) -> Result<Option<Vec<u8>>, LeavesError> {
        self.view()?.get(index)
    }

    /// Returns the frontier over everything stored, applied again or not.
    pub(crate) fn frontier(&self) -> Result<Frontier, LeavesError> {
        self.fault.check()?;
        let database = self.database.upgrade().ok_or(LeavesError::Closed)?;
        read_frontier(&database).map_err(|fault| self.fault.raise(fault).into())
    }

    pub(crate) fn view_of(&self, size: u64) -> Result<LeavesView, LeavesError> {
        self.fault.check()?;
        let database = self.database.upgrade().ok_or(LeavesError::Closed)?;
        let open = || -> Result<LeavesView, redb::Error> {
            let transaction = database.begin_read()?;
            let leaf = transaction.open_table(LEAF)?;
            let node = transaction.open_table(NODE)?;
            Ok(LeavesView { size, leaf, node, fault: self.fault.clone() })
        };
        open().map_err(|source| self.fault.raise(Fault::read(StoreFile::Leaves, source)).into())
    }
}

/// Returns the stored frontier; that of the empty log if no leaf was ever stored.
pub(crate) fn read_frontier(database: &Database) -> Result<Frontier, Fault> {
    let read = |source: redb::Error| Fault::read(StoreFile::Leaves, source);
    let transaction = database.begin_read().map_err(|source| read(source.into()))?;
    let table = transaction.open_table(META).map_err(|source| read(source.into()))?;
    match meta::get(&table, StoreFile::Leaves, meta::KEY_FRONTIER)? {
        Some(bytes) => decode_frontier(&bytes),
        None => Ok(Frontier::new()),
    }
}

/// The decision log at one moment: its first `size` leaves and their nodes.
pub struct LeavesView {
    size: u64,
    leaf: ReadOnlyTable<u64, &'static [u8]>,
    node: ReadOnlyTable<(u8, u64), &'static [u8; 32]>,
    fault: FaultCell,
}

impl std::fmt::Debug for LeavesView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LeavesView").field("size", &self.size).finish_non_exhaustive()
    }
}

impl LeavesView {
    /// Returns the number of leaves in this view.
    pub fn size(&self) -> TreeSize {
        TreeSize::new(self.size).unwrap_or(TreeSize::MAX)
    }

    /// Returns the bytes of one leaf; `None` at or beyond the size.
    pub fn get(&self, index: u64) -> Result<Option<Vec<u8>>, LeavesError> {
        if index >= self.size {
            return Ok(None);
        }
        match self.leaf.get(index) {
            Ok(Some(leaf)) => {
                let hash = self.node.get(place(0, index)).map_err(|source| self.failed(source))?;
                self.whole(index, leaf.value(), hash.map(|hash| *hash.value())).map(Some)
            }
            Ok(None) => Err(self.missing(index)),
            Err(source) => Err(self.failed(source)),
        }
    }

    /// Returns the leaves of `range` from its start, until `bytes_max` bytes are reached; at least
    /// one unless the range is empty or beyond the size.
    pub fn range(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<(u64, Vec<u8>)>, LeavesError> {
        let range = range.start..range.end.min(self.size);
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let mut leaves: Vec<(u64, Vec<u8>)> = Vec::new();
        let mut bytes = 0_usize;
        let mut rows = self.leaf.range(range.clone()).map_err(|source| self.failed(source))?;
        // The leaves' hashes lie in the same order, between the nodes above them.
        let nodes = self.node.range(place(0, range.start)..place(0, range.end));
        let mut nodes = nodes.map_err(|source| self.failed(source))?;
        for expected in range {
            let row = rows.next().ok_or_else(|| self.missing(expected))?;
            let (index, leaf) = row.map_err(|source| self.failed(source))?;
            if index.value() != expected {
                return Err(self.missing(expected));
            }
            bytes = bytes.saturating_add(leaf.value().len());
            if !leaves.is_empty() && bytes > bytes_max {
                break;
            }
            let at = place(0, expected);
            let node = nodes.find(|row| !row.as_ref().is_ok_and(|(key, _)| key.value() < at));
            let node = node.transpose().map_err(|source| self.failed(source))?;
            let hash = node.filter(|(key, _)| key.value() == at).map(|(_, hash)| *hash.value());
            leaves.push((expected, self.whole(expected, leaf.value(), hash)?));
        }
        Ok(leaves)
    }

    /// Returns this view's size and root, from the stored nodes.
    pub fn head(&self) -> Result<Head, LeavesError> {
        let size = self.size();
        let root = root_at(self, size).map_err(|missing| {
            let row = format!("a node of the tree ({missing})");
            self.fault.raise(Fault::Missing { file: StoreFile::Leaves, row })
        })?;
        Ok(Head { size, root })
    }

    /// Returns the leaf's bytes after checking them against its stored hash.
    fn whole(
        &self,
        index: u64,
        leaf: &[u8],
        hash: Option<[u8; 32]>,
    ) -> Result<Vec<u8>, LeavesError> {
        if hash.as_ref() == Some(leaf_hash(leaf).as_bytes()) {
            return Ok(leaf.to_vec());
        }
        Err(self.fault.raise(Fault::LeafDamaged { index }).into())
    }

    fn missing(&self, index: u64) -> LeavesError {
        let row = format!("leaf {index}");
        self.fault.raise(Fault::Missing { file: StoreFile::Leaves, row }).into()
    }

    fn failed(&self, source: redb::StorageError) -> LeavesError {
        self.fault.raise(Fault::read(StoreFile::Leaves, source)).into()
    }
}

/// The roots of full subtrees, as `attest` needs them for proofs. A node that is missing or cannot
/// be read is `None`: no proof is made from it; a failing disk also raises the fault.
impl HashReader for LeavesView {
    fn hash(&self, level: u8, index: u64) -> Option<Hash> {
        let end = index.checked_add(1)?.checked_shl(u32::from(level))?;
        if end >> level != index + 1 || end > self.size {
            return None;
        }
        match self.node.get(place(level, index)) {
            Ok(node) => node.map(|node| Hash::from_bytes(*node.value())),
            Err(source) => {
                // The caller sees a missing node, and the fault stops the replica.
                drop(self.failed(source));
                None
            }
        }
    }
}
