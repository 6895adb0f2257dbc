//! Two rules on restarts (rules version 2): `planned` and `starting`.

use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::observation::is_starting;
use crate::rule::{Context, Denial};

/// `planned`: observers alone never restart a member that works (*authority*).
pub(super) fn planned(context: &Context<'_>) -> Result<(), Denial> {
    let applies = context.ledger.is_v2() && context.proposal.is_planned_restart();
    if !applies || context.has_operator() || mutant::is("planned-restart-without-operator") {
        return Ok(());
    }
    let missing = if context.charter().has_parties() {
        "the approval of the owner's operator, or of a quorum of parties' operators"
    } else {
        "an operator's approval"
    };
    Err(Denial::because("missing", missing))
}

/// `starting`: a member is not restarted while its own agent reports that it is still starting,
/// unless the restart is planned.
pub(super) fn starting(context: &Context<'_>) -> Result<(), Denial> {
    let proposal = context.proposal;
    if !context.ledger.is_v2() || proposal.kind != Kind::Restart || proposal.is_planned_restart() {
        return Ok(());
    }
    let Some(member) = proposal.target_member() else { return Ok(()) };
    let mut fresh = context.observations.fresh(&proposal.cluster, context.freshness(), context.now);
    if fresh.any(|it| proposal.executor.contains(&it.agent) && is_starting(it, &member)) {
        return Err(Denial::because("who", member));
    }
    Ok(())
}
