//! `held`: an agent that keeps its member stopped starts no action, so a decision for it would only
//! occupy the slot. Declarations and actions that end the hold are exempt. From rules version 5, so
//! are a halt and a resume, which leave the hold as it is.

use quorate_attest::declaration::Declaration;
use quorate_attest::remediation::Kind;

use crate::observation::stopped;
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let proposal = context.proposal;
    let ends_it = matches!(proposal.kind, Kind::Abandon | Kind::Readmit);
    let is_beside = matches!(proposal.kind, Kind::Halt | Kind::Resume) && context.charter().is_v5();
    if ends_it || is_beside || Declaration::declares(proposal) {
        return Ok(());
    }
    let charter = context.charter();
    let held = proposal.executor.iter().filter_map(|executor| {
        let member = &charter.agent(executor)?.member;
        Some((executor, member, stopped(context.observations.latest(executor)?, member)?))
    });
    let mut held = held.filter(|(agent, ..)| !charter.can_spare(proposal, agent));
    let agents = held.clone().map(|(agent, ..)| agent);
    match held.next() {
        Some((_, member, hold)) if !charter.can_lack_executors(proposal, agents) => {
            Err(Denial::because("who", member).and("held", hold))
        }
        Some(_) | None => Ok(()),
    }
}
