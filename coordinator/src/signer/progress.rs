//! Reports whether this coordinator can cosign, and how far it is with verifying a long log.

use std::time::Duration;

use metrics::gauge;
use tokio::time::Instant;

use super::task::Task;
use crate::telemetry::float;

/// The interval between two log lines about a long verification.
const TELL_EVERY: Duration = Duration::from_secs(5);

/// The signer's readiness. A coordinator serves requests before it can cosign.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Whether it would cosign a new valid leaf.
    pub can_cosign: bool,
    /// While it catches up on a long log: the percentage of leaves that are verified.
    pub verifying: Option<u64>,
    /// The number of leaves that the saved state covered at the start; 0 if none was used.
    pub resumed: u64,
}

impl Task {
    /// Publishes the progress. `more` says that leaves wait for verification.
    pub(super) fn report_progress(&mut self, may_sign: bool, more: bool) {
        let (verified, leaves) = (self.judged(), self.handle.leaves().size().get());
        let verifying = more.then(|| verified.saturating_mul(100) / leaves.max(1));
        // After a crash, the tree must first regain the size of the last signed head.
        let can_cosign = may_sign
            && self.stopped.is_none()
            && verified >= self.signed.max(1)
            && self.is_accepted(self.handle.clock().now());
        gauge!("quorate_cosigner_ready").set(f64::from(u8::from(can_cosign)));
        gauge!("quorate_log_verified_size").set(float(verified));
        self.progress.send_replace(Progress { can_cosign, verifying, resumed: self.resumed });
        let Some(percent) = verifying else {
            self.told_at = None;
            return;
        };
        if self.told_at.get_or_insert_with(Instant::now).elapsed() >= TELL_EVERY {
            tracing::info!(verified, leaves, percent, "verifying the log before cosigning");
            self.told_at = Some(Instant::now());
        }
    }
}
