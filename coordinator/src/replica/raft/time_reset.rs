//! Compacts the Raft log after an amendment has reset the log's time.
//!
//! The entries before it are dated in the future, so a follower that lacks them refuses them
//! ([`skew_check`](super::skew_check)). Once they are purged, it is sent a snapshot instead.

use std::time::Duration;

use openraft::{async_runtime::WatchReceiver, errors::Fatal};
use quorate_platform::timer;
use quorate_store::TypeConfig;
use tokio::time::sleep;

use crate::replica::handle::Handle;

/// The interval between two looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Compacts once for each reset that this process sees in force.
pub(crate) async fn compact_after_resets(handle: Handle) {
    let mut compacted = None;
    loop {
        timer::pause(LOOK_EVERY).await;
        let reset = handle.in_force().and_then(|in_force| in_force.charter.reset_time());
        if reset.is_some() && reset != compacted {
            let Ok(()) = compact(&handle).await else { return };
            compacted = reset;
        }
    }
}

async fn compact(handle: &Handle) -> Result<(), Fatal<TypeConfig>> {
    let (raft, applied) = (handle.raft(), handle.applied_index());
    let covered = || raft.metrics().borrow_watched().snapshot.map_or(0, |last| last.index);
    while covered() < applied {
        raft.trigger().snapshot().await?;
        sleep(LOOK_EVERY).await;
    }
    raft.trigger().purge_log(applied).await
}
