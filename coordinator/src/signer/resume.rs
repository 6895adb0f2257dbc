//! Saves the verifier's state now and then, and resumes from it after a restart.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_attest::merkle::Head;
use quorate_platform::{
    blocking,
    file::{self, Replace},
};
use tokio::{task::JoinHandle, time::Instant};

use super::{
    HEADS_FOLDER,
    shown::KeepNow,
    task::Task,
    verify::{SavedState, StateKey},
};

/// The file, in the folder of cached heads.
const FILE: &str = "verified.state";
/// The largest file that is read.
const BYTES_MAX: u64 = 256 << 20;
/// New leaves are saved after this time at the latest.
const SAVE_EVERY: Duration = Duration::from_secs(30);
/// This many are saved at once, which bounds the replay after a crash to about 0.1 s.
const SAVE_LEAVES: u64 = 4_096;

pub(super) struct StateFile {
    path: PathBuf,
    key: StateKey,
    /// The state found at the start and the head signed then, until the tree reaches that head.
    found: Option<(SavedState, Head)>,
    /// A state that waits for a cosignature that covers it.
    pending: Option<SavedState>,
    /// The size of the newest saved state, and when this process saved it.
    size: u64,
    saved_at: Option<Instant>,
    writing: Option<JoinHandle<()>>,
}

impl StateFile {
    /// Reads the file, if there is a usable one. `signed` is the head in the sign-once record.
    pub(super) fn open(data_dir: &Path, key: StateKey, signed: Option<Head>) -> Self {
        let path = data_dir.join(HEADS_FOLDER).join(FILE);
        let read = match file::read_optional(&path, BYTES_MAX) {
            Ok(Some(bytes)) => {
                SavedState::open(&bytes, &key).map_err(|why| ignore(&path, &why)).ok()
            }
            Ok(None) => None,
            Err(why) => {
                ignore(&path, &why);
                None
            }
        };
        let found = read.zip(signed);
        Self { path, key, found, pending: None, size: 0, saved_at: None, writing: None }
    }

    fn is_due(&self, size: u64, now: &KeepNow) -> bool {
        let is_old = self.saved_at.is_none_or(|at| at.elapsed() >= SAVE_EVERY);
        size > self.size
            && (is_old || size - self.size >= SAVE_LEAVES || matches!(now, KeepNow::Always))
    }

    /// Writes in the background, so that no cosignature waits for it.
    fn write(&mut self, state: SavedState) {
        (self.size, self.saved_at) = (state.size(), Some(Instant::now()));
        // A short log is replayed in a moment, and is not worth an fsync.
        let options = if self.size < SAVE_LEAVES { Replace::CACHE } else { Replace::DURABLE };
        let (path, key) = (self.path.clone(), self.key.clone());
        let written = blocking::run(move || {
            let written = state.seal(&key).and_then(|bytes| file::replace(&path, &bytes, options));
            if let Err(error) = written {
                let path = path.display();
                tracing::warn!(%path, %error, "cannot save the verified state; a restart takes longer");
            }
        });
        self.writing = Some(quorate_platform::task::spawn(async { drop(written.await) }));
    }

    async fn finish_writing(&mut self) {
        if let Some(writing) = self.writing.take() {
            drop(writing.await);
        }
    }
}

fn ignore(path: &Path, why: &dyn std::fmt::Display) {
    let path = path.display();
    tracing::warn!(%path, %why, "the saved state is ignored; replaying the whole log");
}

impl Task {
    /// Skips to the state found at the start. After a crash the tree may be shorter than the signed
    /// head until Raft has applied its entries again; the log is replayed meanwhile.
    pub(super) fn resume(&mut self) {
        let (Some(file), Some(verifier)) = (&mut self.state_file, &mut self.verifier) else {
            return;
        };
        let Some((_, signed)) = &file.found else { return };
        let view = self.handle.leaves().view().ok().filter(|view| view.size() >= signed.size);
        let Some(view) = view else { return };
        let found = file.found.take().filter(|(saved, _)| saved.size() > verifier.size());
        let Some((saved, signed)) = found else { return };
        let policies = match verifier.resume(saved, signed, &view) {
            Ok(policies) => policies,
            Err(why) => return ignore(&file.path, &why),
        };
        file.size = verifier.size();
        self.resumed = verifier.size();
        tracing::info!(leaves = self.resumed, "resuming from the saved verified state");
        let charter = verifier.history().map(|history| history.charter().clone());
        for (index, policy) in policies {
            self.policy_from(index, policy);
        }
        if let Some(charter) = charter.filter(|charter| charter.epoch >= self.charter.epoch) {
            self.charter = charter;
        }
        // The size at which a snapshot's ledger was to be compared may have been skipped.
        self.compared = 0;
    }

    /// Saves the verifier's state when that is due, but only once a cosignature covers it.
    pub(super) async fn save_state(&mut self, now: KeepNow) {
        let (Some(file), Some(verifier)) = (&mut self.state_file, &self.verifier) else { return };
        let is_last = matches!(now, KeepNow::Always);
        if is_last {
            file.finish_writing().await;
        }
        let is_writing = file.writing.as_ref().is_some_and(|writing| !writing.is_finished());
        if is_writing || file.found.is_some() || self.stopped.is_some() {
            return;
        }
        // On a busy log the verifier may always be ahead of the signature, so a state is held back.
        let is_better = file.pending.is_none() || verifier.size() <= self.signed;
        if is_better && file.is_due(verifier.size(), &now) {
            file.pending = verifier.save();
        }
        if let Some(state) = file.pending.take_if(|state| state.size() <= self.signed) {
            file.write(state);
        }
        if is_last {
            file.finish_writing().await;
        }
    }
}
