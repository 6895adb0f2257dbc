//! The description of a deployment, and the directory that `init`, `up` and the demo write for it.
//!
//! ```text
//! config.toml                     contexts of the command line
//! charter.leaf  ca.pem  ca.key    the root of trust; the authority of the TLS certificates
//! quorate.toml                    the description, for `up` on new hosts and for `apply`
//! operators/ID/                   key.pem (votes, charters) and a TLS identity, for one person
//! reader/                         a read-only TLS identity, for monitoring
//! coordinator-ID/                 coordinator.toml, cosign.pem, TLS, data/ with the three stores,
//!                                 webhook.pem, alertmanager.token
//! agent-ID/                       agent.toml, ADAPTER.toml, playbooks/, vote.pem, TLS, data/
//! ```
//!
//! The operators' keys are generated here for convenience. Move each to its owner afterwards.

pub(crate) mod charter;
mod cluster;
pub(crate) mod config;
mod verify;
mod warnings;
mod write;

use std::net::{IpAddr, SocketAddr};

use quorate_attest::charter::CoordinatorAddress;
use quorate_attest::id::{AdapterName, ClusterId, MemberId, NetworkName};
use quorate_attest::run;
pub use quorate_member::profile::{HostPort, Include, SETUP_FILE, parse_host};
use quorate_node::playbook::Playbook;

pub use charter::{RecoveryTime, VETO_MS, faults_default};
pub(crate) use cluster::any_of;
pub use cluster::{ClusterOptions, NamedMember, check_cluster, distinct};
pub use config::{agent_addresses, free_listener, member_endpoint};
pub use warnings::warning_lines;
pub use write::{enrol, write};
pub(crate) use write::{folder_name, key_name};

use crate::failure::Failure;

/// The client port of the first coordinator on a host. Its peer port is the next one.
pub const PORT_DEFAULT: u16 = 7700;

/// The addresses of one coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// Its host, a name or an IP address.
    pub host: String,
    /// The port for clients, agents and browsers.
    pub client_port: u16,
    /// The port for the other coordinators.
    pub peer_port: u16,
}

impl Addresses {
    /// `host:port` for clients.
    pub fn client(&self) -> String {
        self.at(self.client_port).to_string()
    }

    /// `host:port` for the other coordinators.
    pub fn peer(&self) -> String {
        self.at(self.peer_port).to_string()
    }

    /// Both, as a charter records them.
    pub(crate) fn recorded(&self) -> CoordinatorAddress {
        CoordinatorAddress { client: self.client(), peer: self.peer() }
    }

    /// The socket to listen on: the host itself if it is an address, else every interface.
    pub(crate) fn listen(&self, port: u16) -> SocketAddr {
        self.at(port).listen()
    }

    fn at(&self, port: u16) -> HostPort {
        HostPort { host: self.host.clone(), port }
    }
}

/// Accepts a number of coordinators with which a deployment may be founded.
///
/// # Errors
/// The numbers that are allowed.
pub const fn check_count(count: u16) -> Result<u16, &'static str> {
    match count {
        3 | 4 | 5 | 7 => Ok(count),
        _ => Err("a quorum has 3, 4, 5 or 7 coordinators"),
    }
}

/// Refuses the name of a demo's network, whose signatures no real daemon accepts.
///
/// # Errors
/// It is such a name.
pub fn check_network(network: &NetworkName) -> Result<(), Failure> {
    if network.as_str().split('/').any(|part| part == "demo") {
        let why = "a network name with the part `demo` is reserved for the demo; choose another";
        return Err(Failure::usage(why).help("quorate demo"));
    }
    Ok(())
}

/// Returns whether `host` is `localhost` or a loopback address.
pub fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Returns whether two hosts would compete for a port, as far as their spelling shows.
fn is_same_host(one: &str, other: &str) -> bool {
    let covers =
        |name: &str, host: &str| name.eq_ignore_ascii_case("localhost") && is_loopback(host);
    one.eq_ignore_ascii_case(other) || covers(one, other) || covers(other, one)
}

/// Assigns two ports to each coordinator. Coordinators on the same host get consecutive pairs.
pub fn addresses(hosts: &[String], count: u16, port: u16) -> Option<Vec<Addresses>> {
    let mut all: Vec<Addresses> = Vec::new();
    for at in 0..count {
        let host = match hosts {
            [one] => one,
            several => several.get(usize::from(at))?,
        };
        let before = all.iter().filter(|other| is_same_host(&other.host, host)).count();
        let client_port = port.checked_add(u16::try_from(before).ok()?.checked_mul(2)?)?;
        let peer_port = client_port.checked_add(1)?;
        all.push(Addresses { host: host.clone(), client_port, peer_port });
    }
    Some(all)
}

/// One guarded member.
#[derive(Debug, Clone)]
pub struct Member {
    /// Its name, also its agent's id.
    pub name: MemberId,
    /// The addresses of its probes, one per line.
    pub probe: String,
    /// Its start command; empty if its agent cannot restart it.
    pub command: Vec<String>,
    /// The tables for its system, if `init` knows that system.
    pub include: Option<Include>,
}

impl Member {
    /// Describes a member without a probe or a command.
    pub const fn plain(name: MemberId) -> Self {
        Self { name, probe: String::new(), command: Vec::new(), include: None }
    }
}

/// A playbook that the charter pins and every agent gets a copy of.
#[derive(Debug, Clone)]
pub struct PinnedPlaybook {
    /// The parsed playbook.
    pub playbook: Playbook,
    /// Its file name.
    pub file: String,
    /// The exact text whose digest is pinned.
    pub text: String,
}

/// The description of a deployment, without its keys.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Deployment {
    /// The prefix of all its names.
    pub network: NetworkName,
    pub cluster: ClusterId,
    pub adapter: AdapterName,
    /// Its members, one agent each.
    pub members: Vec<Member>,
    /// The coordinators; their ids are 1, 2, 3, …
    pub coordinators: Vec<Addresses>,
    /// The coordinators that run on a member's host, by id.
    pub shared_hosts: Vec<(u64, MemberId)>,
    /// f: the number of Byzantine coordinators tolerated.
    pub faults: u32,
    pub operators: Vec<String>,
    /// Whether the cluster is only watched at first.
    pub is_watched: bool,
    /// The members that apply bans and do not vote.
    pub enforcers: Vec<MemberId>,
    /// The charter's values that differ from the defaults, as `charter set` takes them.
    pub settings: Vec<String>,
    pub playbooks: Vec<PinnedPlaybook>,
}

impl Deployment {
    /// Describes a cluster that has no coordinators, operators or playbooks yet.
    pub fn new(
        network: NetworkName,
        cluster: ClusterId,
        adapter: AdapterName,
        members: Vec<Member>,
    ) -> Self {
        let (coordinators, shared_hosts, faults, operators) = Default::default();
        let (is_watched, enforcers, settings, playbooks) = Default::default();
        Self {
            network,
            cluster,
            adapter,
            members,
            coordinators,
            shared_hosts,
            faults,
            operators,
            is_watched,
            enforcers,
            settings,
            playbooks,
        }
    }

    /// Returns whether its hosts only run actions, and guard no system.
    pub fn guards_nothing(&self) -> bool {
        self.adapter.as_str() == run::ADAPTER
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_rise_by_two_on_one_host_and_repeat_on_several() {
        let ports = |hosts: &[&str], count| {
            let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
            addresses(&hosts, count, 7700).map(|all| {
                all.iter().map(|one| (one.client_port, one.peer_port)).collect::<Vec<_>>()
            })
        };
        assert_eq!(ports(&["127.0.0.1"], 3), Some(vec![(7700, 7701), (7702, 7703), (7704, 7705)]));
        assert_eq!(ports(&["a", "b", "c"], 3), Some(vec![(7700, 7701); 3]));
        assert_eq!(ports(&["localhost", "127.0.0.1", "LocalHost"], 3), ports(&["a"], 3));
        assert_eq!(ports(&["a", "b"], 3), None, "one host, or one for each");
        let six = Addresses { host: "::1".to_owned(), client_port: 7700, peer_port: 7701 };
        assert_eq!(six.client(), "[::1]:7700");
    }

    #[test]
    fn agents_share_a_port_unless_they_share_a_machine() {
        let ports = |members: &str| {
            let named = members.split(',').map(|one| one.parse().unwrap()).collect();
            let options = ClusterOptions::new("process".parse().unwrap(), named);
            let listeners =
                config::agent_listeners(&options.members(&[]).unwrap(), None, 7702).unwrap();
            Vec::from_iter(listeners.iter().map(|one| one.port))
        };
        assert_eq!(ports("a=10.0.0.1:80,b=10.0.0.2:80,c"), [7702; 3]);
        assert_eq!(ports("a=10.0.0.1:80,b=10.0.0.2:80,c=10.0.0.1:81"), [7702, 7702, 7703]);
        assert_eq!(ports("a=127.0.0.1:80,b=127.0.0.2:7703,c=localhost:81"), [7702, 7704, 7705]);
    }
}
