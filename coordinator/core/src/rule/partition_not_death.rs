//! `partition-not-death`: an unreachable member is not dead (*floor*).
//!
//! A declaration requires every member listed as dead to be silent for the grace period; any sign
//! of life aborts it. It also requires a fresh report from every other member's agent, so that it
//! is not made from the wrong side of a partition. A removal or failover requires its target to be
//! known down, known alive (then the floors apply), or silent for the grace period.

use std::collections::BTreeSet;

use quorate_attest::declaration::{Declaration, How};
use quorate_attest::id::MemberId;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::observation::{Health, Seen, seen};
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    if context.ledger.is_v2() {
        super::observed::check(context)?;
    }
    if Declaration::declares(context.proposal) {
        let exempt = exempt_from_grace(context);
        for member in listed(context, "dead") {
            no_sign_of_life(context, &member)?;
            if !exempt.contains(&member) {
                silent(context, &member)?;
            }
        }
        return every_other_agent_has_reported(context);
    }
    if context.proposal.kind == Kind::Readmit {
        return super::replacement::check(context);
    }
    if !matches!(context.proposal.kind, Kind::RemoveMember | Kind::Failover) {
        return Ok(());
    }
    let Some(member) = context.proposal.target_member() else { return Ok(()) };
    match context.health(&member) {
        Health::Healthy | Health::Down => Ok(()),
        Health::Unreachable | Health::Unknown => silent(context, &member),
    }
}

/// Returns a member listed as dead that was seen after the declaration was opened, which ends it. A
/// live member must be listed as fenced, in another declaration.
pub(crate) fn heard_since(context: &Context<'_>, opened: LogTime) -> Option<(MemberId, LogTime)> {
    let overridden = context.ledger.is_overridden(&context.id, "partition-not-death", context.now);
    if overridden || !Declaration::declares(context.proposal) {
        return None;
    }
    // A member that is stopped for a start may run until its agent sees the proposal.
    let stopped = if context.is_start() { exempt_from_grace(context) } else { BTreeSet::new() };
    listed(context, "dead").into_iter().filter(|it| !stopped.contains(it)).find_map(|member| {
        let heard = context.observations.silent_since(&context.proposal.cluster, &member)?;
        (heard > opened).then_some((member, heard))
    })
}

/// Returns when the last grace of a declaration's dead ends, if they stay silent.
pub(crate) fn grace_ends(context: &Context<'_>) -> LogTime {
    let exempt = exempt_from_grace(context);
    let waiting = listed(context, "dead").into_iter().filter(|member| !exempt.contains(member));
    let ends = waiting.filter_map(|member| silent(context, &member).err()?.next_allowed);
    ends.max().unwrap_or(context.now)
}

/// Returns the members that need not be silent for the grace. Under version 2 a signed stop or a
/// fencing proof, which `stop-proven` checks, replaces it.
fn exempt_from_grace(context: &Context<'_>) -> BTreeSet<MemberId> {
    if !context.charter().is_v2() {
        return BTreeSet::new();
    }
    let hows = Declaration::hows(context.proposal);
    let proven = hows.filter(|(_, how)| matches!(how, How::Stop(_) | How::Proof(_)));
    proven.map(|(member, _)| member).collect()
}

fn listed(context: &Context<'_>, set: &str) -> Vec<MemberId> {
    context.proposal.params(set).filter_map(|param| param.value.as_str().parse().ok()).collect()
}

/// Refuses if the member was seen alive recently.
pub(super) fn no_sign_of_life(context: &Context<'_>, member: &MemberId) -> Result<(), Denial> {
    let cluster = &context.proposal.cluster;
    let mut fresh = context.observations.fresh(cluster, context.freshness(), context.now);
    match fresh.find(|observe| seen(observe, member) == Some(Seen::Up)) {
        Some(observe) => {
            let stale = observe
                .observed
                .saturating_add(context.freshness())
                .saturating_add(Span::from_millis(1));
            Err(Denial::because("who", member)
                .and("seen_by", &observe.agent)
                .and("when", observe.observed.utc())
                .until(stale))
        }
        None => Ok(()),
    }
}

fn silent(context: &Context<'_>, member: &MemberId) -> Result<(), Denial> {
    let grace = context.grace();
    let silence = context.observations.counts_silent_since(&context.proposal.cluster, member);
    let Some(since) = silence else {
        return Err(Denial::because("who", member).and("silent_since", "never watched"));
    };
    let allowed = since.saturating_add(grace);
    if context.now >= allowed || mutant::is("silence-not-waited-for") {
        return Ok(());
    }
    Err(Denial::because("who", member)
        .and("silent_since", since.utc())
        .and("grace", grace.words())
        .until(allowed))
}

fn every_other_agent_has_reported(context: &Context<'_>) -> Result<(), Denial> {
    let cluster = &context.proposal.cluster;
    let dead = listed(context, "dead");
    let tombstoned = context.ledger.tombstoned(cluster);
    for agent in context.charter().agents(cluster) {
        if dead.contains(&agent.member) || tombstoned.contains(&agent.member) {
            continue;
        }
        let reported = context
            .observations
            .fresh(cluster, context.freshness(), context.now)
            .any(|observe| observe.agent == *agent.key.name());
        if !reported {
            return Err(
                Denial::because("who", &agent.member).and("missing", "a fresh report of its agent")
            );
        }
    }
    Ok(())
}
