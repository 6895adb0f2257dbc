//! `peer-minimum`: the members that keep their node's minimum of peers after a ban must be a quorum
//! (*floor*, rules version 3).
//!
//! Below its minimum a node goes on, but after a restart it stays out of consensus until the ban ends.
//! Only a member's own agent reports on it, and that report counts until the agent replaces it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::chain_facts::PeerMinimum;
use quorate_attest::id::MemberId;
use quorate_attest::mutant;
use quorate_attest::remediation::Kind;

use crate::rule::{Context, Denial, addresses, floor, quorum_floor};

pub(super) fn check(context: &Context<'_>) -> Result<(), Denial> {
    let applies = context.proposal.kind == Kind::BanPeer && context.charter().is_v3();
    if !applies || mutant::is("peer-minimum-not-asked") {
        return Ok(());
    }
    let mut short = short_of_peers(context);
    if short.is_empty() {
        return Ok(());
    }
    let mut floor = floor::after(context);
    short.retain(|member, _| floor.counted.contains(member));
    floor.counted.retain(|member| !short.contains_key(member));
    let Some(fewest) = short.values().map(|(_, left)| *left).min() else { return Ok(()) };
    if quorum_floor::is_quorum(context, &floor).is_ok() {
        return Ok(());
    }
    let settings: BTreeSet<&str> = short.values().map(|(node, _)| node.setting()).collect();
    let members: Vec<&str> = short.keys().map(MemberId::as_str).collect();
    Err(Denial::because("target", &floor.target)
        .and("setting", Vec::from_iter(settings).join(","))
        .and("minimum", short.values().map(|(node, _)| node.minimum()).max().unwrap_or(0))
        .and("peers_after", fewest)
        .and("members", members.join(",")))
}

/// Returns the members that the ban would leave below their minimum, each with the peers left to it.
fn short_of_peers(context: &Context<'_>) -> BTreeMap<MemberId, (PeerMinimum, usize)> {
    let (charter, proposal) = (context.charter(), context.proposal);
    let member = charter.member_named(&proposal.cluster, &proposal.target);
    let address = addresses::ip_of(&proposal.target);
    let left = |node: &PeerMinimum| match (&member, address) {
        (Some(member), _) => node.short_without_member(member),
        (None, Some(address)) => node.short_without_address(address),
        // A host name or a key may stand for any peer.
        (None, None) => node.short_without_any(),
    };
    let short = charter.agents(&proposal.cluster).filter_map(|line| {
        let node = PeerMinimum::of(context.observations.latest(line.key.name())?)?;
        let peers = left(&node)?;
        Some((line.member.clone(), (node, peers)))
    });
    short.collect()
}
