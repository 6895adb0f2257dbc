//! `partition-not-death` for a replacement: a `readmit` with `method join` of a member that is not
//! tombstoned must not remove a live member (*floor*; rules version 2). `quorum-floor` applies too.
//!
//! The new host's agent has the old one's credentials and always reports its member `down`, so that
//! report proves nothing. Only silence for the grace counts, or an operator's hold. A rejoin
//! that is measured to give nothing up needs neither (rules version 5): the cluster serves without the member.

use quorate_attest::declaration::Readmission;

use crate::observation::{Seen, seen, stopped};
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let Some(member) = context.ledger.history().replaces(context.proposal) else { return Ok(()) };
    let (cluster, observations) = (&context.proposal.cluster, context.observations);
    let mut fresh = observations.fresh(cluster, context.freshness(), context.now);
    if let Some(alive) = fresh.find(|observe| seen(observe, &member) == Some(Seen::Up)) {
        return Err(Denial::because("who", &member)
            .and("seen_up_by", &alive.agent)
            .and("when", alive.observed.utc()));
    }
    if Readmission::is_replacement(context.charter(), context.proposal) {
        return Ok(());
    }
    let is_held = context.own_reports(&member).any(|it| stopped(it, &member).is_some());
    let since = observations.counts_silent_since(cluster, &member).unwrap_or(context.now);
    let allowed = since.saturating_add(context.grace());
    if is_held || context.now >= allowed {
        return Ok(());
    }
    Err(Denial::because("who", &member)
        .and("silent_since", since.utc())
        .and("grace", context.grace().words())
        .until(allowed))
}
