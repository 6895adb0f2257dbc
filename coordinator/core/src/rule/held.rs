//! `held`: an agent that keeps its member stopped starts no action, so a decision for it would only
//! occupy the slot. Declarations and actions that end the hold are exempt.

use quorate_attest::declaration::Declaration;
use quorate_attest::remediation::Kind;

use crate::observation::stopped;
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let proposal = context.proposal;
    let ends_it = matches!(proposal.kind, Kind::Abandon | Kind::Readmit);
    if ends_it || Declaration::declares(proposal) {
        return Ok(());
    }
    for executor in &proposal.executor {
        let Some(agent) = context.charter().agent(executor) else { continue };
        let hold = context.observations.latest(executor).and_then(|it| stopped(it, &agent.member));
        if let Some(hold) = hold.filter(|_| !context.charter().can_spare(proposal, executor)) {
            return Err(Denial::because("who", &agent.member).and("held", hold));
        }
    }
    Ok(())
}
