//! The journal's redb file: verified on opening, committed twice, read in full.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_attest::mutant;
use quorate_member::host::reserve;
use redb::{Builder, Database, Durability, ReadableDatabase, ReadableTable as _, StorageBackend};
use thiserror::Error;

use super::table::{Table, open, seal};

/// redb's cache. Its default of 1 GiB is for other uses.
const CACHE_BYTES: usize = 1 << 20;

/// The largest journal that is copied into memory to read its format after a crash.
const COPY_BYTES_MAX: u64 = 256 << 20;

/// The name in messages of a journal that has no file.
const SIMULATED: &str = "on a simulated disk";

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES);
    builder
}

/// The journal cannot be used. The agent stops and starts nothing.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum JournalFault {
    /// There is none: this disk was never enrolled, or lost it.
    #[error(
        "there is no journal at {path}; enrolment makes one, a start never does: run \
         `quorate agent enrol --new-journal agent.toml` with this agent's configuration"
    )]
    Missing {
        /// The expected path.
        path: PathBuf,
    },
    #[error("the journal {path} is in use by another process")]
    InUse { path: PathBuf },
    /// A journal already exists where one should be created.
    #[error("there is a journal at {path} already")]
    Exists { path: PathBuf },
    /// It is truncated or corrupt.
    #[error(
        "the journal {path} is damaged: {what}; do not restore an older copy, but run `quorate agent \
         enrol --new-journal agent.toml --replace`, with the path of this agent's agent.toml"
    )]
    Damaged {
        path: PathBuf,
        /// The damage.
        what: String,
    },
    /// It belongs to another agent.
    #[error("the journal {path} belongs to {found}, not to {wanted}")]
    OtherOwner {
        path: PathBuf,
        found: String,
        /// The agent that tried to open it.
        wanted: String,
    },
    /// It was written by another version of this program.
    #[error(
        "the journal {path} has format {found}; this program reads {known}: start the version that wrote it"
    )]
    Format {
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The format of this program.
        known: u32,
    },
    /// The disk failed. Never retried in place.
    #[error(
        "the journal {path} cannot be written or read: {source}; check its owner, the free space and the disk"
    )]
    Disk { path: PathBuf, source: Box<redb::Error> },
}

/// One row to be written or deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) table: Table,
    pub(super) key: Vec<u8>,
    /// `None` deletes it.
    pub(super) value: Option<Vec<u8>>,
}

impl Row {
    pub(super) fn put(table: Table, key: &[u8], value: Vec<u8>) -> Self {
        Self { table, key: key.to_vec(), value: Some(value) }
    }

    pub(super) fn delete(table: Table, key: &[u8]) -> Self {
        Self { table, key: key.to_vec(), value: None }
    }
}

/// All rows of the file, by table and key, each checked.
pub(super) type Rows = BTreeMap<(Table, Vec<u8>), Vec<u8>>;

/// The key in `meta` that the second commit of each change moves.
const SEAL: &[u8] = b"seal";

#[derive(Debug)]
pub(super) struct File {
    database: Database,
    path: PathBuf,
    commits: u64,
}

impl File {
    pub(super) fn create(path: &Path) -> Result<Self, JournalFault> {
        if path.exists() {
            return Err(JournalFault::Exists { path: path.to_owned() });
        }
        let database = builder().create(path).map_err(|source| disk(path, source))?;
        if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            let synced = quorate_platform::file::sync_directory(parent);
            synced.map_err(|source| disk(path, redb::Error::Io(source)))?;
        }
        Ok(Self { database, path: path.to_owned(), commits: 0 })
    }

    pub(super) fn open(path: &Path) -> Result<Self, JournalFault> {
        if !path.is_file() {
            return Err(JournalFault::Missing { path: path.to_owned() });
        }
        Self::whole(path, |builder| builder.open(path))
    }

    /// A new journal on a disk that is no file system.
    pub(super) fn create_on(disk: impl StorageBackend) -> Result<Self, JournalFault> {
        let path = Path::new(SIMULATED);
        let created = builder().create_with_backend(disk);
        let database = created.map_err(|source| self::disk(path, source))?;
        Ok(Self { database, path: path.to_owned(), commits: 0 })
    }

    /// The journal on a disk that is no file system.
    pub(super) fn open_on(disk: impl StorageBackend) -> Result<Self, JournalFault> {
        Self::whole(Path::new(SIMULATED), |builder| builder.create_with_backend(disk))
    }

    /// A damaged file is a reason to stop, also where redb asserts instead of answering.
    fn whole(
        path: &Path,
        open: impl FnOnce(Builder) -> Result<Database, redb::DatabaseError>,
    ) -> Result<Self, JournalFault> {
        let opened = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let mut database = open(builder())?;
            let clean = database.check_integrity()?;
            Ok::<_, redb::DatabaseError>((database, clean))
        }));
        let damaged = |what: String| JournalFault::Damaged { path: path.to_owned(), what };
        match opened {
            Ok(Ok((database, true))) => Ok(Self { database, path: path.to_owned(), commits: 0 }),
            Ok(Ok((_, false))) => Err(damaged("its checksums do not match".into())),
            Ok(Err(redb::DatabaseError::Storage(redb::StorageError::Corrupted(what)))) => {
                Err(damaged(what))
            }
            Ok(Err(redb::DatabaseError::Storage(redb::StorageError::Io(why))))
                if matches!(why.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) =>
            {
                Err(damaged("it is empty, truncated or not a journal".into()))
            }
            Ok(Err(redb::DatabaseError::DatabaseAlreadyOpen)) => {
                Err(JournalFault::InUse { path: path.to_owned() })
            }
            Ok(Err(source)) => Err(disk(path, source)),
            Err(_) => Err(damaged("its structure cannot be read".into())),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Writes all rows, durably, or none; then commits once more so that both commits that redb
    /// keeps hold them.
    pub(super) fn commit(&mut self, rows: &[Row]) -> Result<(), JournalFault> {
        self.transact(rows)?;
        self.commits = self.commits.wrapping_add(1);
        self.transact(&[Row::put(Table::Meta, SEAL, self.commits.to_be_bytes().to_vec())])
    }

    fn transact(&self, rows: &[Row]) -> Result<(), JournalFault> {
        self.try_transact(rows).map_err(|source| disk(&self.path, source))?;
        // At once, because redb may just have released the space beyond the file's end.
        reserve::allocate_ahead(&self.path);
        Ok(())
    }

    fn try_transact(&self, rows: &[Row]) -> Result<(), redb::Error> {
        let mut transaction = self.database.begin_write()?;
        let is_left_out = mutant::is("journal-fsync-left-out");
        let durability = if is_left_out { Durability::None } else { Durability::Immediate };
        transaction.set_durability(durability)?;
        for row in rows {
            let mut table = transaction.open_table(row.table.definition())?;
            match &row.value {
                Some(value) => {
                    let stored = seal(row.table, &row.key, value);
                    table.insert(row.key.as_slice(), stored.as_slice())?;
                }
                None => {
                    table.remove(row.key.as_slice())?;
                }
            }
        }
        transaction.commit()?;
        Ok(())
    }

    pub(super) fn rows(&self) -> Result<Rows, JournalFault> {
        let read = self.try_rows();
        read.map_err(|source| disk(&self.path, source))?.map_err(|table| JournalFault::Damaged {
            path: self.path.clone(),
            what: format!("a row of table {table} is not what was written"),
        })
    }

    fn try_rows(&self) -> Result<Result<Rows, &'static str>, redb::Error> {
        let transaction = self.database.begin_read()?;
        let mut rows = Rows::new();
        for table in Table::ALL {
            let opened = match transaction.open_table(table.definition()) {
                Ok(opened) => opened,
                Err(redb::TableError::TableDoesNotExist(_)) => continue,
                Err(failure) => return Err(failure.into()),
            };
            for row in opened.iter()? {
                let (key, stored) = row?;
                match open(table, key.value(), stored.value()) {
                    Ok(value) if (table, key.value()) != (Table::Meta, SEAL) => {
                        rows.insert((table, key.value().to_vec()), value.to_vec());
                    }
                    Ok(_) => {}
                    Err(damaged) => return Ok(Err(damaged.table)),
                }
            }
        }
        Ok(Ok(rows))
    }
}

/// Reads one row of `meta` without changing the file, which opening it for writing would.
///
/// Returns `None` if that fails; opening the journal then reports the cause.
pub(super) fn peek_meta(path: &Path, key: &[u8]) -> Option<Vec<u8>> {
    let row = |database: &dyn ReadableDatabase| {
        let table = database.begin_read().ok()?.open_table(Table::Meta.definition()).ok()?;
        let stored = table.get(key).ok()??;
        open(Table::Meta, key, stored.value()).ok().map(<[u8]>::to_vec)
    };
    let peek = || match builder().open_read_only(path) {
        Ok(database) => row(&database),
        // After a crash redb must repair the file first, so it gets a copy.
        Err(redb::DatabaseError::RepairAborted) => {
            let bytes = quorate_platform::file::read(path, COPY_BYTES_MAX).ok()?;
            let copy = redb::backends::InMemoryBackend::new();
            copy.set_len(bytes.len() as u64).and_then(|()| copy.write(0, &bytes)).ok()?;
            row(&builder().create_with_backend(copy).ok()?)
        }
        Err(_) => None,
    };
    // redb panics on some kinds of damage.
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(peek)).ok()?
}

fn disk(path: &Path, source: impl Into<redb::Error>) -> JournalFault {
    JournalFault::Disk { path: path.to_owned(), source: Box::new(source.into()) }
}
