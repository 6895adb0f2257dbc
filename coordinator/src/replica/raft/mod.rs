//! Raft between coordinators: openraft over tonic.
//!
//! [`network`] sends and [`server`] receives, after `roster` has authorized the peer and
//! [`skew_check`] has checked the entries' times. [`timer`] drives heartbeats and elections,
//! [`membership`] follows the charter, and [`rollback`] checks the disk at start.

mod heartbeat;
pub mod membership;
pub(crate) mod network;
mod piggyback;
pub(crate) mod rollback;
pub(crate) mod roster;
pub(crate) mod server;
pub(crate) mod skew_check;
mod snapshot;
pub(crate) mod time_reset;
pub(crate) mod timer;
pub(crate) mod view;

use std::sync::Arc;

use metrics::counter;
use openraft::{
    ConfigError, SnapshotPolicy, async_runtime::WatchReceiver, metrics::RaftServerMetrics,
};
use quorate_store::{Fault, FaultCell, StateMachine, TypeConfig};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::runtime::config::RaftConfig;

/// The default log filter. openraft's core would log every heartbeat; its engine logs votes and
/// roles.
pub const LOG_FILTER: &str = "info,openraft::core::raft_core=warn";

/// The replica.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Builds openraft's configuration.
pub fn config(network: &str, raft: &RaftConfig) -> Result<Arc<openraft::Config>, ConfigError> {
    openraft::Config {
        cluster_name: network.to_owned(),
        // We run the timers, so these three values only set the leader's lease, and the times
        // from which `network` derives the limits of heartbeats and votes.
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: raft.election_min_ms / 2,
        election_timeout_min: raft.election_min_ms - 1,
        election_timeout_max: raft.election_min_ms,
        enable_pre_vote: Some(true),
        max_payload_entries: 300,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(raft.snapshot_entries),
        max_in_snapshot_log_to_keep: raft.snapshot_entries / 5,
        // Larger than the snapshot distance, or snapshots never cure the lag.
        replication_lag_threshold: raft.snapshot_entries * 2,
        install_snapshot_timeout: 10_000,
        allow_log_reversion: Some(false),
        // By default a restarted leader campaigns at once and without a pre-vote, which could
        // depose its successor.
        enable_leader_restore: Some(false),
        ..openraft::Config::default()
    }
    .validate()
    .map(Arc::new)
}

/// This replica's role, vote and membership.
pub(crate) type Role = RaftServerMetrics<TypeConfig>;

/// Returns the present role. It lacks the time of the leader's last message, which would wake every
/// watcher at each heartbeat.
pub(crate) fn role(raft: &Raft) -> Role {
    Role { last_leader_contact: None, ..raft.server_metrics().borrow_watched().clone() }
}

/// Keeps `roles` current, and raises a fault when the Raft core ends, so that the process does not keep
/// answering without it.
pub(crate) async fn watch_core(
    raft: Raft,
    roles: watch::Sender<Role>,
    fault: FaultCell,
    stop: CancellationToken,
) {
    let mut metrics = raft.server_metrics();
    let mut leader = None;
    let ended = async {
        loop {
            let now = Role { last_leader_contact: None, ..metrics.borrow_and_update().clone() };
            let now_leads = now.current_leader;
            roles.send_if_modified(|it| std::mem::replace(it, now) != *it);
            if now_leads.is_some() && now_leads != leader {
                if leader.is_some() {
                    counter!("quorate_raft_leader_changes_total").increment(1);
                }
                leader = now_leads;
            }
            if metrics.changed().await.is_err() {
                let fatal = raft.metrics().borrow_watched().running_state.clone().err();
                return fatal.map_or("its core has gone".to_owned(), |fatal| fatal.to_string());
            }
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        reason = ended => {
            fault.raise(Fault::Raft { reason });
        }
    }
}
