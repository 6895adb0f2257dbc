//! Pauses a coordinator while its host is suspended, so that the store is free and no operator has to
//! stop or start the daemon. After an operator's order it serves the mailbox meanwhile.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::Config;
use quorate_coordinator::app::{Running, suspended};
use quorate_coordinator::notify::Settings;
use quorate_coordinator::storage::suspension::order;
use quorate_ops::incarnation::{daemon, is_suspended};

use super::supervision;

/// The interval at which the host's state is read.
const POLL: Duration = Duration::from_millis(250);
/// The same while the coordinator has a leader, and so needs no recovery.
const POLL_WITH_LEADER: Duration = Duration::from_secs(1);
/// The pause after a failure to serve the mailbox.
const SERVE_AGAIN: Duration = Duration::from_secs(2);
const ORDERED: &str = "an operator has suspended this host for a recovery; the coordinator starts \
                       once `quorate declare-dead` has enough signatures, or after `quorate recover abort`";
const SUSPENDED: &str = "`quorate recover collect` has suspended this host; the coordinator starts \
                         after `quorate recover apply` or `quorate recover abort`";

/// Resolves once the host is suspended.
pub(super) async fn begun(data_dir: &Path, running: Option<&Running>) {
    let (data_dir, handle) = (data_dir.to_owned(), running.map(|it| it.handle().clone()));
    // The main thread would have to be woken by a worker each time. Dropping the set ends the task.
    let mut polling = tokio::task::JoinSet::new();
    polling.spawn(quorate_platform::task::boxed(async move {
        while !is_suspended(&data_dir) {
            let has_leader = handle.as_ref().is_some_and(|it| it.leader().is_some());
            quorate_platform::timer::pause(if has_leader { POLL_WITH_LEADER } else { POLL }).await;
        }
    }));
    polling.join_all().await;
}

/// Resolves once the host is not suspended.
pub(super) async fn ended(config: &Config, notify: &Settings) {
    let data_dir = &config.data_dir;
    if let Err(why) = daemon::finish(config) {
        tracing::warn!(%why, "cannot complete an interrupted step of a recovery");
    }
    if !is_suspended(data_dir) {
        return;
    }
    let status = if order(data_dir).is_some() { ORDERED } else { SUSPENDED };
    tracing::warn!("{status}");
    let resumed = async {
        while is_suspended(data_dir) {
            let Some(order) = order(data_dir).map(|it| it.statement) else {
                let changed = async {
                    while is_suspended(data_dir) && order(data_dir).is_none() {
                        tokio::time::sleep(POLL).await;
                    }
                };
                tokio::select! {
                    () = changed => continue,
                    never = suspended::watch_old_quorum(config.clone(), notify.clone()) => match never {},
                }
            };
            let steps = Arc::new(daemon::Steps { config: config.clone(), nonce: order.nonce });
            if let Err(why) = suspended::run(config.clone(), notify.clone(), order, steps).await {
                tracing::error!(%why, "cannot serve the mailbox; use `quorate recover` on this host");
                tokio::time::sleep(SERVE_AGAIN).await;
            }
        }
    };
    tokio::select! {
        () = resumed => {}
        never = supervision::report(data_dir, || std::future::ready(status.to_owned())) => match never {},
    }
}
