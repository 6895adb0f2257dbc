//! The adapter's check of the evidence for a ban.

use std::time::Duration;

use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;

use crate::action::{Action, Adapter, Held};

/// Whether `proposal` may be judged by an adapter's preconditions alone, or, if it is a ban, whether
/// the adapter has verified evidence that the proposal names. One accuser is never enough.
pub(crate) async fn is_evident(
    adapter: &dyn Adapter,
    proposal: &Proposal,
    action: &Action,
    within: Duration,
) -> bool {
    if action.kind != Kind::BanPeer {
        return true;
    }
    let verifying = adapter.evidence(action, &proposal.evidence, within);
    let Ok(evidence) = quorate_proto::resolve::timeout(within, verifying).await else {
        return false;
    };
    tracing::debug!(proposal = %proposal.id(), held = ?evidence.held, fact = evidence.fact, "evidence");
    evidence.held == Held::Yes
}
