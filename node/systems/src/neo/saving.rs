//! Checks that neo-go saves the blocks that its RPC shows. After one failed write, as on a full disk,
//! it goes on in memory, and saves nothing more until it restarts.

use std::time::Duration;

use quorate_attest::reading::health::{Trouble, cause};
use quorate_member::host::patience;
use quorate_platform::blocking;
use tokio::sync::watch;
use tokio::time::Instant;

use super::consensus_log;
use super::neo_go::Files;

/// The time within which a block must be on the disk. neo-go saves once a second.
const SAVED_WITHIN: Duration = Duration::from_secs(10);
/// The pause between two looks at a node that does not save.
const RETRY_EVERY: Duration = Duration::from_secs(2);

/// A block that must be on the disk at the next look.
#[derive(Debug, Clone, Copy)]
struct Due {
    height: u64,
    at: Instant,
    /// Whether the last look has missed it already.
    is_late: bool,
}

#[derive(Debug, Default)]
pub(super) struct Saving(watch::Sender<Option<Due>>);

impl Saving {
    /// Returns the trouble of a node at `height` whose blocks do not reach its disk.
    pub(super) async fn check(
        &self,
        files: &Files,
        height: u64,
        limit: Duration,
    ) -> Option<Trouble> {
        let (last, now) = (*self.0.borrow(), Instant::now());
        let next = Due { height, at: now + SAVED_WITHIN, is_late: false };
        let due = match last {
            None => next,
            Some(due) if now < due.at => due,
            Some(due) => {
                // A restarted node has lost the blocks that it had not saved.
                let (files, height) = (files.clone(), due.height.min(height));
                let look = blocking::run(move || has_saved(&files, height));
                let found =
                    patience::timeout(limit, look).await.ok().and_then(Result::ok).flatten();
                let is_late = found.map_or(due.is_late, |has_saved| !has_saved);
                if is_late { Due { height, at: now + RETRY_EVERY, is_late } } else { next }
            }
        };
        self.0.send_replace(Some(due));
        let detail = format!("it has not saved block {} or any later one", due.height);
        let cure =
            "make sure that its disk has room, and restart it; restart one validator at a time";
        Trouble::new(cause::NOT_SAVING, detail, cure).filter(|_| due.is_late)
    }
}

/// Returns whether the block at `height` is on the disk. The database decides, unless the log, which is
/// cheaper to read, shows the save. This call blocks.
fn has_saved(files: &Files, height: u64) -> Option<bool> {
    let logged = files.log().ok().and_then(|log| consensus_log::has_saved(&log, height));
    let stored = || Some(files.read_database().ok()?.position? >= height);
    logged.filter(|has_saved| *has_saved).or_else(stored).or(logged)
}
