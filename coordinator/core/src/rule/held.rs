//! `held`: an agent that keeps its member stopped starts no action, so a decision for it would only
//! occupy the slot. Declarations and actions that end the hold are exempt.

use quorate_attest::declaration::Declaration;
use quorate_attest::remediation::Kind;

use crate::observation::stopped;
use crate::rule::{Refused, Scene};

pub(super) fn judge(scene: &Scene<'_>) -> Result<(), Refused> {
    let proposal = scene.proposal;
    let ends_it = matches!(proposal.kind, Kind::Abandon | Kind::Readmit);
    if ends_it || Declaration::declares(proposal) {
        return Ok(());
    }
    for executor in &proposal.executor {
        let Some(agent) = scene.charter().agent(executor) else { continue };
        let hold = scene.observations.latest(executor).and_then(|it| stopped(it, &agent.member));
        if let Some(hold) = hold {
            return Err(Refused::because("who", &agent.member).and("held", hold));
        }
    }
    Ok(())
}
