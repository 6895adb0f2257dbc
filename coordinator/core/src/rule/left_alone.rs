//! `left-alone`: automation does not act on a target after operators abandoned an action on it, or
//! while a decision or an operator keeps it out of service (rules version 2).

use quorate_attest::ladder::Rung;
use quorate_attest::remediation::Kind;

use crate::observation::stopped;
use crate::rule::{Context, Denial};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    if !context.is_automatic() || context.has_operator() {
        return Ok(());
    }
    let (proposal, history) = (context.proposal, context.ledger.history());
    // A party can force an abandon on its own member, which must not shield that member from a ban.
    if proposal.kind == Kind::BanPeer && context.charter().has_parties() {
        return Ok(());
    }
    let refused = |after| Denial::because("target", &proposal.target).and("after", after);
    if let Some(found) = history.left_alone(&proposal.cluster, &proposal.target, &proposal.incident)
    {
        let mut outages = context.outages.of(&proposal.cluster, context.now);
        let is_removed = outages
            .any(|(target, kind, _)| *target == proposal.target && kind == Kind::RemoveMember);
        let after = match found.removed_in {
            Some(_) if is_removed => "removal",
            Some(_) => "halt",
            None => "abandon",
        };
        return Err(refused(after).and("decision", found.decision));
    }
    out_of_service(context).map_or(Ok(()), |after| Err(refused(after)))
}

/// Returns what keeps the member out of service that the proposal would repair.
fn out_of_service(context: &Context<'_>) -> Option<&'static str> {
    let proposal = context.proposal;
    // A playbook may isolate a member in order to repair it in a later step.
    let is_later_step = matches!(Rung::of(proposal), Ok(Some(rung)) if rung.step > 1);
    if !context.ledger.is_v2() || !proposal.kind.disturbs() || is_later_step {
        return None;
    }
    let member = proposal.target_member()?;
    let is_held = context.own_reports(&member).any(|it| stopped(it, &member).is_some());
    let mut kinds = context.outages_of(&member).map(|(kind, _)| kind);
    let out = kinds.find(|kind| matches!(kind, Kind::BanPeer | Kind::IsolateMember));
    out.map(Kind::as_str).or(is_held.then_some("hold"))
}
