//! The expected time to recover a dead cluster, computed from a charter.

use quorate_attest::charter::Charter;
use quorate_attest::id::ClusterId;
use serde::Serialize;

use crate::output::Paper;
use crate::output::time::span;

/// The waits between the loss of a quorum and the survivor's start, in milliseconds. The time that
/// people take and the copy of the survivor's data come on top.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RecoveryTime {
    /// The whole wait when operators attest the loss.
    attested_wait_ms: u64,
    /// Its first part: the grace period and the veto window, which run concurrently.
    decision_wait_ms: u64,
    /// Its second part: until no lost member's gate can open on what it knew.
    start_wait_ms: u64,
}

impl RecoveryTime {
    /// Computes the waits of `cluster`.
    pub(super) fn of(charter: &Charter, cluster: &ClusterId) -> Self {
        let attested_wait_ms = charter.recovery_wait(cluster).get();
        let start_wait_ms = charter.outdated(cluster).get() + 2 * charter.skew.get();
        let decision_wait_ms = attested_wait_ms.saturating_sub(start_wait_ms);
        Self { attested_wait_ms, decision_wait_ms, start_wait_ms }
    }

    /// Draws the times under their own heading.
    pub(crate) fn draw(&self, paper: &mut Paper) {
        paper.heading("Expected recovery time after a lost quorum");
        let attested = format!(
            "{} (grace and veto window {}, then max-age and clock skew {})",
            span(self.attested_wait_ms),
            span(self.decision_wait_ms),
            span(self.start_wait_ms),
        );
        paper.facts(&[
            ("attested loss", attested),
            ("signed stops", "no wait if every operator approves".to_owned()),
            ("in addition", "the time to vote and to copy the survivor's data".to_owned()),
        ]);
    }
}
