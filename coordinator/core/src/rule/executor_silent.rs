//! `executor-silent`: nothing is decided for an agent without a fresh observation, because the decision
//! would only occupy the slot (rules version 2).

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::log_time::LogTime;

use crate::observation::Observations;
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let charter = context.charter();
    // Agents keep their observations fresh only while a proposal is open, so in a dry run every
    // agent would look silent.
    if !charter.is_v2() || context.circumstances.approved.is_none() {
        return Ok(());
    }
    let mut silent = context.proposal.executor.iter().filter(|agent| {
        is_silent(charter, context.observations, agent, context.now)
            && !charter.can_spare(context.proposal, agent)
    });
    if charter.can_lack_executors(context.proposal, silent.clone()) {
        return Ok(());
    }
    let Some(line) = silent.next().and_then(|agent| charter.agent(agent)) else { return Ok(()) };
    let heard = context.observations.latest(line.key.name());
    let heard = heard.map_or_else(|| "never".to_owned(), |it| it.observed.utc().to_string());
    Err(Denial::because("who", &line.member).and("agent_last_heard", heard))
}

/// Returns whether an agent has no observation within its cluster's freshness window.
pub(crate) fn is_silent(
    charter: &Charter,
    observations: &Observations,
    agent: &KeyName,
    now: LogTime,
) -> bool {
    let latest = observations.latest(agent);
    latest.is_none_or(|latest| now.since(latest.observed) > charter.freshness(&latest.cluster))
}
