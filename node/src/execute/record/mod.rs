//! Execution records: one JSON file for each executed decision, in `<data_dir>/evidence/`.
//!
//! A record is fsynced and read back *before* the report that names its digest is signed. If it
//! cannot be written, the report is sent without it, so that the slot is still freed.
//!
//! ```text
//! evidence/<cluster>/<number>-<kind>.json                the record
//! evidence/<cluster>/<number>-<kind>.<16 hex>.json       an earlier one of that name, by its digest
//! evidence/<cluster>/….json.sent                         every coordinator has it; moves with it
//! ```
//!
//! The agent never deletes or overwrites a record.

mod make;
mod uploader;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_attest::id::{ClusterId, Digest, ProposalId};
use quorate_attest::number::DecisionNumber;
use quorate_attest::remediation::Kind;
use quorate_member::host::{durable, reserve};
use quorate_platform::file;
use quorate_proto::record::{RECORD_BYTES_MAX, Record, RecordRefused, bounded_notes};
use thiserror::Error;
use tokio::sync::{Notify, watch};

pub(crate) use self::make::record_of;
pub use self::uploader::Uploader;
pub(crate) use self::uploader::carry;
use crate::signal::Timeline;

/// The folder inside the data directory.
const FOLDER: &str = "evidence";
/// The suffix of a record that every coordinator has.
const SENT: &str = ".sent";

/// The reason why a record was not written.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum RecordUnwritten {
    /// A measured or certified text is no longer available.
    #[error("{what} is no longer on this host")]
    Missing { what: &'static str },
    /// The record is invalid.
    #[error(transparent)]
    Refused(#[from] RecordRefused),
    /// The disk: full, read-only, forbidden.
    #[error("{0}")]
    Disk(#[from] io::Error),
    /// The disk returned other bytes than were written.
    #[error("the record differs when read back")]
    Differs,
}

/// The folder of records. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Records {
    folder: Arc<PathBuf>,
    /// Rung when a report is durable that names a new record.
    named: Arc<Notify>,
    /// The measurements taken while the newest decision ran.
    pub(crate) timeline: Option<watch::Receiver<Timeline>>,
    /// The adapter's words on the newest execution. A probe that settles it later records them.
    answer: watch::Sender<Option<(ProposalId, String)>>,
}

impl Records {
    /// Refers to the records in `data_dir`, without creating a file.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        let (folder, answer) = (Arc::new(data_dir.join(FOLDER)), watch::Sender::new(None));
        Self { folder, named: Arc::default(), timeline: None, answer }
    }

    /// Keeps the adapter's words on an execution, in memory.
    pub(crate) fn note_answer(&self, proposal: ProposalId, detail: &str) {
        self.answer.send_replace(Some((proposal, detail.to_owned())));
    }

    /// Returns the adapter's words on `proposal`, if this process executed it last.
    pub(crate) fn answer_to(&self, proposal: ProposalId) -> Option<String> {
        self.answer.borrow().clone().filter(|(of, _)| *of == proposal).map(|(_, detail)| detail)
    }

    /// Appends the measurements taken during its decision to the record's notes.
    pub(crate) fn annotate(&self, mut record: Record) -> Record {
        let samples = self.timeline.as_ref().map(|it| it.borrow().notes(record.proposal));
        record.notes = bounded_notes(record.notes.into_iter().chain(samples.into_iter().flatten()));
        record
    }

    pub(crate) fn folder(&self, cluster: &ClusterId) -> PathBuf {
        self.folder.join(cluster.as_str())
    }

    /// Returns the path of a decision's record.
    #[must_use]
    pub fn path(&self, cluster: &ClusterId, number: DecisionNumber, kind: Kind) -> PathBuf {
        self.folder(cluster).join(format!("{number}-{kind}.json"))
    }

    /// Writes a record, fsyncs it and its directories, and reads it back. A different record of the
    /// same name, left by a crash or another incarnation of the log, is kept beside it.
    ///
    /// # Errors
    /// [`RecordUnwritten`]; no report may name the record.
    pub fn write(&self, record: &Record) -> Result<Digest, RecordUnwritten> {
        let bytes = record.to_bytes()?;
        let path = self.path(&record.cluster, record.token.number, record.kind);
        let directory = self.folder(&record.cluster);
        for made in [self.folder.as_path(), &directory] {
            make_directory(made)?;
        }
        let earlier = match file::read_optional(&path, RECORD_BYTES_MAX as u64) {
            // Too large to be a record: it is kept under a name that needs no content.
            Err(large) if large.kind() == io::ErrorKind::FileTooLarge => Some(Vec::new()),
            read => read?,
        };
        match earlier {
            Some(same) if same == bytes => {}
            Some(other) => {
                put_aside(&path, &beside(&path, &Digest::of(&other)), &directory)?;
                durable::replace(&path, &bytes)?;
            }
            None => durable::replace(&path, &bytes)?,
        }
        let back = file::read_optional(&path, RECORD_BYTES_MAX as u64)?;
        if back.as_deref() == Some(&bytes) {
            Ok(Digest::of(&bytes))
        } else {
            Err(RecordUnwritten::Differs)
        }
    }

    /// Returns a decision's record, if it exists and is intact.
    #[must_use]
    pub fn read(&self, cluster: &ClusterId, number: DecisionNumber, kind: Kind) -> Option<Record> {
        let read = file::read_optional(self.path(cluster, number, kind), RECORD_BYTES_MAX as u64);
        Record::from_bytes(&read.ok()??).ok()
    }

    /// Tells the uploader that a report is durable that names a new record.
    pub(crate) fn named(&self) {
        self.named.notify_one();
    }
}

/// The name under which an earlier record stays.
fn beside(path: &Path, digest: &Digest) -> PathBuf {
    path.with_extension(format!("{}.json", quorate_attest::hex(&digest.as_bytes()[..8])))
}

/// The mark of a record that every coordinator has.
fn sent(path: &Path) -> PathBuf {
    file::with_suffix(path, SENT)
}

/// Moves an earlier record aside, with the mark that it was sent: that one is not the next one's.
fn put_aside(path: &Path, aside: &Path, directory: &Path) -> io::Result<()> {
    match std::fs::rename(sent(path), sent(aside)) {
        Ok(()) => quorate_platform::file::sync_directory(directory)?,
        Err(unsent) if unsent.kind() == io::ErrorKind::NotFound => {}
        Err(failure) => return Err(failure),
    }
    // A crash here hands the earlier record in once more, which changes nothing.
    std::fs::rename(path, aside)
}

fn make_directory(path: &Path) -> io::Result<()> {
    match reserve::with_space(path, || std::fs::create_dir(path)) {
        Ok(()) => path.parent().map_or(Ok(()), file::sync_directory),
        Err(there) if there.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(failure) => Err(failure),
    }
}
