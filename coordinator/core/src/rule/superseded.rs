//! Detects that an action is no longer needed, just before its approval would become a decision.

use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::ledger::Outage;
use crate::observation::{Health, needs_no_restart};
use crate::rule::Context;

#[derive(Debug, Clone, Copy, PartialEq, Eq, borsh::BorshSerialize, borsh::BorshDeserialize)]
pub(crate) enum ActionPurpose {
    /// The target was unhealthy at opening. If it recovers, the action is not needed.
    ToRepair,
    /// The target was healthy, its health unknown, or its restart is planned.
    Deliberate,
}

/// Derives the purpose from the facts at opening.
pub(crate) fn need(context: &Context<'_>) -> ActionPurpose {
    // A planned restart may be for a new program or certificate, which a recovery does not load.
    if context.charter().is_v4() && context.proposal.is_planned_restart() {
        return ActionPurpose::Deliberate;
    }
    let Some(target) = context.proposal.target_member() else { return ActionPurpose::Deliberate };
    match context.health(&target) {
        Health::Down | Health::Unreachable => ActionPurpose::ToRepair,
        Health::Healthy | Health::Unknown => ActionPurpose::Deliberate,
    }
}

/// Returns the reason why the action is no longer needed, if there is one.
pub(crate) fn already_so(context: &Context<'_>, need: ActionPurpose) -> Option<String> {
    let (kind, target) = (context.proposal.kind, &context.proposal.target);
    let mut outages = context.outages.of(&context.proposal.cluster, context.now);
    // An uncertain outage may be retried, unless it has a TTL, whose undo would be dropped.
    if outages.any(|(out, by, outage)| out == target && by == kind && outage != Outage::InDoubt) {
        return Some(format!("{target} is already out"));
    }
    // Restoring is idempotent, and the count never makes it needless: the count ends with the TTL,
    // but the outage only when an agent has undone it.
    let member = context.proposal.target_member()?;
    if is_spared(context, &member) {
        return Some(format!("a restart would not help {target}, as its own agent reports"));
    }
    let works_again = need == ActionPurpose::ToRepair && context.health(&member) == Health::Healthy;
    (works_again && is_for_the_broken(kind)).then(|| format!("{target} works again"))
}

/// Returns whether automation would restart `member` against the word of its own agent (rules version 4).
fn is_spared(context: &Context<'_>, member: &MemberId) -> bool {
    let (charter, proposal) = (context.charter(), context.proposal);
    charter.is_v4()
        && proposal.kind == Kind::Restart
        && context.is_automatic()
        && !proposal.is_planned_restart()
        && !mutant::is("own-agent-overruled")
        && context.own_reports(member).any(|observe| needs_no_restart(observe, member))
}

/// Returns whether this kind repairs or gives up its target, and so is needless once it works.
pub(crate) const fn is_for_the_broken(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Restart
            | Kind::RestartDependency
            | Kind::RepairNetwork
            | Kind::ResetPeers
            | Kind::RemoveMember
            | Kind::Failover
    )
}
