//! Faults: local errors that stop this replica, such as a failed disk, a corrupt file or a stopped
//! Raft core.
//!
//! Unlike a `Rejection`, a fault is not replicated. It is never retried: after a failed fsync the
//! disk's content is unknown, even if a second fsync succeeds. The first fault is returned to every
//! waiter, nothing is acknowledged afterwards, and the process exits with code 1. This protects
//! *acknowledged-never-lost* and *sign-once*.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::merkle::Hash;
use tokio::sync::watch;

use crate::codec::CodecError;
use crate::disk::StoreFile;

/// The disk operation that failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Action {
    /// Beginning, filling or committing a write transaction.
    #[display("written")]
    Write,
    /// Reading rows that must be there.
    #[display("read")]
    Read,
}

/// The reason why this replica stops. Its message is the last one in the log.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum Fault {
    /// The first error of any read, write or fsync.
    #[error("{file} could not be {action}: {source}")]
    Disk {
        file: StoreFile,
        action: Action,
        /// The error of redb or the operating system.
        source: redb::Error,
    },
    /// A commit neither succeeded nor failed in time.
    #[error("{file} made no progress for {} s in one commit", waited.as_secs())]
    Stalled {
        /// The file whose writer hangs.
        file: StoreFile,
        /// The commit's duration so far.
        waited: Duration,
    },
    #[error("{file} holds a {row} that does not decode: {source}")]
    Undecodable { file: StoreFile, row: String, source: CodecError },
    #[error("{file} is missing {row}")]
    Missing {
        /// The file that should hold the row.
        file: StoreFile,
        row: String,
    },
    /// A leaf was produced a second time with other bytes: this replica diverged from its past.
    #[error("leaf {index} on disk differs from the one that the state machine produced")]
    LeafChanged { index: u64 },
    #[error("leaf {index} is corrupt: it does not match its stored hash")]
    LeafDamaged { index: u64 },
    /// A leaf was produced out of order.
    #[error("leaf {index} was produced while the log of leaves ends at {size}")]
    LeafGap {
        index: u64,
        /// The number of leaves stored so far.
        size: u64,
    },
    #[error("the {size} stored leaves have the root {stored}, the state machine has {machine}")]
    RootDiffers {
        /// The tree size at which both were computed.
        size: u64,
        /// The root over the stored leaves.
        stored: Hash,
        /// The root in the machine's state.
        machine: Hash,
    },
    /// A committed entry needs a newer binary. Continuing would fork the state.
    #[error(
        "entry {index} needs rules version {needed}, but this binary supports {supported}; \
         upgrade it"
    )]
    MachineVersion {
        /// The log index of the entry.
        index: u64,
        /// The version the entry asks for.
        needed: u32,
        /// The highest version this binary can apply.
        supported: u32,
    },
    #[error("the snapshot at log index {index} cannot be restored: {reason}")]
    Snapshot {
        /// The log index the snapshot covers.
        index: u64,
        reason: String,
    },
    /// The task that owns the state machine ended by a panic.
    #[error("the task that owns the state machine ended")]
    MachineEnded,
    /// A writer thread ended by a panic.
    #[error("the thread that writes {file} ended")]
    WriterEnded {
        /// The file it wrote.
        file: StoreFile,
    },
    /// openraft's core ended or reported a fatal condition; raised by the coordinator.
    #[error("Raft stopped: {reason}")]
    Raft {
        /// openraft's error.
        reason: String,
    },
}

impl Fault {
    pub(crate) fn write(file: StoreFile, source: impl Into<redb::Error>) -> Self {
        Fault::Disk { file, action: Action::Write, source: source.into() }
    }

    pub(crate) fn read(file: StoreFile, source: impl Into<redb::Error>) -> Self {
        Fault::Disk { file, action: Action::Read, source: source.into() }
    }
}

/// The cell to which all parts of a store report faults. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct FaultCell {
    first: watch::Sender<Option<Arc<Fault>>>,
}

impl FaultCell {
    /// Creates an empty cell.
    pub fn new() -> Self {
        Self::default()
    }

    /// Reports a fault and returns the first one. Later faults are usually its consequences.
    pub fn raise(&self, fault: Fault) -> Arc<Fault> {
        let fault = Arc::new(fault);
        let mut first = Arc::clone(&fault);
        let raised = self.first.send_if_modified(|slot| match slot {
            Some(earlier) => {
                first = Arc::clone(earlier);
                false
            }
            None => {
                *slot = Some(Arc::clone(&fault));
                true
            }
        });
        if raised {
            tracing::error!(fault = %first, "this replica stops");
        }
        first
    }

    /// Returns the fault, if there is one.
    pub fn get(&self) -> Option<Arc<Fault>> {
        self.first.borrow().clone()
    }

    /// Checks for a fault. Call it before every acknowledgement.
    pub fn check(&self) -> Result<(), Arc<Fault>> {
        self.get().map_or(Ok(()), Err)
    }

    /// Returns a watch that resolves at the first fault.
    pub fn watch(&self) -> FaultWatch {
        FaultWatch { first: self.first.subscribe() }
    }
}

/// Resolves when this replica has to stop.
#[derive(Debug, Clone)]
pub struct FaultWatch {
    first: watch::Receiver<Option<Arc<Fault>>>,
}

impl FaultWatch {
    /// Waits for the first fault. Never resolves if the store is closed in order.
    pub async fn wait(&mut self) -> Arc<Fault> {
        match self.first.wait_for(Option::is_some).await {
            Ok(slot) => match slot.as_ref() {
                Some(fault) => Arc::clone(fault),
                None => unreachable!("wait_for returned a value its predicate refuses"),
            },
            // Every cell is gone: the store was closed and nothing can fail any more.
            Err(_) => std::future::pending().await,
        }
    }

    /// Returns the fault, if there is one already.
    pub fn get(&self) -> Option<Arc<Fault>> {
        self.first.borrow().clone()
    }
}

/// Wraps a fault in the `io::Error` that openraft expects.
pub(crate) fn to_io(fault: &Arc<Fault>) -> io::Error {
    io::Error::other(Arc::clone(fault))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_fault_wins_and_wakes_every_watch() {
        let cell = FaultCell::new();
        let mut watch = cell.watch();
        assert!(cell.check().is_ok());
        cell.raise(Fault::LeafChanged { index: 7 });
        let counted = cell.raise(Fault::MachineEnded);
        assert!(matches!(*counted, Fault::LeafChanged { index: 7 }));
        assert!(matches!(*watch.wait().await, Fault::LeafChanged { index: 7 }));
        assert!(cell.check().is_err());
    }
}
