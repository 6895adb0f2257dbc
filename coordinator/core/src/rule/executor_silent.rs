//! `executor-silent`: nothing is decided for an agent without a fresh observation, because the decision
//! would only occupy the slot (rules version 2). A `run` needs only enough hosts that are ready and not
//! silent.

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::log_time::LogTime;
use quorate_attest::preflight::AcceptedLoss;
use quorate_attest::remediation::Kind;

use crate::observation::Observations;
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let charter = context.charter();
    // Agents keep their observations fresh only while a proposal is open, so in a dry run every
    // agent would look silent.
    if !charter.is_v2() || context.circumstances.approved.is_none() {
        return Ok(());
    }
    let is_run = context.proposal.kind == Kind::Run;
    let passed_check = |agent: &KeyName| {
        let mut checks = context.circumstances.preflights.iter().map(|signed| &signed.statement);
        let own = checks.find(|it| is_run && it.agent == *agent);
        own.filter(|it| {
            it.permits(AcceptedLoss::Any).is_ok() && !it.has_lapsed(Kind::Run, context.now)
        })
    };
    // An idle agent sends its first observation later than its check, which a quick vote would await.
    let has_just_checked = |agent: &KeyName| {
        let freshness = charter.freshness(&context.proposal.cluster);
        passed_check(agent).is_some_and(|check| context.now.since(check.time) <= freshness)
    };
    let unready =
        context.proposal.executor.iter().filter(|it| is_run && passed_check(it).is_none());
    let mut silent = context.proposal.executor.iter().filter(|agent| {
        is_silent(charter, context.observations, agent, context.now)
            && !charter.can_spare(context.proposal, agent)
            && !has_just_checked(agent)
    });
    if charter.can_lack_executors(context.proposal, silent.clone().chain(unready)) {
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
