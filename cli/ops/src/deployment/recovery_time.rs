//! The expected time to recover a dead cluster, computed from a charter.

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use serde::Serialize;

/// The waits between the loss of a quorum and the survivor's start, in milliseconds. The time that
/// people take and the copy of the survivor's data come on top.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RecoveryTime {
    /// The whole wait when operators attest the loss.
    pub attested_wait_ms: u64,
    /// Its first part: the grace period and the veto window, which run concurrently.
    pub decision_wait_ms: u64,
    /// Its second part: until no lost member's gate can open on what it knew.
    pub start_wait_ms: u64,
}

impl RecoveryTime {
    /// Computes the waits of `cluster`.
    pub(super) fn of(charter: &Charter, cluster: &ClusterId) -> Self {
        let attested_wait_ms = charter.recovery_wait(cluster).get();
        let start_wait_ms = charter.outdated(cluster).get() + 2 * charter.skew.get();
        let decision_wait_ms = attested_wait_ms.saturating_sub(start_wait_ms);
        Self { attested_wait_ms, decision_wait_ms, start_wait_ms }
    }
}
