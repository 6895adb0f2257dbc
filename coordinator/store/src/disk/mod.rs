//! A coordinator's three files, and their creation and opening.
//!
//! Each file has its own writer. `create` requires that the file is absent and `open` that it
//! exists, so a lost data directory never becomes an empty replica under an old id.

pub mod fsync;
pub mod quota;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use redb::{Builder, Database, DatabaseError};

/// One of the three redb files in a coordinator's data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}", self.file_name())]
pub enum StoreFile {
    /// Raft's log, votes and snapshot: `raft.redb`.
    Raft,
    /// The leaves of the decision log and their Merkle nodes: `leaves.redb`.
    Leaves,
    /// This coordinator's signatures: `sign_once.redb`. In no snapshot and no backup.
    SignOnce,
}

impl StoreFile {
    /// All three, in the order in which they are created.
    pub const ALL: [StoreFile; 3] = [StoreFile::Raft, StoreFile::Leaves, StoreFile::SignOnce];

    /// Returns the name inside the data directory.
    pub fn file_name(self) -> &'static str {
        match self {
            StoreFile::Raft => "raft.redb",
            StoreFile::Leaves => "leaves.redb",
            StoreFile::SignOnce => "sign_once.redb",
        }
    }

    /// redb's page cache in bytes. Its own default is 1 GiB per file.
    fn cache_bytes(self) -> usize {
        match self {
            StoreFile::Raft => 32 << 20,
            StoreFile::Leaves => 16 << 20,
            StoreFile::SignOnce => 1 << 20,
        }
    }
}

/// A simulated disk for crash tests and the simulation.
pub trait SimulatedDisk: fmt::Debug + Send + Sync {
    /// Opens one file; empty if it was never written.
    fn database(&self, file: StoreFile, builder: &Builder) -> Result<Database, DatabaseError>;
    /// Returns whether the file was ever created.
    fn exists(&self, file: StoreFile) -> bool;
}

/// The location of a store's files.
#[derive(Debug, Clone, derive_more::Display)]
pub enum Disk {
    /// A data directory.
    #[display("{}", _0.display())]
    Directory(PathBuf),
    /// A simulated disk.
    #[display("a simulated disk")]
    Simulated(Arc<dyn SimulatedDisk>),
}

impl From<&Path> for Disk {
    fn from(directory: &Path) -> Self {
        Disk::Directory(directory.to_owned())
    }
}

impl From<PathBuf> for Disk {
    fn from(directory: PathBuf) -> Self {
        Disk::Directory(directory)
    }
}

impl Disk {
    pub(crate) fn exists(&self, file: StoreFile) -> io::Result<bool> {
        match self {
            Disk::Directory(directory) => directory.join(file.file_name()).try_exists(),
            Disk::Simulated(disk) => Ok(disk.exists(file)),
        }
    }

    /// Creates `file`, which must not exist.
    pub(crate) fn create(&self, file: StoreFile) -> Result<Database, DatabaseError> {
        let mut builder = Database::builder();
        builder.set_cache_size(file.cache_bytes());
        match self {
            Disk::Directory(directory) => {
                let path = directory.join(file.file_name());
                // Only one of two concurrent `init` runs gets past this line.
                std::fs::OpenOptions::new().write(true).create_new(true).open(&path)?;
                builder.create(path)
            }
            Disk::Simulated(disk) => disk.database(file, &builder),
        }
    }

    /// Opens `file`, which must exist. Recovery after a crash happens in here.
    fn open(&self, file: StoreFile) -> Result<Database, DatabaseError> {
        let mut builder = Database::builder();
        builder.set_cache_size(file.cache_bytes());
        match self {
            Disk::Directory(directory) => builder.open(directory.join(file.file_name())),
            Disk::Simulated(disk) if disk.exists(file) => disk.database(file, &builder),
            Disk::Simulated(_) => Err(io::Error::from(io::ErrorKind::NotFound).into()),
        }
    }

    /// Opens `file` and verifies every page's checksum, which redb does only after a crash: a
    /// corrupt entry or vote may still decode. Leaves are instead checked when read. Returns `None`
    /// if the file is damaged.
    pub(crate) fn open_whole(&self, file: StoreFile) -> Result<Option<Database>, DatabaseError> {
        // redb panics on some kinds of damage.
        let opened = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let mut database = self.open(file)?;
            let is_whole = file == StoreFile::Leaves || database.check_integrity()?;
            Ok(is_whole.then_some(database))
        }));
        opened.unwrap_or(Ok(None))
    }

    /// Makes the names of new files durable: an fsync of the directory itself.
    pub(crate) fn sync_directory(&self) -> io::Result<()> {
        match self {
            Disk::Directory(directory) => std::fs::File::open(directory)?.sync_all(),
            Disk::Simulated(_) => Ok(()),
        }
    }

    /// Returns the directory, if the store is on a real disk.
    pub(crate) fn directory(&self) -> Option<&Path> {
        match self {
            Disk::Directory(directory) => Some(directory),
            Disk::Simulated(_) => None,
        }
    }
}
