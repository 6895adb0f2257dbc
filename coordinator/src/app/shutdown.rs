//! The transfer of leadership at shutdown.

use std::time::Duration;

use quorate_platform::pace;
use tokio::time::{sleep, timeout};

use crate::replica::handle::Handle;

/// The timeout of a transfer, after which the others hold an election.
const HAND_OVER: Duration = Duration::from_secs(3);

/// Transfers leadership to the most current follower and waits for a new leader. Does nothing on a
/// follower.
pub(crate) async fn hand_over(handle: &Handle) {
    if !handle.leads() {
        return;
    }
    let Some(to) = handle.most_current_follower() else { return };
    tracing::info!(to, "handing leadership over");
    if handle.transfer_leader(to).await.is_err() {
        return;
    }
    let another = timeout(pace::extend(HAND_OVER), async {
        while handle.leads() {
            sleep(Duration::from_millis(10)).await;
        }
    });
    if another.await.is_err() {
        tracing::warn!(to, "the leadership transfer timed out");
    }
}
