//! Logs each alarm once, on the coordinator that led when its entry was applied.
//!
//! The log line can be lost with the leader. `status`, `incident list` and the metrics
//! `quorate_escalations` and `quorate_incidents_unverified` come from the replicated state and are
//! authoritative.

use tokio::sync::broadcast::error::RecvError;

use crate::replica::handle::Handle;

/// Writes alarms to the log while this replica leads.
pub(crate) async fn tell(handle: Handle) {
    let mut alarms = handle.alarms();
    loop {
        match alarms.recv().await {
            Ok(raised) if handle.leads() => {
                tracing::warn!(entry = raised.at.index, alarm = %raised.alarm, "alarm");
            }
            Ok(_) => {}
            Err(RecvError::Lagged(missed)) => tracing::warn!(missed, "alarms were not logged"),
            Err(RecvError::Closed) => return,
        }
    }
}
