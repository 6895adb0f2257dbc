//! The reading of a stopped member's disk.
//!
//! Its command may open and change the data, as a crash recovery does, and a copy of the data would
//! take hours. So it runs on the data itself, under the lock that every gate takes before a start. It
//! runs to its end even if its caller leaves, and its result counts until the data changes.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::ProposalId;
use quorate_attest::reading::Reading;
use quorate_attest::wording::DiskProblem;
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::adapter::FileAdapter;
use super::settings::Source;
use crate::host::held;
use crate::host::orphan::kill_orphans;
use crate::toolkit::wait::Wait;

const READ_MAX: Duration = Duration::from_secs(600);
/// The time for which a failure stands, unless the data changes.
const FAILURE_STANDS: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

/// The last result, with its time and the digest of the data's file times after it.
#[derive(Debug)]
pub(super) struct LastReading {
    result: Result<Reading, String>,
    at: Instant,
    stamp: u64,
}

/// The right to work on the member's files. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct Disk {
    last: Arc<Mutex<Option<LastReading>>>,
    /// Ends the command, while one runs.
    command: Arc<watch::Sender<Option<CancellationToken>>>,
}

/// Ends what is left of a command, also if its future is dropped.
struct Cleanup<'a>(&'a Disk, ProposalId);

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        kill_orphans(&self.1);
        self.0.command.send_replace(None);
    }
}

impl Disk {
    pub(super) fn is_being_read(&self) -> bool {
        self.command.borrow().is_some()
    }

    /// Gives a reading `patience` to finish, and then ends it. None begins while the result is held.
    pub(super) async fn take(&self, patience: Duration) -> MutexGuard<'_, Option<LastReading>> {
        let mut taking = std::pin::pin!(self.last.lock());
        let mut pause = patience;
        loop {
            if let Ok(guard) = tokio::time::timeout(pause, &mut taking).await {
                return guard;
            }
            self.command.borrow().iter().for_each(CancellationToken::cancel);
            pause = POLL;
        }
    }
}

impl FileAdapter {
    pub(super) async fn read_stopped(&self) -> Result<Reading, String> {
        if self.service.is_starting_or_running().await {
            return Err(DiskProblem::InUse.to_string());
        }
        let this = self.clone();
        let reading = tokio::spawn(async move {
            let mut last = this.disk.last.lock().await;
            Box::pin(this.read_held(&mut last, READ_MAX)).await
        });
        reading.await.unwrap_or_else(|stopped| Err(stopped.to_string()))
    }

    /// Reads the disk for the holder of [`Disk`].
    pub(super) async fn read_held(
        &self,
        last: &mut Option<LastReading>,
        deadline: Duration,
    ) -> Result<Reading, String> {
        if !self.here.has_data(&self.values()).await? {
            return Ok(Reading::at(Some(0)));
        }
        let source =
            self.here.file.read.stopped.as_ref().ok_or(DiskProblem::Unsupported.sentence())?;
        let now = stamp(self.here.data.clone()).await;
        let stands = |it: &&LastReading| {
            it.stamp == now && (it.result.is_ok() || it.at.elapsed() < FAILURE_STANDS)
        };
        let result = match last.as_ref().filter(stands) {
            Some(last) => last.result.clone(),
            None => {
                let _no_start = self.exclude_starts().await?;
                let stop = CancellationToken::new();
                let result = self.run_stopped(source, deadline, &stop).await;
                if stop.is_cancelled() {
                    return Err(DiskProblem::InUse.to_string());
                }
                let stamp = stamp(self.here.data.clone()).await;
                *last = Some(LastReading { result: result.clone(), at: Instant::now(), stamp });
                result
            }
        };
        let mut reading = result?;
        if reading.position.is_none() {
            return Err("the command for a stopped member printed no position".to_owned());
        }
        if reading.history.is_none() {
            let known = self.lineage.last().and_then(|last| last.history);
            reading.history = known.or_else(|| self.here.cluster.as_str().parse().ok());
        }
        reading.forks = self.lineage.forks_of(reading.history.as_ref());
        Ok(reading)
    }

    /// Takes the gates' lock, and checks that nothing of the member runs.
    async fn exclude_starts(&self) -> Result<std::fs::File, String> {
        // Another user's command, such as a local `doctor`'s, could leave files that the member cannot open.
        if self.agent.data_dir().is_err() {
            return Err(format!("{}, except by its running agent", DiskProblem::Unsupported));
        }
        let wait = Wait::at_most(POLL * 10, POLL);
        let lock = loop {
            match held::exclude_starts(&self.here.state) {
                Ok(Some(lock)) => break lock,
                Ok(None) => wait.again_or(DiskProblem::InUse.sentence()).await?,
                Err(why) => return Err(format!("cannot lock the gate: {why}")),
            }
        };
        kill_orphans(&self.reading_id());
        if self.service.is_starting_or_running().await {
            return Err(DiskProblem::InUse.to_string());
        }
        self.service
            .remains
            .check()
            .await
            .map_err(|why| format!("{}: {why}", DiskProblem::InUse))?;
        Ok(lock)
    }

    async fn run_stopped(
        &self,
        source: &Source,
        deadline: Duration,
        stop: &CancellationToken,
    ) -> Result<Reading, String> {
        let id = self.reading_id();
        self.disk.command.send_replace(Some(stop.clone()));
        let cleanup = Cleanup(&self.disk, id);
        let result = self.read(source, Some(&id), deadline, stop).await;
        drop(cleanup);
        // A killed process holds its locks for a moment longer.
        let gone = Wait::at_most(POLL * 50, POLL).retry(|| self.service.remains.check()).await;
        gone.map_err(|why| {
            format!("the command for a stopped member left something running: {why}")
        })?;
        result
    }

    /// Returns the name by which the processes of a reading are found, also those of an earlier agent.
    fn reading_id(&self) -> ProposalId {
        ProposalId::of_text(&format!("reading of {}", self.here.data.display()))
    }
}

/// Returns a digest of the names, lengths and times of the files below `directory`.
async fn stamp(directory: PathBuf) -> u64 {
    let walk = move || {
        let mut hasher = DefaultHasher::new();
        let entries = walkdir::WalkDir::new(directory).min_depth(1).sort_by_file_name();
        for entry in entries.into_iter().flatten() {
            let state = entry.metadata().ok().map(|it| (it.len(), it.modified().ok()));
            (entry.path(), state).hash(&mut hasher);
        }
        hasher.finish()
    };
    quorate_proto::blocking::run(walk).await.unwrap_or_else(|_| fastrand::u64(..))
}
