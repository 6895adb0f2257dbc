//! The data that a primary has saved, with which its disk is compared before a start.
//!
//! Replicas copy whatever their primary starts with. A replica's own disk replaces nothing, and a server
//! that has saved nothing is meant to start empty. So only a primary with saved data is guarded.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use quorate_attest::reading::Reading;
use quorate_attest::reading::data::{KnownData, Mark, Replication};
use quorate_member::own_ids::history_of;

use super::settings::Settings;
use super::snapshot;

/// The time for which files that have come back must not grow, because Redis loads half a log.
const SETTLE: Duration = Duration::from_secs(1);

/// The files of a running primary.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Saved {
    /// Whether they hold keys; `None` if they are missing or unreadable.
    pub(super) has_keys: Option<bool>,
    pub(super) flushed: Option<u64>,
}

impl Saved {
    /// Reads the files in `directory` of a primary whose reading is `now`. This call blocks.
    pub(super) fn read(directory: &Path, settings: &Settings, now: &Reading) -> Option<Self> {
        let saved = if let Some(name) = settings.snapshot() {
            let path = Some(directory.join(name)).filter(|path| path.exists())?;
            let data = snapshot::read(&path).ok()?;
            let is_own = data.history.is_some() && data.is_related_to(now);
            let flushed = data.position.filter(|_| is_own && data.position <= now.position);
            Self { has_keys: Some(data.position != Some(0)), flushed }
        } else {
            Self { has_keys: settings.has_log_in(directory).filter(|has| *has), flushed: None }
        };
        // Older versions of Redis do not flush the directory, so a power cut could undo their last rename.
        File::open(directory).and_then(|directory| directory.sync_all()).ok()?;
        Some(saved)
    }
}

/// Returns the stored mark, if the member was last read as a primary with saved data.
pub(super) fn guarded_mark(known: &KnownData) -> Option<&Mark> {
    known.mark.as_ref().filter(|_| known.replication == Replication::Primary)
}

/// Returns whether `directory` has files to load that nobody is still copying back. This call blocks.
pub(super) fn holds_data(directory: &Path, settings: &Settings, known: &KnownData) -> bool {
    let bytes = settings.bytes_in(directory);
    if bytes > 0 && known.finding.is_some() {
        std::thread::sleep(SETTLE);
    }
    bytes > 0 && bytes == settings.bytes_in(directory)
}

/// Completes the reading of a stopped primary's `directory` by its `mark`. This call blocks.
pub(super) fn compare(disk: &mut Reading, directory: &Path, settings: &Settings, mark: &Mark) {
    let Some(name) = settings.snapshot() else {
        disk.position = (settings.has_log_in(directory) == Some(false)).then_some(0);
        return;
    };
    let Some((saved_at, read)) = snapshot::saved_at(&directory.join(name)).zip(mark.read) else {
        return;
    };
    if saved_at >= read.get() / 1_000 {
        // Since its last reading, the member may have changed its id, or deleted every key.
        disk.position = disk.position.filter(|position| *position > 0);
    } else if mark.data.flushed.is_some()
        && !mark.data.is_related_to(disk)
        && !settings.is_replica()
    {
        // This file already existed when the member had another one, of its own history.
        disk.history = disk.history.as_ref().and_then(|id| history_of(id.as_str()));
        disk.gap = None;
    }
}
