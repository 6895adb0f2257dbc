//! Execution records, stored as files outside Raft and the state hash. The digest in the agent's
//! signed report binds each, so a change is detectable and a loss affects no decision.
//!
//! ```text
//! records/<64 hex>.json                          the record, named by its SHA-256
//! records/<64 hex>.evidence                      evidence for a ban, named by its SHA-256
//! records/of/<32 hex>/<64 hex>                   empty: which records there are of one decision and agent
//! ```
//!
//! Disk use is bounded: a record must be by an executor of a decision in this log, at most
//! [`RECORDS_MAX`] per pair and within its size limit, and none is accepted above the quota.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_attest::hex;
use quorate_attest::id::{ClusterId, Digest, KeyName};
use quorate_attest::number::FencingToken;
use quorate_platform::blocking;
use quorate_platform::file::{self, Replace, sync_directory};
use quorate_proto::record::RECORD_BYTES_MAX;
use thiserror::Error;
use tokio::sync::Mutex;

/// The most records per agent and decision. A correct agent writes one.
pub const RECORDS_MAX: usize = 4;

/// The folder inside the data directory.
pub(crate) const FOLDER: &str = "records";

const EVIDENCE_EXTENSION: &str = "evidence";

/// An error from storing a record.
#[derive(Debug, Error)]
pub enum KeepError {
    /// The agent has reached its limit of records on this decision.
    #[error("{RECORDS_MAX} other records of it are kept")]
    TooMany,
    /// An I/O error.
    #[error("the record cannot be written: {0}")]
    Disk(#[from] io::Error),
}

/// The records of this coordinator. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Records {
    folder: Arc<PathBuf>,
    /// Held while one is written, so that they are counted one by one.
    writing: Arc<Mutex<()>>,
    bytes: Arc<AtomicU64>,
}

impl Records {
    /// Opens the records in `data_dir` without creating any file.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let folder = data_dir.join(FOLDER);
        let mut bytes = 0;
        match fs::read_dir(&folder) {
            Ok(entries) => {
                for entry in entries {
                    let metadata = entry?.metadata()?;
                    bytes += if metadata.is_file() { metadata.len() } else { 0 };
                }
            }
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        let (folder, bytes) = (Arc::new(folder), Arc::new(AtomicU64::new(bytes)));
        Ok(Self { folder, writing: Arc::default(), bytes })
    }

    /// Bytes of all records.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Keeps `record`; the same bytes again change nothing. Durable when it returns.
    ///
    /// # Errors
    /// [`KeepError`]; what was kept before stays.
    pub async fn keep(
        &self,
        (cluster, token, agent): (&ClusterId, FencingToken, &KeyName),
        record: Vec<u8>,
    ) -> Result<(), KeepError> {
        let shared = Digest::of(format!("{cluster}\n{token}\n{agent}\n").as_bytes());
        let of = self
            .folder
            .join("of")
            .join(hex(shared.as_bytes()).chars().take(32).collect::<String>());
        let one_by_one = Arc::clone(&self.writing).lock_owned().await;
        let (folder, bytes) = (Arc::clone(&self.folder), Arc::clone(&self.bytes));
        let kept = blocking::run(move || {
            // Also when the caller has gone meanwhile.
            let _until_written = one_by_one;
            let added = keep(&folder, &of, &record)?;
            bytes.fetch_add(added, Ordering::Relaxed);
            Ok(())
        });
        kept.await.map_err(io::Error::other)?
    }

    /// Returns the record with `digest`; none if it is not here, or is damaged.
    pub async fn get(&self, digest: Digest) -> io::Result<Option<Vec<u8>>> {
        let path = path(&self.folder, &digest);
        blocking::run(move || read(&path, &digest)).await.map_err(io::Error::other)?
    }

    /// Stores evidence durably. Storing the same bytes again changes nothing.
    pub(crate) async fn keep_evidence(&self, evidence: Vec<u8>) -> io::Result<()> {
        let one_by_one = Arc::clone(&self.writing).lock_owned().await;
        let (folder, bytes) = (Arc::clone(&self.folder), Arc::clone(&self.bytes));
        let kept = blocking::run(move || -> io::Result<()> {
            let _until_written = one_by_one;
            let digest = Digest::of(&evidence);
            let path = path(&folder, &digest).with_extension(EVIDENCE_EXTENSION);
            if read(&path, &digest)?.is_none() {
                make_directory(&folder)?;
                bytes.fetch_add(write(&path, &evidence)?, Ordering::Relaxed);
            }
            Ok(())
        });
        kept.await.map_err(io::Error::other)?
    }

    /// Returns the evidence with `digest`; `None` if it is missing or damaged.
    pub(crate) async fn evidence(&self, digest: Digest) -> io::Result<Option<Vec<u8>>> {
        let path = path(&self.folder, &digest).with_extension(EVIDENCE_EXTENSION);
        blocking::run(move || read(&path, &digest)).await.map_err(io::Error::other)?
    }
}

/// Returns the path of the record with `digest` in a data directory.
pub fn record_path(data_dir: &Path, digest: &Digest) -> PathBuf {
    path(&data_dir.join(FOLDER), digest)
}

/// Returns the path of the evidence with `digest` in a data directory.
pub fn evidence_path(data_dir: &Path, digest: &Digest) -> PathBuf {
    record_path(data_dir, digest).with_extension(EVIDENCE_EXTENSION)
}

fn path(folder: &Path, digest: &Digest) -> PathBuf {
    folder.join(format!("{}.json", hex(digest.as_bytes())))
}

/// Writes the marker, then the record. After a crash in between, the marker counts and the
/// unanswered agent resends the record. Returns the bytes added.
fn keep(folder: &Path, of: &Path, record: &[u8]) -> Result<u64, KeepError> {
    let digest = Digest::of(record);
    let path = path(folder, &digest);
    if read(&path, &digest)?.is_some() {
        return Ok(0);
    }
    for made in [folder, &folder.join("of"), of] {
        make_directory(made)?;
    }
    let mark = hex(digest.as_bytes());
    let mut others = 0;
    for entry in fs::read_dir(of)? {
        others += usize::from(entry?.file_name() != *mark);
    }
    if others >= RECORDS_MAX {
        return Err(KeepError::TooMany);
    }
    OpenOptions::new().create(true).append(true).open(of.join(mark))?.sync_all()?;
    sync_directory(of)?;
    Ok(write(&path, record)?)
}

/// Writes a file atomically and durably. Returns the bytes that were added.
fn write(path: &Path, record: &[u8]) -> io::Result<u64> {
    let replaced = fs::metadata(path).map_or(0, |damaged| damaged.len());
    file::replace(path, record, Replace::DURABLE)?;
    Ok((record.len() as u64).saturating_sub(replaced))
}

/// Reads a record, treating a damaged one as missing: another coordinator has a copy.
fn read(path: &Path, digest: &Digest) -> io::Result<Option<Vec<u8>>> {
    match file::read(path, RECORD_BYTES_MAX as u64) {
        Ok(bytes) if Digest::of(&bytes) == *digest => return Ok(Some(bytes)),
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() != io::ErrorKind::FileTooLarge => return Err(error),
        Ok(_) | Err(_) => {}
    }
    tracing::warn!(path = %path.display(), "a record is damaged; another coordinator may have it");
    Ok(None)
}

fn make_directory(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Ok(()) => path.parent().map_or(Ok(()), sync_directory),
        Err(there) if there.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> (ClusterId, FencingToken, KeyName) {
        let agent = "quorate.test/net/agent/n1".parse().unwrap();
        ("east".parse().unwrap(), "1.7".parse().unwrap(), agent)
    }

    async fn keep(records: &Records, token: &str, record: &[u8]) -> Result<(), KeepError> {
        let (cluster, _, agent) = names();
        records.keep((&cluster, token.parse().unwrap(), &agent), record.to_vec()).await
    }

    #[tokio::test]
    async fn stored_records_survive_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let records = Records::open(directory.path()).unwrap();
        assert_eq!((records.bytes(), records.get(Digest::of(b"one")).await.unwrap()), (0, None));
        keep(&records, "1.7", b"one").await.unwrap();
        keep(&records, "1.7", b"one").await.unwrap();
        assert_eq!(records.bytes(), 3, "the same again takes no room");
        let again = Records::open(directory.path()).unwrap();
        assert_eq!(again.get(Digest::of(b"one")).await.unwrap().as_deref(), Some(&b"one"[..]));
        assert_eq!(again.bytes(), 3);
    }

    #[tokio::test]
    async fn an_agent_can_store_at_most_four_records_per_decision() {
        let directory = tempfile::tempdir().unwrap();
        let records = Records::open(directory.path()).unwrap();
        for record in [b"a", b"b", b"c", b"d"] {
            keep(&records, "1.7", record).await.unwrap();
        }
        assert!(matches!(keep(&records, "1.7", b"e").await, Err(KeepError::TooMany)));
        assert_eq!(records.get(Digest::of(b"e")).await.unwrap(), None);
        keep(&records, "1.7", b"d").await.unwrap();
        keep(&records, "1.8", b"e").await.unwrap();
    }

    #[tokio::test]
    async fn a_damaged_record_reads_as_missing_and_can_be_stored_again() {
        let directory = tempfile::tempdir().unwrap();
        let records = Records::open(directory.path()).unwrap();
        keep(&records, "1.7", b"one").await.unwrap();
        let digest = Digest::of(b"one");
        fs::write(path(&records.folder, &digest), b"two").unwrap();
        assert_eq!(records.get(digest).await.unwrap(), None);
        keep(&records, "1.7", b"one").await.unwrap();
        assert_eq!(records.get(digest).await.unwrap().as_deref(), Some(&b"one"[..]));
        assert_eq!(records.bytes(), 3);
    }

    #[tokio::test]
    async fn a_record_can_be_stored_again_after_a_crash_during_its_write() {
        let directory = tempfile::tempdir().unwrap();
        let records = Records::open(directory.path()).unwrap();
        for record in [b"a", b"b", b"c", b"d"] {
            keep(&records, "1.7", record).await.unwrap();
        }
        // As after a crash between the mark and the record.
        fs::remove_file(path(&records.folder, &Digest::of(b"d"))).unwrap();
        keep(&records, "1.7", b"d").await.unwrap();
        assert!(records.get(Digest::of(b"d")).await.unwrap().is_some());
    }
}
