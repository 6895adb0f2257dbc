//! Logs each alarm once, on the coordinator that led when its entry was applied.
//!
//! The log line can be lost with the leader. `status`, `incident list` and the metrics
//! `quorate_escalations` and `quorate_incidents_unverified` come from the replicated state and are
//! authoritative.

use tokio::sync::broadcast::error::RecvError;
use tokio_util::sync::CancellationToken;

use crate::replica::handle::Handle;

/// Writes alarms to the log while this replica leads, until `stop`.
pub(crate) async fn tell(handle: Handle, stop: CancellationToken) {
    let mut alarms = handle.alarms();
    loop {
        let raised = tokio::select! {
            () = stop.cancelled() => return,
            raised = alarms.recv() => raised,
        };
        match raised {
            Ok(raised) if handle.leads() => {
                tracing::warn!(entry = raised.at.index, alarm = %raised.alarm, "alarm");
            }
            Ok(_) => {}
            Err(RecvError::Lagged(missed)) => tracing::warn!(missed, "alarms were not logged"),
            Err(RecvError::Closed) => return,
        }
    }
}
