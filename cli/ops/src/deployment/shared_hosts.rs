//! Works out which coordinators of a new deployment run on a member's host.

use quorate_attest::id::MemberId;

use super::config::member_endpoint;
use super::{Addresses, Member, is_loopback};

/// Pairs the id of each coordinator with the member whose probe names the same host.
///
/// Loopback addresses pair nothing, and neither does a host with several coordinators or members:
/// those are trial setups, whose processes do not fail as separate hosts do.
pub fn hosts_in_common(coordinators: &[Addresses], members: &[Member]) -> Vec<(u64, MemberId)> {
    let pair = |(id, coordinator): (u64, &Addresses)| {
        let is_here = |host: &str| host.eq_ignore_ascii_case(&coordinator.host);
        let mut here = members.iter().filter(|member| is_here(member_endpoint(member).0));
        let member = here.next().filter(|_| here.next().is_none())?;
        let is_alone = coordinators.iter().filter(|other| is_here(&other.host)).count() == 1;
        (is_alone && !is_loopback(&coordinator.host)).then(|| (id, member.name.clone()))
    };
    (1..).zip(coordinators).filter_map(pair).collect()
}

/// Pairs coordinators and members by their hosts if any agree, and otherwise in the given order.
pub fn hosts_in_order(coordinators: &[Addresses], members: &[Member]) -> Vec<(u64, MemberId)> {
    let common = hosts_in_common(coordinators, members);
    if !common.is_empty() {
        return common;
    }
    (1..).zip(members).take(coordinators.len()).map(|(id, it)| (id, it.name.clone())).collect()
}
