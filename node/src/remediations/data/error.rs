//! The errors and the progress of work on backups.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate_attest::id::Digest;
use thiserror::Error;
use tokio::sync::watch;

/// The reason why a backup could not be taken, read or verified.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BackupError {
    /// The store has no such backup.
    #[error("{store} has no backup {digest}; `quorate data list` shows those that it has")]
    NotFound {
        /// The store.
        store: String,
        /// The requested backup.
        digest: Digest,
    },
    /// The stored bytes are wrong, so another attempt would fail too.
    #[error("the backup is damaged: {0}; choose another one from `quorate data list`")]
    Corrupt(String),
    /// The store, the disk or a command failed. The text names the cause and the next step.
    #[error("{0}")]
    Failed(String),
}

impl From<BackupError> for String {
    fn from(error: BackupError) -> Self {
        error.to_string()
    }
}

/// Returns a function that describes a failure to `verb` the local `path`.
pub(super) fn disk(verb: &'static str, path: &Path) -> impl Fn(io::Error) -> BackupError + use<> {
    let path = path.to_owned();
    move |error| {
        BackupError::Failed(format!(
            "cannot {verb} {}: {error}; check the disk and the permissions of the agent's user",
            path.display()
        ))
    }
}

/// Runs blocking work on a thread of its own, also in a single-threaded runtime.
pub(super) async fn on_a_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, BackupError> {
    let ended = quorate_platform::blocking::on_a_thread(work).await;
    ended.unwrap_or_else(|why| Err(BackupError::Failed(format!("the work was cut off: {why}"))))
}

/// The current step of a long operation. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Progress(Arc<watch::Sender<Option<String>>>);

impl Progress {
    /// Returns the current step, if work is under way.
    #[must_use]
    pub fn now(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    pub(crate) fn step(&self, step: impl Into<String>) {
        self.0.send_replace(Some(step.into()));
    }

    pub(super) fn bytes(&self, verb: &str, done: u64, total: u64) {
        self.step(format!("{verb} {} of {} MiB", done >> 20, total.div_ceil(1 << 20)));
    }

    pub(crate) fn clear(&self) {
        self.0.send_replace(None);
    }
}
