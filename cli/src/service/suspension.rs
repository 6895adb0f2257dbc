//! Pauses a coordinator while `recover collect` has suspended its host, so that `recover` can open
//! the store and no operator has to stop or start the daemon.

use std::path::Path;
use std::time::Duration;

use quorate_ops::recover::is_suspended;

use super::supervision;

/// The interval at which the host's state is read.
const POLL: Duration = Duration::from_millis(500);
const SUSPENDED: &str = "`quorate recover collect` has suspended this host; the coordinator starts \
                         after `quorate recover apply` or `quorate recover abort`";

/// Resolves once the host is suspended.
pub(super) async fn begun(data_dir: &Path) {
    while !is_suspended(data_dir) {
        tokio::time::sleep(POLL).await;
    }
}

/// Resolves once the host is not suspended.
pub(super) async fn ended(data_dir: &Path) {
    if !is_suspended(data_dir) {
        return;
    }
    tracing::warn!("{SUSPENDED}");
    let resumed = async {
        while is_suspended(data_dir) {
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::select! {
        () = resumed => {}
        never = supervision::report(data_dir, || async { SUSPENDED.to_owned() }) => match never {},
    }
}
