//! Counts the members that remain after an action, for the two floor rules.

use std::collections::BTreeSet;

use quorate_attest::charter::QuorumKind;
use quorate_attest::id::{MemberId, Word};
use quorate_attest::remediation::Kind;

use crate::ledger::Outage;
use crate::observation::Health;
use crate::rule::{Context, Denial, addresses};

/// The members that count now, and after the action.
pub(super) struct Floor {
    /// The member, or the peer that may be one.
    pub(super) target: String,
    /// Members of the roster that no decision removed for certain.
    pub(super) voters: usize,
    /// Of these, healthy and participating ones without the target.
    pub(super) left: usize,
    /// The members that would be left if they participated.
    idle: Vec<MemberId>,
    /// Whether the action takes away something that counts, or might.
    pub(super) takes: CapacityCost,
}

impl Floor {
    /// Adds the idle members to a refusal.
    pub(super) fn naming_idle(&self, refused: Denial) -> Denial {
        let names: Vec<&str> = self.idle.iter().map(MemberId::as_str).collect();
        if names.is_empty() { refused } else { refused.and("idle", names.join(",")) }
    }
}

/// The capacity that the action removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CapacityCost {
    /// A healthy member, or one that may be: unknown counts as healthy *for the target only*.
    Something,
    /// A member that does not work or participate anyway, or is out for certain.
    Nothing,
}

/// The floor of an action that disturbs a member or takes it out; none for any other.
pub(super) fn of(context: &Context<'_>) -> Option<Floor> {
    let (charter, proposal) = (context.charter(), context.proposal);
    let is_replacement = || context.ledger.history().replaces(proposal).is_some();
    if !(proposal.kind.disturbs() || proposal.kind.takes_out() || is_replacement()) {
        return None;
    }
    let named = |target| charter.member_named(&proposal.cluster, target);
    // In a BFT cluster a banned address or public key may be a validator's, which no fact shows: its own
    // agent still finds it healthy. Each such ban is assumed to cost one member.
    let is_bft = charter.quorum_kind(&proposal.cluster) == QuorumKind::Bft;
    let may_be_member = |target, kind| is_bft && kind == Kind::BanPeer && named(target).is_none();
    let target = named(&proposal.target);
    let is_unnamed = may_be_member(&proposal.target, proposal.kind);
    // In other clusters, a banned address costs the members that agents probe there.
    let members_at = |banned: &Word, kind| {
        let is_address =
            kind == Kind::BanPeer && charter.member_named(&proposal.cluster, banned).is_none();
        if is_address && !is_bft { addresses::members_at(context, banned) } else { BTreeSet::new() }
    };
    let mut hit = members_at(&proposal.target, proposal.kind);
    hit.extend(target.clone());
    if hit.is_empty() && !is_unnamed {
        return None;
    }
    let outages = context.outages.of(&proposal.cluster, context.now);
    let cut: BTreeSet<MemberId> =
        outages.flat_map(|(out, kind, _)| members_at(out, kind)).collect();
    let outages = context.outages.of(&proposal.cluster, context.now);
    let banned =
        outages.filter(|(out, kind, _)| **out != proposal.target && may_be_member(out, *kind));
    let unnamed = banned.count() + usize::from(is_unnamed);
    let removed = (Kind::RemoveMember, Outage::Certain);
    let is_removed = |member: &_| context.outages_of(member).any(|outage| outage == removed);
    let members: Vec<MemberId> =
        context.roster().into_iter().filter(|member| !is_removed(member)).collect();
    let stays = |member: &&MemberId| !hit.contains(*member) && !cut.contains(*member);
    let healthy = members.iter().filter(stays).filter(|member| context.counts(member));
    // A stale report counts too: the others' probes may be renewed first, and cannot refute it.
    let (idle, counted): (Vec<_>, Vec<_>) =
        healthy.cloned().partition(|member| context.idle_report_age(member).is_some());
    let costs =
        is_unnamed || hit.iter().any(|member| takes(context, member) == CapacityCost::Something);
    let takes = if costs { CapacityCost::Something } else { CapacityCost::Nothing };
    let target = target.map_or_else(|| proposal.target.to_string(), |member| member.to_string());
    let left = counted.len().saturating_sub(unnamed);
    Some(Floor { target, voters: members.len(), left, idle, takes })
}

fn takes(context: &Context<'_>, target: &MemberId) -> CapacityCost {
    let is_out = context.outages_of(target).any(|(_, outage)| outage == Outage::Certain);
    let is_idle = context.idle_report_age(target).is_some_and(|age| age <= context.freshness());
    match context.health(target) {
        Health::Healthy | Health::Unknown if !is_out && !is_idle => CapacityCost::Something,
        Health::Healthy | Health::Unknown | Health::Down | Health::Unreachable => {
            CapacityCost::Nothing
        }
    }
}
