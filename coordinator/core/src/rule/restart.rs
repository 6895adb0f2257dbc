//! Two rules on restarts (rules version 2): `planned` and `starting`.

use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::observation::is_starting;
use crate::rule::{Refused, Scene};

/// `planned`: observers alone never restart a member that works (*authority*).
pub(super) fn planned(scene: &Scene<'_>) -> Result<(), Refused> {
    let applies = scene.ledger.is_v2() && scene.proposal.is_planned_restart();
    if !applies || scene.has_operator() || mutant::is("planned-restart-without-operator") {
        return Ok(());
    }
    Err(Refused::because("missing", "an operator's approval"))
}

/// `starting`: a member is not restarted while its own agent reports that it is still starting,
/// unless the restart is planned.
pub(super) fn starting(scene: &Scene<'_>) -> Result<(), Refused> {
    let proposal = scene.proposal;
    if !scene.ledger.is_v2() || proposal.kind != Kind::Restart || proposal.is_planned_restart() {
        return Ok(());
    }
    let Some(member) = proposal.target_member() else { return Ok(()) };
    let mut fresh = scene.observations.fresh(&proposal.cluster, scene.freshness(), scene.now);
    if fresh.any(|it| proposal.executor.contains(&it.agent) && is_starting(it, &member)) {
        return Err(Refused::because("who", member));
    }
    Ok(())
}
