//! The network addresses of members and other peers, and their resolution to IP addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_attest::id::{MemberId, Word};
use quorate_platform::resolve;
use rustls::pki_types::DnsName;
use serde::Deserialize;

use crate::host::join::join_all;
use crate::member::site::Site;
use crate::observe::peers::Peers;
use crate::remediations::table::{AdapterConfigError, Table};

const FORMS: &str = "write an IP address or a host name, with or without a port";

/// The key `members` of an adapter's table.
pub(crate) type MembersConfig = BTreeMap<String, AddressesConfig>;

/// The addresses of one member.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "an address or a list of addresses")]
pub(crate) enum AddressesConfig {
    One(String),
    Several(Vec<String>),
}

/// An IP address or a host name, with an optional port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Endpoint {
    host: String,
    pub(super) port: Option<u16>,
}

impl Endpoint {
    fn parse(text: &str) -> Option<Self> {
        let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
        let (host, port) = match (bare.parse::<IpAddr>(), text.parse::<SocketAddr>()) {
            (Ok(ip), _) => (ip.to_string(), None),
            (_, Ok(socket)) => (socket.ip().to_string(), Some(socket.port())),
            _ => {
                let (name, port) = match text.split_once(':') {
                    Some((name, port)) => (name, Some(port.parse().ok()?)),
                    None => (text, None),
                };
                // Unlike the system's resolver, this does not take "7" for the address 0.0.0.7.
                DnsName::try_from(name).ok()?;
                (name.to_owned(), port)
            }
        };
        (port != Some(0)).then_some(Self { host, port })
    }

    async fn resolve(&self, deadline: Duration) -> Result<Vec<IpAddr>, String> {
        if let Ok(ip) = self.host.parse::<IpAddr>() {
            return Ok(vec![ip.to_canonical()]);
        }
        let address = format!("{}:{}", self.host, self.port.unwrap_or(1));
        let cause = match resolve::timeout(deadline, resolve::lookup(&address)).await {
            Ok(Ok(found)) => return Ok(found.iter().map(|it| it.ip().to_canonical()).collect()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer in time".to_owned(),
        };
        Err(format!("cannot resolve {}: {cause}; fix the name, or use its IP address", self.host))
    }
}

/// A parsed target of a ban.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) member: Option<MemberId>,
    pub(super) endpoints: Vec<Endpoint>,
}

impl Peer {
    /// Resolves all of its endpoints.
    pub(super) async fn resolve(&self, deadline: Duration) -> Result<BTreeSet<IpAddr>, String> {
        let found = join_all(self.endpoints.iter().map(|it| it.resolve(deadline))).await;
        Ok(found.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect())
    }
}

/// The P2P addresses of a cluster's members.
#[derive(Debug)]
pub(crate) struct Members {
    own: MemberId,
    /// The configured addresses.
    endpoints: BTreeMap<MemberId, Vec<Endpoint>>,
    peers: Peers,
}

impl Members {
    /// Checks the key `members` of `table`.
    pub(crate) fn new(
        site: &Site<'_>,
        table: &Table,
        config: MembersConfig,
    ) -> Result<Self, AdapterConfigError> {
        let mut endpoints = BTreeMap::new();
        for (name, addresses) in config {
            let refuse = |value: &str, why: &str| table.refuse("members", value, why);
            let member = name.parse().map_err(|_| refuse(&name, "use the charter's member id"))?;
            let addresses = match addresses {
                AddressesConfig::One(address) => vec![address],
                AddressesConfig::Several(addresses) => addresses,
            };
            if addresses.is_empty() {
                return Err(refuse(&name, "it has no address; list at least one"));
            }
            let parse = |text: &String| Endpoint::parse(text).ok_or_else(|| refuse(text, FORMS));
            endpoints.insert(member, addresses.iter().map(parse).collect::<Result<_, _>>()?);
        }
        Ok(Self { own: site.member.clone(), endpoints, peers: Peers::of(site, table) })
    }

    /// Returns the addresses, on the new host of each member that has moved.
    fn current(&self) -> BTreeMap<MemberId, Vec<Endpoint>> {
        let mut all = self.endpoints.clone();
        for (member, endpoints) in &mut all {
            for endpoint in endpoints {
                if let Some(host) = self.peers.moved_host(member.as_str(), &endpoint.host) {
                    endpoint.host = host;
                }
            }
        }
        all
    }

    /// Returns the ports that the addresses name.
    pub(crate) fn ports(&self) -> impl Iterator<Item = u16> {
        self.endpoints.values().flatten().filter_map(|endpoint| endpoint.port)
    }

    /// Parses `member:ID` or `peer:ADDRESS`. As in the floor rules, `peer:ID` is that member.
    pub(super) fn peer(&self, target: &Word) -> Result<Peer, String> {
        let (prefix, name) = target.as_str().split_once(':').unwrap_or_default();
        let current = self.current();
        let known = name.parse::<MemberId>().ok().and_then(|id| current.get_key_value(&id));
        match (prefix, known) {
            ("member" | "peer", Some((member, _))) if *member == self.own => {
                Err("it is this agent's own member; choose the other agents".into())
            }
            ("member" | "peer", Some((member, endpoints))) => {
                Ok(Peer { member: Some(member.clone()), endpoints: endpoints.clone() })
            }
            ("member", None) => {
                Err(format!("add the P2P address of {name} to the adapter's `members`"))
            }
            ("peer", None) => Endpoint::parse(name)
                .map(|endpoint| Peer { member: None, endpoints: vec![endpoint] })
                .ok_or_else(|| format!("after `peer:`, {FORMS}")),
            _ => Err("write member:ID or peer:ADDRESS".into()),
        }
    }

    /// Checks that no member but `peer` has one of `addresses`: the floor rules would not count it.
    ///
    /// A member whose name does not resolve is skipped, because a lost host must not prevent a ban.
    pub(super) async fn check_exclusive(
        &self,
        peer: &Peer,
        addresses: &BTreeSet<IpAddr>,
        deadline: Duration,
    ) -> Result<(), String> {
        let current = self.current();
        let mut others = Vec::new();
        for (member, endpoints) in &current {
            if Some(member) != peer.member.as_ref() {
                others.extend(endpoints.iter().map(|endpoint| (member, endpoint)));
            }
        }
        let lookups: Vec<_> = others.iter().map(|(_, it)| it.resolve(deadline)).collect();
        for ((member, _), found) in others.iter().zip(join_all(lookups).await) {
            let shared = found.unwrap_or_default().into_iter().find(|ip| addresses.contains(ip));
            match (shared, &peer.member) {
                (None, _) => {}
                (Some(ip), None) => {
                    return Err(format!(
                        "{ip} belongs to a member; target member:{member} instead"
                    ));
                }
                (Some(ip), Some(target)) => {
                    return Err(format!(
                        "{target} shares {ip} with {member}, which would be cut off too; give each \
                         member an IP address of its own"
                    ));
                }
            }
        }
        Ok(())
    }
}
