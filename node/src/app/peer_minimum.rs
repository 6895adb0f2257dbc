//! The check `peer-minimum` of `quorate doctor`: whether a chain's node could spare a peer.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_member::host::patience::timeout;
use quorate_member::primitive::chain::{Peer, PeerMinimum};
use quorate_proto::pb::v1::HostCheck;

use crate::adapters::Adapters;

const NAME: &str = "peer-minimum";

/// Returns nothing for a node without such a setting, or one that is down, which `members` reports.
pub(super) async fn check(adapters: &Adapters, deadline: Duration) -> Option<HostCheck> {
    let state = timeout(deadline * 2, adapters.chain()?.state(deadline)).await.ok()?.ok()?;
    Some(judge(state.peer_minimum.as_ref()?, &state.peers))
}

fn judge(minimum: &PeerMinimum, peers: &[Peer]) -> HostCheck {
    let PeerMinimum { setting, count, local } = *minimum;
    let mut connections: BTreeMap<String, usize> = BTreeMap::new();
    for peer in peers {
        let host =
            peer.member.as_ref().map_or_else(|| peer.address.to_string(), ToString::to_string);
        *connections.entry(host).or_default() += 1;
    }
    let left = peers.len() - connections.into_values().max().unwrap_or(0);
    let fact = format!("{setting} is {count}, and one ban or one lost peer leaves {left}");
    if left >= count {
        return HostCheck::passed(NAME, fact);
    }
    let consequence = if left.saturating_add(local) >= count {
        "a restarted node then joins consensus only through its agent's own connection"
    } else {
        "a restarted node then stays out of consensus, so a ban may have to wait"
    };
    let fix = match left {
        0 => "connect the node to more peers".to_owned(),
        _ => format!("connect the node to more peers, or set {setting} to {left} and restart it"),
    };
    HostCheck::warning(NAME, format!("{fact}; {consequence}"), fix)
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::HostCheckResult;

    use super::*;

    #[test]
    fn a_node_that_cannot_spare_a_host_is_told_its_setting() {
        let judged = |count, local, hosts: &[u8]| {
            let peer = |host: &u8| Peer { address: [192, 0, 2, *host].into(), member: None };
            let peers: Vec<Peer> = hosts.iter().map(peer).collect();
            judge(&PeerMinimum { setting: "MinPeers", count, local }, &peers)
        };
        assert_eq!(judged(2, 0, &[2, 3, 4]).result(), HostCheckResult::Passed);
        for (check, consequence) in [
            (judged(3, 0, &[2, 3, 4]), "stays out of consensus"),
            (judged(3, 0, &[2, 3, 4, 4]), "stays out of consensus"),
            (judged(3, 1, &[2, 3, 4]), "agent's own connection"),
        ] {
            assert_eq!(check.result(), HostCheckResult::Warning);
            assert!(check.fact.contains(consequence), "{}", check.fact);
            assert!(check.fix.contains("set MinPeers to 2"), "{}", check.fix);
        }
    }
}
