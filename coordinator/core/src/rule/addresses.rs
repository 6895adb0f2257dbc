//! Finds the members at a banned network address.
//!
//! Agents that can ban report where they probe each peer: `fact address <member> <host>` (rules
//! version 2).

use core::net::{IpAddr, SocketAddr};
use std::collections::BTreeSet;

use quorate_attest::agent_statement::FactKind;
use quorate_attest::id::{MemberId, Word};
use quorate_attest::mutant;

use crate::rule::Context;

/// Returns the members whose host is that of the target `<prefix>:<host>[:<port>]`.
///
/// An agent's newest observation counts at any age, because an address does not go stale as health does.
pub(super) fn members_at(context: &Context<'_>, target: &Word) -> BTreeSet<MemberId> {
    let (charter, cluster) = (context.charter(), &context.proposal.cluster);
    if !charter.is_v2() || mutant::is("address-is-no-member") {
        return BTreeSet::new();
    }
    let wanted = target.as_str().split_once(':').map(|(_, address)| host(address));
    let reports =
        charter.agents(cluster).filter_map(|line| context.observations.latest(line.key.name()));
    reports
        .flat_map(|observe| observe.facts(FactKind::Address))
        .filter(|fact| fact.extra.as_ref().is_some_and(|at| Some(host(at.as_str())) == wanted))
        .filter_map(|fact| fact.value.as_str().parse().ok())
        .collect()
}

/// Returns the IP address of the target `<prefix>:<address>[:<port>]`.
pub(super) fn ip_of(target: &Word) -> Option<IpAddr> {
    host(target.as_str().split_once(':')?.1).parse().ok()
}

/// Returns the host of an address in one spelling, without its port.
fn host(address: &str) -> String {
    let ip = address.trim_matches(['[', ']']).parse::<IpAddr>();
    match ip.or_else(|_| address.parse::<SocketAddr>().map(|socket| socket.ip())) {
        Ok(ip) => ip.to_canonical().to_string(),
        Err(_) => {
            let name = address.split_once(':').map_or(address, |(name, _)| name);
            name.trim_end_matches('.').to_ascii_lowercase()
        }
    }
}
