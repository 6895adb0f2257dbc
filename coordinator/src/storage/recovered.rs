//! Replaces a coordinator's store by that of a new incarnation.
//!
//! [`Builder`] writes the new store in `recovery.building`, and commits by renaming that folder to
//! `recovery.staged`. [`install`] then moves each old file to `incarnation-N` and each new one into
//! its place. Before the commit nothing has changed. After it the coordinator refuses to start, and
//! [`install`] finishes from any point. The data directory is never renamed: it may be a mount point.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use quorate_attest::{
    charter::Charter,
    failpoint::Failpoint,
    key::VerifierKey,
    leaf::{CanonicalLeaf, Leaf},
    operator_statement::IncarnationStatement,
    signed::{Signatures, Signed},
    text::Statement,
};
use quorate_core::{Ledger, Machine};
use quorate_platform::file::{self, Replace};
use quorate_store::{Disk, StoreFile, offline::Seeded};

use super::rolled_back;
use crate::{replica::raft::membership, runtime::config::Config, signer::HEADS_FOLDER};

const BUILDING: &str = "recovery.building";
const STAGED: &str = "recovery.staged";
const CHARTER: &str = "charter.leaf";
const INCARNATION: &str = "incarnation.leaf";

/// Returns the charter that the last `recover apply` put in force, if there was one.
pub fn charter(config: &Config) -> io::Result<Option<Signed<Charter>>> {
    read(&config.data_dir.join(CHARTER))
}

/// Returns the newer incarnation's of `configured` and the [recovered charter](charter).
pub fn newest_charter(config: &Config, configured: Signed<Charter>) -> io::Result<Signed<Charter>> {
    let pinned = configured.statement.origin.incarnation;
    let newer = charter(config)?.filter(|it| it.statement.origin.incarnation > pinned);
    Ok(newer.unwrap_or(configured))
}

/// Returns the newest incarnation that was committed here, even if [`install`] has not finished.
pub fn incarnation(config: &Config) -> io::Result<Option<Signed<IncarnationStatement>>> {
    match read(&config.data_dir.join(STAGED).join(INCARNATION))? {
        Some(staged) => Ok(Some(staged)),
        None => read(&config.data_dir.join(INCARNATION)),
    }
}

/// Returns whether an incarnation is committed and [`install`] has not finished.
pub(crate) fn is_interrupted(config: &Config) -> bool {
    config.data_dir.join(STAGED).exists()
}

/// Returns whether the data directory holds a store's leaves.
pub fn has_store(config: &Config) -> bool {
    config.data_dir.join(StoreFile::Leaves.file_name()).exists()
}

/// Returns the folder that keeps the store which `incarnation` replaced.
pub fn old_store(config: &Config, incarnation: &IncarnationStatement) -> PathBuf {
    old_store_in(&config.data_dir, incarnation)
}

fn old_store_in(data_dir: &Path, incarnation: &IncarnationStatement) -> PathBuf {
    data_dir.join(format!("incarnation-{}", incarnation.old_origin.incarnation))
}

/// Renames the folder in which an earlier recovery from the same incarnation kept its old store.
fn free_old_store(data_dir: &Path, incarnation: &IncarnationStatement) -> io::Result<()> {
    let folder = old_store_in(data_dir, incarnation);
    let mut names = (1..=u32::MAX).map(|number| folder.with_extension(number.to_string()));
    match names.find(|name| !name.exists()).filter(|_| folder.exists()) {
        Some(free) => fs::rename(&folder, free),
        None => Ok(()),
    }
}

fn read<S: Statement>(path: &Path) -> io::Result<Option<Signed<S>>> {
    let bytes = file::read_optional(path, file::TEXT_BYTES_MAX).map_err(|why| at(path, &why))?;
    bytes.map(|bytes| Signed::parse(&bytes).map_err(|why| at(path, &why))).transpose()
}

fn at(path: &Path, why: &dyn std::error::Error) -> io::Error {
    io::Error::other(format!("{}: {why}", path.display()))
}

/// The store of a new incarnation, while it is written.
pub struct Builder {
    data_dir: PathBuf,
    store: Seeded,
    ledger: Option<Ledger>,
}

impl Builder {
    /// Starts a store for the coordinator with `key`, and discards an unfinished one.
    pub fn begin(config: &Config, charter: &Charter, key: &VerifierKey) -> io::Result<Self> {
        let folder = config.data_dir.join(BUILDING);
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir_all(folder.join(HEADS_FOLDER))?;
        let store = Seeded::create(Disk::Directory(folder), &charter.origin, config.id, key)
            .map_err(io::Error::other)?;
        Ok(Self { data_dir: config.data_dir.clone(), store, ledger: None })
    }

    /// Appends the next kept leaf. The caller verifies its signatures before [`Self::commit`].
    ///
    /// # Errors
    /// The leaf breaks a rule of the log, or the disk failed.
    pub fn keep(&mut self, leaf: &CanonicalLeaf) -> io::Result<()> {
        self.append(leaf, Signatures::Trust)
    }

    fn append(&mut self, leaf: &CanonicalLeaf, signatures: Signatures) -> io::Result<()> {
        match &mut self.ledger {
            Some(ledger) => drop(ledger.append(leaf, signatures).map_err(io::Error::other)?),
            None => self.ledger = Some(Ledger::found(leaf, signatures).map_err(io::Error::other)?),
        }
        leaf.entries().try_for_each(|entry| self.store.append(entry)).map_err(io::Error::other)
    }

    /// Verifies and appends the incarnation and its charter, then commits the store. The old store
    /// must never run again after this.
    ///
    /// # Errors
    /// The operators did not sign them for the kept leaves, or the disk failed.
    pub fn commit(
        mut self,
        incarnation: &Signed<IncarnationStatement>,
        charter: &Signed<Charter>,
    ) -> io::Result<()> {
        for leaf in [Leaf::Incarnation(incarnation.clone()), Leaf::Charter(charter.clone())] {
            let leaf = CanonicalLeaf::of(&leaf).map_err(io::Error::other)?;
            self.append(&leaf, Signatures::Verify)?;
        }
        let Self { data_dir, store, ledger } = self;
        let machine = ledger.map(Machine::resume).unwrap_or_default();
        store.finish(&machine, membership::roster(&charter.statement)).map_err(io::Error::other)?;
        let folder = data_dir.join(BUILDING);
        file::replace(&folder.join(CHARTER), &charter.to_bytes(), Replace::DURABLE)?;
        file::replace(&folder.join(INCARNATION), &incarnation.to_bytes(), Replace::DURABLE)?;
        for name in names() {
            file::give_to_owner(&File::open(folder.join(name))?, &data_dir);
        }
        free_old_store(&data_dir, &incarnation.statement)?;
        Failpoint::RecoveryBuilt.reach();
        fs::rename(&folder, data_dir.join(STAGED))?;
        Failpoint::RecoveryStaged.reach();
        file::sync_directory(&data_dir)
    }
}

/// Lists what an incarnation replaces. Its own statement is last, so it names a staged folder
/// until that is empty.
fn names() -> impl Iterator<Item = &'static str> {
    let files = StoreFile::ALL.into_iter().map(StoreFile::file_name);
    files.chain([HEADS_FOLDER, CHARTER, INCARNATION])
}

/// Moves a committed store into place, and the old one to [`old_store`]. Does nothing if that is done.
///
/// # Errors
/// The disk failed. It can be repeated.
pub fn install(config: &Config) -> io::Result<()> {
    let (data_dir, staged) = (&config.data_dir, config.data_dir.join(STAGED));
    let Some(incarnation) = incarnation(config)?.filter(|_| staged.exists()) else { return Ok(()) };
    let kept = old_store(config, &incarnation.statement);
    fs::create_dir_all(&kept)?;
    file::sync_directory(data_dir)?;
    let rename = |from: &Path, to: &Path, name: &str| {
        fs::rename(from.join(name), to.join(name)).map_err(|why| at(&to.join(name), &why))?;
        Failpoint::RecoveryMoved.reach();
        file::sync_directory(to).and_then(|()| file::sync_directory(from))
    };
    for name in names().filter(|name| staged.join(name).exists()) {
        if data_dir.join(name).exists() {
            rename(data_dir, &kept, name)?;
        }
        rename(&staged, data_dir, name)?;
    }
    // The finding is about the old store.
    if rolled_back::path(data_dir).exists() {
        rename(data_dir, &kept, rolled_back::FILE)?;
    }
    fs::remove_dir_all(&staged)?;
    Failpoint::RecoveryInstalled.reach();
    file::sync_directory(data_dir)
}
