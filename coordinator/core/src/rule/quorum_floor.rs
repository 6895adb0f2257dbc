//! `quorum-floor`: the remaining members must be a quorum of the guarded system (*floor*).
//!
//! A removal is checked against the voters after it, and any other action against the current
//! roster. Removing an unhealthy member also changes the majority, so removals are always checked.
//! Where agents report voting power, [`voting_power`] weighs the members instead.

use quorate_attest::charter::QuorumKind;
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::rule::floor::{self, CapacityCost, Floor};
use crate::rule::{Context, Denial, outside_voters, voting_power};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let proposal = context.proposal;
    if proposal.kind == Kind::IsolateMember && proposal.target_member().is_none() {
        // The target is a region or a key, so the remaining members cannot be counted.
        return Err(Denial::because("target", &proposal.target).and("names", "no one member"));
    }
    let Some(floor) = floor::of(context) else { return Ok(()) };
    let is_removal = context.proposal.kind == Kind::RemoveMember;
    // A replacement removes the old member first, for which the others must be a quorum.
    if floor.takes == CapacityCost::Nothing && !is_removal && proposal.kind != Kind::Readmit {
        return Ok(());
    }
    if mutant::is("quorum-floor-not-asked") { Ok(()) } else { is_quorum(context, &floor) }
}

/// Checks that what `floor` counts is a quorum.
pub(super) fn is_quorum(context: &Context<'_>, floor: &Floor) -> Result<(), Denial> {
    voting_power::check(context, floor, by_heads(context, floor))
}

fn by_heads(context: &Context<'_>, floor: &Floor) -> Result<(), Denial> {
    let (proposal, is_removal) = (context.proposal, context.proposal.kind == Kind::RemoveMember);
    let outside = outside_voters::count(context, &floor.target);
    let voters = (floor.voters + outside.voters).saturating_sub(usize::from(is_removal));
    let left = floor.left() + outside.left;
    let mut kind = context.charter().quorum_kind(&proposal.cluster);
    if mutant::is("bft-floor-is-a-majority") {
        kind = QuorumKind::Majority;
    }
    let quorum = kind.of(voters);
    if left >= quorum {
        return Ok(());
    }
    let refused = Denial::because("target", &floor.target)
        .and("live_after", left)
        .and("voters_after", voters)
        .and(if kind == QuorumKind::Majority { "majority" } else { "quorum" }, quorum);
    let refused = floor.naming_idle(refused);
    Err(match outside.voters {
        0 => refused,
        count => refused.and("voters_outside_charter", count),
    })
}
