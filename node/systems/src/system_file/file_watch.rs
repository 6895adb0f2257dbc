//! Keeps the [`KnownFiles`] current through the member's runs and stops.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_attest::reading::Reading;
use quorate_member::own_ids::history_of;
use quorate_member::primitive::LIMIT;
use quorate_platform::blocking;
use quorate_proto::pb::v1::HostCheck;
use tokio::sync::Mutex;

use super::known_files::{Entries, FILE, KnownFiles, Listing};

/// The longest time for which the end of the newest log is known only in memory.
const SAVE_SECONDS: i64 = 30;
/// A member cannot replace all of its files by itself in this time.
const RECENT: Duration = Duration::from_secs(15);

/// Marks `data` as foreign. A start that joins would keep wrong files, and only a vote sets them aside.
pub(super) fn mark_as_foreign(data: &mut Reading, fault: &str) {
    data.history = history_of("wrong-files");
    data.problem = Some(fault.to_owned());
}

/// The way in which the running member has come by its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Run {
    /// Its gate has checked them.
    Checked,
    /// It has no gate, or a decision has accepted them.
    Unchecked,
    /// It runs although they were refused.
    Refused,
}

/// The files seen since the member stopped. They are never stored, because a member may run
/// while its agent does not.
#[derive(Debug)]
struct Stop {
    /// The directories at the first look, if they still had the member's own files.
    before: Option<Entries>,
    /// Whether the member was listed just before that look.
    was_watched: bool,
    arrived_earlier: Entries,
}

#[derive(Debug)]
struct State {
    path: PathBuf,
    known: KnownFiles,
    /// The memory as it was last loaded or stored.
    stored: Option<KnownFiles>,
    listed: Option<Instant>,
    stop: Option<Stop>,
    /// The fault of the running member's files.
    fault: Option<String>,
}

impl State {
    fn load(&mut self) {
        // Removing the file makes the agent accept the disk as it is.
        if self.stored.is_none() || !self.path.exists() {
            self.known = FILE.at(&self.path).read().unwrap_or_default();
            self.stored = Some(self.known.clone());
        }
    }

    fn save(&mut self) {
        let is_current = |stored: &KnownFiles| {
            let is_recent = (0..SAVE_SECONDS).contains(&(self.known.listed - stored.listed));
            *stored == self.known
                || self.listed.is_some() && is_recent && stored.is_like(&self.known)
        };
        if self.stored.as_ref().is_some_and(is_current) {
            return;
        }
        match FILE.at(&self.path).write(&self.known) {
            Ok(()) => self.stored = Some(self.known.clone()),
            Err(why) => tracing::warn!(%why, "wrong files of the member may go unnoticed"),
        }
    }

    fn follow_running(&mut self, listing: &Listing, participates: bool, run: Run) {
        self.stop = None;
        if run != Run::Refused {
            // A member that has just started has loaded the files that are there.
            let has_begun_anew = run == Run::Unchecked
                && self.listed.is_none()
                && self.known.changed_log(listing).is_some();
            if self.known.is_outdated || has_begun_anew {
                self.known = KnownFiles::default();
            }
            self.known.arrived.clear();
            if let Some(committed) = listing.committed.filter(|_| participates) {
                self.known.learn(listing, committed, jiff::Timestamp::now().as_second());
                self.listed = Some(Instant::now());
            }
        }
        self.fault = self.known.fault(listing);
    }

    fn follow_stopped(&mut self) {
        let (listed, mut now) = (self.listed.take(), self.known.entries());
        let stop = self.stop.get_or_insert_with(|| Stop {
            before: self.known.is_in_place().then(|| now.clone()),
            was_watched: listed.is_some_and(|at| at.elapsed() < RECENT),
            arrived_earlier: self.known.arrived.clone(),
        });
        let is_replaced = stop.was_watched && self.known.is_gone_from(&now);
        now.retain(|path, changed| {
            stop.before.as_ref().map_or(is_replaced, |before| !before.contains_key(path))
                || stop.arrived_earlier.get(path) == Some(changed)
        });
        self.known.arrived = now;
    }

    fn judge_stopped(&mut self, listing: &Listing, position: u64) -> Option<String> {
        let mut known = self.known.clone();
        // A disk that ends earlier is rolled back, which its mark shows.
        known.cut_at(position);
        let fault = known.fault(listing);
        if fault.is_some() {
            self.known.is_outdated = true;
        } else {
            self.known = known;
        }
        fault
    }
}

/// The watch over the member's files. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct FileWatch(Arc<Mutex<State>>);

impl FileWatch {
    pub(super) fn new(data_dir: &Path) -> Self {
        let (path, known) = (FILE.inside(data_dir).path().to_owned(), KnownFiles::default());
        let state = State { path, known, stored: None, listed: None, stop: None, fault: None };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Applies `step` to the stored memory, and returns the fault that it finds.
    async fn update(
        &self,
        step: impl FnOnce(&mut State) -> Option<String> + Send + 'static,
    ) -> Option<String> {
        let mut state = Arc::clone(&self.0).lock_owned().await;
        let updated = blocking::run(move || {
            state.load();
            let fault = step(&mut state);
            state.save();
            fault
        });
        updated.await.ok().flatten()
    }

    /// Takes in a reading of the running member. A fault keeps refused data foreign.
    pub(super) async fn running(&self, reading: &mut Reading, listing: Listing, run: Run) {
        let participates = reading.participating == Some(true);
        let fault = self.update(move |state| {
            state.follow_running(&listing, participates, run);
            state.fault.clone().filter(|_| run == Run::Refused)
        });
        fault.await.iter().for_each(|fault| mark_as_foreign(reading, fault));
    }

    /// Notes the files that have appeared since the member stopped. If it `may_start` unobserved after
    /// this call, later files may be its own.
    pub(super) async fn stopped(&self, may_start: bool) {
        let noted = self.update(move |state| {
            state.fault = None;
            if !state.known.is_empty() {
                state.follow_stopped();
            }
            state.stop.take_if(|_| may_start);
            None
        });
        noted.await;
    }

    /// Returns the fault of a stopped member's files, which end at `position`.
    pub(super) async fn judge(&self, listing: Listing, position: Option<u64>) -> Option<String> {
        let position = position.filter(|_| !listing.is_empty())?;
        self.update(move |state| state.judge_stopped(&listing, position)).await
    }

    /// Returns the position of the newest listed file, if the member is not known to have written it.
    pub(super) async fn unknown_position(&self, listing: &Listing) -> Option<u64> {
        self.0.lock().await.known.unknown_position(listing)
    }

    /// Notes that this file is not the member's.
    pub(super) async fn disown_newest(&self, listing: Listing) {
        let noted = self.update(move |state| {
            state.known.disown_newest(&listing);
            state.stop = None;
            None
        });
        noted.await;
    }

    /// Notes that the disk is empty, so that its next files need not continue the known ones.
    pub(super) async fn emptied(&self) {
        let noted = self.update(|state| {
            state.known.is_outdated = !state.known.is_empty();
            None
        });
        noted.await;
    }

    /// Forgets every file, because a decision has given the member's data up.
    pub(super) async fn forget(&self) {
        let forgotten = self.update(|state| {
            (state.known, state.stop, state.fault) = (KnownFiles::default(), None, None);
            None
        });
        forgotten.await;
    }

    /// Returns a finding if the running member would lose writes at its next start.
    pub(super) async fn finding(&self) -> Option<HostCheck> {
        let state = self.0.lock().await;
        let fact = format!("{}, so its next start would be refused", state.fault.as_ref()?);
        let fix = format!(
            "put the member's own files back, or stop and rejoin it. To accept its files as they \
             are, remove {}",
            state.path.display()
        );
        Some(HostCheck::failed(LIMIT, fact, fix))
    }
}

#[cfg(test)]
mod tests;
