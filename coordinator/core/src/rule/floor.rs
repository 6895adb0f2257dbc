//! Counts the members that remain after an action, for the floor rules.

use std::collections::BTreeSet;

use quorate_attest::charter::QuorumKind;
use quorate_attest::id::{MemberId, Word};
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::ledger::Outage;
use crate::observation::Health;
use crate::rule::{Context, Denial, addresses};

/// The members that count now, and after the action.
pub(super) struct Floor {
    /// The member, or the peer that may be one.
    pub(super) target: String,
    /// The member that the target names.
    pub(super) member: Option<MemberId>,
    /// Members of the roster that no decision removed for certain.
    pub(super) voters: usize,
    /// Of these, the healthy and participating ones without the target.
    pub(super) counted: Vec<MemberId>,
    /// The banned peers, the target included, that may each be one of the counted.
    pub(super) unnamed: usize,
    /// The members that would be left if they participated.
    idle: Vec<MemberId>,
    /// Whether the action takes away something that counts, or might.
    pub(super) takes: CapacityCost,
}

impl Floor {
    /// Returns the number of members that are certainly left.
    pub(super) fn left(&self) -> usize {
        self.counted.len().saturating_sub(self.unnamed)
    }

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

/// The floor of an action that disturbs a member of the quorum or takes it out; none for any other.
pub(super) fn of(context: &Context<'_>) -> Option<Floor> {
    let proposal = context.proposal;
    let is_replacement = || context.ledger.history().replaces(proposal).is_some();
    if !(proposal.kind.disturbs() || proposal.kind.takes_out() || is_replacement()) {
        return None;
    }
    let is_unnamed = may_be_member(context, &proposal.target, proposal.kind);
    (is_unnamed || !hit(context).is_empty()).then(|| after(context))
}

/// Counts what remains after the action, whether or not it hits a member of the quorum.
pub(super) fn after(context: &Context<'_>) -> Floor {
    let (proposal, hit) = (context.proposal, hit(context));
    let is_unnamed = may_be_member(context, &proposal.target, proposal.kind);
    let outages = context.outages.of(&proposal.cluster, context.now);
    let cut: BTreeSet<MemberId> =
        outages.flat_map(|(out, kind, _)| members_at(context, out, kind)).collect();
    let outages = context.outages.of(&proposal.cluster, context.now);
    let banned = outages
        .filter(|(out, kind, _)| **out != proposal.target && may_be_member(context, out, *kind));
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
    let costs = is_unnamed
        || distrusts_target(context)
        || hit.iter().any(|member| takes(context, member) == CapacityCost::Something);
    let takes = if costs { CapacityCost::Something } else { CapacityCost::Nothing };
    let member = named(context, &proposal.target);
    let target = member.as_ref().map_or_else(|| proposal.target.to_string(), ToString::to_string);
    Floor { target, member, voters: members.len(), counted, unnamed, idle, takes }
}

/// Returns whether the cluster's quorum is more than two thirds.
pub(super) fn is_bft(context: &Context<'_>) -> bool {
    context.charter().quorum_kind(&context.proposal.cluster) == QuorumKind::Bft
}

fn named(context: &Context<'_>, target: &Word) -> Option<MemberId> {
    context.charter().member_named(&context.proposal.cluster, target)
}

/// Returns the members of the quorum that the target is known to stand for.
fn hit(context: &Context<'_>) -> BTreeSet<MemberId> {
    let proposal = context.proposal;
    let mut hit = members_at(context, &proposal.target, proposal.kind);
    hit.extend(named(context, &proposal.target));
    &hit - &context.charter().enforcers(&proposal.cluster)
}

/// In a BFT cluster a banned address or public key may be a validator's, which no fact shows: its own
/// agent still finds it healthy. Each such ban is assumed to cost one member.
fn may_be_member(context: &Context<'_>, target: &Word, kind: Kind) -> bool {
    kind == Kind::BanPeer && is_bft(context) && named(context, target).is_none()
}

/// In other clusters, a banned address costs the members that agents probe there.
fn members_at(context: &Context<'_>, banned: &Word, kind: Kind) -> BTreeSet<MemberId> {
    if kind == Kind::BanPeer && !is_bft(context) && named(context, banned).is_none() {
        addresses::members_at(context, banned)
    } else {
        BTreeSet::new()
    }
}

/// Returns whether the floor applies whatever the target's agent says (rules version 3). A Byzantine
/// validator's agent could call it down or idle while it carries the chain.
fn distrusts_target(context: &Context<'_>) -> bool {
    context.proposal.kind == Kind::BanPeer
        && context.charter().is_v3()
        && is_bft(context)
        && !mutant::is("offender-called-idle")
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
