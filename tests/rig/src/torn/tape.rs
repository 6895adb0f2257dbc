//! Records one run, to replay it with a power loss at each write and sync.
//!
//! A test notes the [`moment`](super::TornDisk::moment) of each acknowledgement. A disk torn at or
//! after that moment must still hold the data.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::image::{Image, UnsyncedWrite};
use super::{Chance, File, TornDisk};

#[derive(Debug, Clone)]
enum Step {
    Write(Arc<str>, UnsyncedWrite),
    Sync(Arc<str>),
}

/// Every write and sync of one run, in order, and the files it began with.
#[derive(Debug, Clone, Default)]
pub struct Tape {
    files: BTreeMap<String, Image>,
    steps: Vec<Step>,
}

impl Tape {
    pub(super) fn new(files: BTreeMap<String, Image>) -> Self {
        Self { files, steps: Vec::new() }
    }

    pub(super) fn write(&mut self, name: &str, pending: UnsyncedWrite) {
        self.steps.push(Step::Write(name.into(), pending));
    }

    pub(super) fn sync(&mut self, name: &str) {
        self.steps.push(Step::Sync(name.into()));
    }

    /// Returns the number of writes and syncs.
    #[must_use]
    pub fn len(&self) -> usize {
        self.steps.len()
    }

    /// Returns whether nothing was written.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Plays the run again, one step at a time.
    #[must_use]
    pub fn replay(self) -> Replay {
        Replay { files: self.files, steps: self.steps.into_iter(), keeps_syncs: true }
    }

    /// Replays with syncs ignored, as a control that shows that losses are detected.
    #[must_use]
    pub fn replay_without_syncs(self) -> Replay {
        Replay { keeps_syncs: false, ..self.replay() }
    }
}

/// A run that is played again, to lose power at any of its steps.
#[derive(Debug)]
pub struct Replay {
    files: BTreeMap<String, Image>,
    steps: std::vec::IntoIter<Step>,
    keeps_syncs: bool,
}

impl Replay {
    /// Executes the next write or sync. Returns `false` at the end.
    pub fn step(&mut self) -> bool {
        match self.steps.next() {
            Some(Step::Write(name, pending)) => {
                self.files.entry(name.as_ref().into()).or_default().pending.push(pending);
            }
            Some(Step::Sync(name)) if self.keeps_syncs => {
                self.files.entry(name.as_ref().into()).or_default().sync();
            }
            Some(Step::Sync(_)) => {}
            None => return false,
        }
        true
    }

    /// Returns the disk after a power loss now. Each unsynced sector survives with `keep_percent`.
    #[must_use]
    pub fn power_loss(&self, chance: &mut Chance, keep_percent: u64) -> TornDisk {
        let disk = TornDisk::default();
        disk.with(|state| {
            for (name, image) in &self.files {
                let mut image = image.clone();
                state.lost += image.tear(chance, keep_percent);
                let live = image.durable.clone();
                state.files.insert(name.clone(), File { image, live });
            }
        });
        disk
    }
}
