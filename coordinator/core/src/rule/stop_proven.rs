//! `stop-proven`: a declaration's stops and fences must be proven (*dead-stays-dead*,
//! *one-survivor*).
//!
//! `stop:<digest>` must be the hold that the member's own agent currently signs, and
//! `proof:<digest>` a fencing device's answer in some agent's fresh observation. A stop need not be
//! fresh, because it outlasts a power-off: the agent restarts its member only after enough
//! coordinators have its statement that the stop ended. `apply` verifies no signature; cosigners
//! repeat this rule with signatures.
//!
//! `stop:decided` follows the decision, so the survivor's agent checks that signature.
//!
//! It cannot be overridden. Instead, two operators attest in the proposal they vote on.

use quorate_attest::declaration::{Declaration, How};
use quorate_attest::id::{Digest, MemberId};
use quorate_attest::log_time::Span;

use super::partition_not_death::no_sign_of_life;
use crate::observation::{fenced, stopped};
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    // The agents stop their members for a start once it is open.
    let stops_follow = context.is_start() && context.circumstances.opened.is_none();
    if !Declaration::declares(context.proposal) || stops_follow {
        return Ok(());
    }
    for (member, how) in Declaration::hows(context.proposal) {
        let (missing, standing) = match how {
            How::Attest(_) | How::OnDecision => continue,
            How::Stop(digest) => ("stop", unless_among(digest, stop_of(context, &member))),
            How::Proof(digest) => ("proof", unless_among(digest, proofs_of(context, &member))),
        };
        let Some(standing) = standing else {
            no_sign_of_life(context, &member)?;
            continue;
        };
        return Err(Denial::because("who", member)
            .and("missing", missing)
            .and("standing", standing.map_or_else(|| "none".to_owned(), |it| it.to_string())));
    }
    Ok(())
}

/// Returns `None` if `named` is among the current digests, or else those digests.
fn unless_among(named: Digest, standing: Vec<Digest>) -> Option<Option<Digest>> {
    (!standing.contains(&named)).then(|| standing.first().copied())
}

fn stop_of(context: &Context<'_>, member: &MemberId) -> Vec<Digest> {
    context.own_reports(member).filter_map(|report| stopped(report, member)).collect()
}

fn proofs_of(context: &Context<'_>, member: &MemberId) -> Vec<Digest> {
    let cluster = &context.proposal.cluster;
    let mut tombstoned = context.ledger.tombstoned(cluster);
    // The agent of a second choice may be the only one that is left.
    if let Some(survivor) =
        context.proposal.single("survivor").filter(|_| context.charter().is_v3())
    {
        tombstoned.retain(|member| member.as_str() != survivor.value.as_str());
    }
    let counts = |agent| {
        let line = context.charter().agent(agent);
        line.is_some_and(|line| line.cluster == *cluster && !tombstoned.contains(&line.member))
    };
    // Idle agents report only changes, so at opening their newest observation counts at any age.
    let is_open = context.circumstances.opened.is_some();
    let window = if is_open { context.freshness() } else { Span::from_millis(u64::MAX) };
    let said = context.observations.fresh(cluster, window, context.now);
    let proving = said.filter(|seen| fenced(seen, member).next().is_some() && counts(&seen.agent));
    proving.flat_map(|seen| fenced(seen, member)).collect()
}
