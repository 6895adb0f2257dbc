//! `quorum-floor`: what stays must be a quorum of the guarded system (*floor*).
//!
//! A removal is judged by the voters that remain after it, every other action by the roster as it
//! is. Removing a member that does not work also shrinks the majority, so it is always judged.

use quorate_attest::charter::QuorumKind;
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::rule::floor::{self, Takes};
use crate::rule::{Refused, Scene, outside_voters};

pub(super) fn judge(scene: &Scene<'_>) -> Result<(), Refused> {
    let proposal = scene.proposal;
    if proposal.kind == Kind::IsolateMember && proposal.target_member().is_none() {
        // A region, or whoever holds a key: nobody can count what is left.
        return Err(Refused::because("target", &proposal.target).and("names", "no one member"));
    }
    let Some(floor) = floor::of(scene) else { return Ok(()) };
    let is_removal = scene.proposal.kind == Kind::RemoveMember;
    // A replacement removes the old member first, for which the others must be a quorum.
    if floor.takes == Takes::Nothing && !is_removal && proposal.kind != Kind::Readmit {
        return Ok(());
    }
    let outside = outside_voters::count(scene, &floor.target);
    let voters = (floor.voters + outside.voters).saturating_sub(usize::from(is_removal));
    let left = floor.left + outside.left;
    let mut kind = scene.charter().quorum_kind(&proposal.cluster);
    if mutant::is("bft-floor-is-a-majority") {
        kind = QuorumKind::Majority;
    }
    let quorum = kind.of(voters);
    if left >= quorum || mutant::is("quorum-floor-not-asked") {
        return Ok(());
    }
    let refused = Refused::because("target", &floor.target)
        .and("live_after", left)
        .and("voters_after", voters)
        .and(if kind == QuorumKind::Majority { "majority" } else { "quorum" }, quorum);
    Err(match outside.voters {
        0 => refused,
        count => refused.and("voters_outside_charter", count),
    })
}
