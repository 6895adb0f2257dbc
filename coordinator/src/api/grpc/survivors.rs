//! The checks of `quorate doctor` for what the rules `survivor-known` and `former-hosts` would refuse.

use quorate_attest::{agent_statement::Observe, id::KeyName};
use quorate_core::{Machine, roster_known};
use quorate_proto::pb::v1::HostCheck;

/// Returns a warning if a member may still run on a host that was replaced.
pub(super) fn check_former_hosts(machine: &Machine) -> Option<HostCheck> {
    let history = machine.state().ledger()?.history();
    let mut hosts = Vec::new();
    for cluster in history.charter().cluster.iter().map(|line| &line.name) {
        hosts.extend(history.former_hosts(cluster).map(|host| format!("{host} of {cluster}")));
    }
    (!hosts.is_empty()).then(|| {
        let fact = format!(
            "a failover or declaration needs two operators' word that these replaced hosts are \
             off, so no failover is automatic: {}",
            hosts.join(", ")
        );
        let remedy = "power them off, then: quorate charter set CLUSTER/retired-KEYID=attest:off";
        HostCheck::warning("former-hosts", fact, remedy)
    })
}

/// Returns a warning if a member could not be the survivor by the reports that this coordinator
/// holds. They are the ones that `recover collect` would carry over.
pub(super) fn check(machine: &Machine) -> Option<HostCheck> {
    let state = machine.state();
    let history = state.ledger()?.history();
    let reported = |agent: &KeyName| state.observations().latest(agent).and_then(Observe::roster);
    let mut unknown = Vec::new();
    for cluster in history.charter().cluster.iter().map(|line| &line.name) {
        let (known, dead) =
            (roster_known(history, cluster, None, reported), history.tombstoned(cluster));
        let agents = history.charter().agents(cluster).filter(|line| !dead.contains(&line.member));
        let newer = agents.filter(|line| history.joined_at(line.key.name()) > known);
        unknown.extend(newer.map(|line| format!("{cluster}/{}", line.member)));
    }
    (!unknown.is_empty()).then(|| {
        let fact = format!(
            "if the other hosts are lost now, these members can be the survivor only once the \
             others' disks are erased, because no older member's agent has reported that they \
             joined: {}",
            unknown.join(", ")
        );
        HostCheck::warning(
            "survivor",
            fact,
            "start the other members' agents, and let them reach a coordinator",
        )
    })
}
