//! Part of `quorum-floor`: more than two thirds of a BFT cluster's voting power must participate after
//! the action (*floor*, rules version 3).
//!
//! Each agent reports the validator set as its own node gives it. Nodes at different heights disagree, so
//! each report is judged by itself, and most of them must pass. The target's agent is not asked. To allow
//! what a count of heads refuses, more than f fresh reports must pass, so that one of them is honest.

use quorate_attest::chain_facts::VotingPower;
use quorate_attest::charter::QuorumKind;
use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::rule::floor::{self, Floor};
use crate::rule::{Context, Denial};

/// Returns the verdict of the reports, or `by_heads` if there is none.
pub(super) fn check(
    context: &Context<'_>,
    floor: &Floor,
    by_heads: Result<(), Denial>,
) -> Result<(), Denial> {
    if !context.charter().is_v3() || !floor::is_bft(context) || mutant::is("power-not-counted") {
        return by_heads;
    }
    let roster = context.roster();
    let mut reports = reports(context, floor, &roster);
    // A stale report can still refuse: falling back to heads could stop the chain.
    let are_fresh = reports.iter().any(|(_, is_fresh)| *is_fresh);
    reports.retain(|(_, is_fresh)| *is_fresh == are_fresh);
    let mut refusals: Vec<Denial> =
        reports.iter().filter_map(|(power, _)| weigh(context, floor, power).err()).collect();
    let passed = reports.len() - refusals.len();
    if !refusals.is_empty() && refusals.len() >= passed {
        return Err(refusals.swap_remove(0));
    }
    let faults = if mutant::is("one-power-report-suffices") {
        0
    } else {
        QuorumKind::Bft.faults(roster.len())
    };
    let fresh = if are_fresh { passed } else { 0 };
    if fresh > faults {
        return Ok(());
    }
    by_heads.map_err(|refused| match passed {
        0 => refused,
        _ => refused.and("power_reports", fresh).and("power_reports_needed", faults + 1),
    })
}

/// Returns the newest report of each agent in the roster but the target's, and whether it is fresh.
fn reports(context: &Context<'_>, floor: &Floor, roster: &[MemberId]) -> Vec<(VotingPower, bool)> {
    let cluster = &context.proposal.cluster;
    let is_asked = |member: &MemberId| {
        roster.contains(member)
            && (floor.member.as_ref() != Some(member) || mutant::is("offender-reports-power"))
    };
    let agents = context.charter().agents(cluster).filter(|line| is_asked(&line.member));
    agents
        .filter_map(|line| context.observations.latest(line.key.name()))
        .filter(|observe| observe.cluster == *cluster)
        .filter_map(|observe| {
            let is_fresh = context.now.since(observe.observed) <= context.freshness();
            Some((VotingPower::of(observe)?, is_fresh))
        })
        .collect()
}

/// Checks the power that one report leaves. A parsed report's powers add up to at most its total.
fn weigh(context: &Context<'_>, floor: &Floor, power: &VotingPower) -> Result<(), Denial> {
    let (absent, present): (Vec<&MemberId>, Vec<&MemberId>) =
        floor.counted.iter().partition(|member| power.is_idle(member));
    let mut powers: Vec<u64> = present.into_iter().filter_map(|it| power.of_member(it)).collect();
    let participating = powers.iter().sum::<u64>() + power.outside();
    // A validator that the report does not name may be the largest one.
    let of_target = floor.member.as_ref().map(|member| power.of_member(member));
    let unnamed = floor.unnamed + usize::from(of_target == Some(None));
    powers.extend(std::iter::repeat_n(power.largest_outside(), unnamed));
    powers.sort_unstable();
    let largest = powers.into_iter().rev().take(unnamed);
    let left = largest.fold(participating, u64::saturating_sub);
    let is_removal = context.proposal.kind == Kind::RemoveMember;
    let total = power.total() - of_target.flatten().filter(|_| is_removal).unwrap_or(0);
    let quorum = u128::from(total) * 2 / 3 + 1;
    if u128::from(left) >= quorum {
        return Ok(());
    }
    let refused = Denial::because("target", &floor.target)
        .and("power_after", left)
        .and("total_power", total)
        .and("quorum", quorum);
    let absent: Vec<&str> = absent.into_iter().map(MemberId::as_str).collect();
    let refused =
        if absent.is_empty() { refused } else { refused.and("not_signing", absent.join(",")) };
    Err(floor.naming_idle(refused))
}
