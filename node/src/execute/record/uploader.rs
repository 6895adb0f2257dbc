//! Uploads records to every coordinator. Reports do not wait for this.
//!
//! A record is pending if its decision's durable report names it and it has no `.sent` file, so a
//! restart loses nothing. Uploading twice is harmless, because coordinators store records by
//! digest.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{Digest, KeyName};
use quorate_member::host::durable;
use quorate_platform::file;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::record::{RECORD_BYTES_MAX, Record};
use tokio_util::sync::CancellationToken;

use super::{Records, sent};
use crate::execute::report::{Round, report_of};
use crate::journal::{JournalClosed, JournalHandle, Phase};
use crate::log::quorum::{Asked, Quorum};

/// How long it waits after a round that left something.
const AGAIN_MIN: Duration = Duration::from_millis(500);
/// The longest it waits.
const AGAIN_MAX: Duration = Duration::from_secs(60);

/// The uploader of records. One task owns it.
#[derive(Debug)]
pub struct Uploader {
    name: KeyName,
    records: Records,
    journal: JournalHandle,
    quorum: Arc<dyn Quorum>,
    /// The records that each coordinator has or refused permanently. This process does not send them again.
    answered: BTreeSet<(Digest, u64)>,
    refused: BTreeSet<Digest>,
    /// The records and coordinators that were logged already.
    said: BTreeSet<(PathBuf, u64)>,
}

/// A record on the disk that may be pending.
struct PendingRecord {
    path: PathBuf,
    digest: Digest,
    record: Record,
    bytes: Vec<u8>,
}

impl Uploader {
    /// Creates an uploader of these records.
    #[must_use]
    pub fn new(
        name: KeyName,
        records: Records,
        journal: JournalHandle,
        quorum: Arc<dyn Quorum>,
    ) -> Self {
        let (answered, refused, said) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        Self { name, records, journal, quorum, answered, refused, said }
    }

    /// Offers each pending record once to each coordinator that lacks it.
    pub async fn send_pending(&mut self) -> Result<Round, JournalClosed> {
        let folder = Arc::clone(&self.records.folder);
        let listed = quorate_platform::blocking::run(move || pending(&folder)).await;
        let paths = match listed.map_err(io::Error::other).and_then(|listed| listed) {
            Ok(paths) => paths,
            Err(why) => {
                tracing::warn!(%why, "cannot list the execution records");
                return Ok(Round::SomePending);
            }
        };
        let mut round = Round::AllDelivered;
        // A silent coordinator is skipped for the rest of this round.
        let mut silent = BTreeSet::new();
        for path in paths {
            let Some(pending) = self.read(path).await else { continue };
            if self.is_named(&pending).await? && !self.offer(&pending, &mut silent).await {
                round = Round::SomePending;
            }
        }
        Ok(round)
    }

    async fn read(&mut self, path: PathBuf) -> Option<PendingRecord> {
        let from = path.clone();
        let bytes = quorate_platform::blocking::run(move || {
            file::read_optional(&from, RECORD_BYTES_MAX as u64)
        })
        .await;
        let bytes = bytes.map_err(io::Error::other).and_then(|read| read).ok()??;
        match Record::from_bytes(&bytes) {
            // A copy of another agent's disk: that one hands it in itself.
            Ok(record) if record.agent != self.name => None,
            Ok(record) => Some(PendingRecord { path, digest: Digest::of(&bytes), record, bytes }),
            Err(why) => {
                if self.said.insert((path.clone(), 0)) {
                    tracing::warn!(path = %path.display(), %why, "invalid execution record; not uploading it");
                }
                None
            }
        }
    }

    /// Returns whether a durable report names the record. A crash can leave one that none names.
    async fn is_named(&self, pending: &PendingRecord) -> Result<bool, JournalClosed> {
        let (cluster, token) = (pending.record.cluster.clone(), pending.record.token);
        let entry = self.journal.with(move |journal| journal.entry(&cluster, token).cloned());
        Ok(match entry.await? {
            Some(entry) if entry.phase == Phase::Done => {
                report_of(&entry).is_some_and(|report| report.evidence.contains(&pending.digest))
            }
            Some(_) => false,
            // The journal has forgotten what ended long ago.
            None => true,
        })
    }

    /// Whether every coordinator has it, or will not take it.
    async fn offer(&mut self, pending: &PendingRecord, silent: &mut BTreeSet<u64>) -> bool {
        let (path, digest) = (&pending.path, pending.digest);
        let mut all = true;
        for id in self.quorum.coordinators() {
            if self.answered.contains(&(digest, id)) {
                continue;
            }
            if silent.contains(&id) {
                all = false;
                continue;
            }
            match self.quorum.put_record(id, &pending.bytes).await {
                Ok(()) => {
                    self.answered.insert((digest, id));
                }
                // It may be behind, and knows the decision of the next record all the same.
                Err(Asked::Declined(why)) if why.reason == ErrorCode::UnknownDecision.reason() => {
                    self.say_waits(path, id, &why);
                    all = false;
                }
                Err(Asked::Declined(why)) => {
                    tracing::warn!(path = %path.display(), coordinator = id, %why, "coordinator refused the record; the agent uploads it again after a restart");
                    self.answered.insert((digest, id));
                    self.refused.insert(digest);
                }
                Err(Asked::Unanswered(why)) => {
                    self.say_waits(path, id, &why);
                    silent.insert(id);
                    all = false;
                }
            }
        }
        if all && !self.refused.contains(&digest) {
            let sent = sent(path);
            let marked =
                quorate_platform::blocking::run(move || durable::replace(&sent, b"")).await;
            match marked.map_err(io::Error::other).and_then(|marked| marked) {
                Ok(()) => self.answered.retain(|(of, _)| *of != digest),
                // It is handed in once more after a restart, which changes nothing.
                Err(why) => {
                    tracing::warn!(path = %path.display(), %why, "cannot mark the record as sent");
                }
            }
        }
        all
    }

    fn say_waits(&mut self, path: &Path, id: u64, why: &dyn fmt::Display) {
        if self.said.insert((path.to_owned(), id)) {
            tracing::warn!(path = %path.display(), coordinator = id, %why, "record upload failed; will retry");
        }
    }
}

/// Uploads records until `stop`.
pub(crate) async fn carry(
    mut uploader: Uploader,
    stop: CancellationToken,
) -> Result<(), JournalClosed> {
    let named = Arc::clone(&uploader.records.named);
    let mut pause = AGAIN_MIN;
    loop {
        let round = tokio::select! {
            () = stop.cancelled() => return Ok(()),
            round = uploader.send_pending() => round?,
        };
        let again = async {
            match round {
                Round::AllDelivered => std::future::pending().await,
                Round::SomePending => tokio::time::sleep(pause).await,
            }
        };
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = named.notified() => pause = AGAIN_MIN,
            () = again => pause = pause.saturating_mul(2).min(AGAIN_MAX),
        }
    }
}

/// Every record that is not marked as sent, of all clusters.
fn pending(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = BTreeSet::new();
    for cluster in entries(folder)? {
        if !cluster.is_dir() {
            continue;
        }
        let all: BTreeSet<PathBuf> = entries(&cluster)?.into_iter().collect();
        let is_record = |path: &&PathBuf| path.extension().is_some_and(|kind| kind == "json");
        let unsent = all.iter().filter(is_record).filter(|path| !all.contains(&sent(path)));
        found.extend(unsent.cloned());
    }
    Ok(found.into_iter().collect())
}

fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(folder) {
        Ok(entries) => entries.map(|entry| entry.map(|entry| entry.path())).collect(),
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(failure) => Err(failure),
    }
}
