//! The P2P addresses of a cluster's members, for a ban list whose entries are IP addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use quorate_attest::id::MemberId;
use rustls::pki_types::DnsName;
use serde::Deserialize;

/// The advice for an address that cannot be parsed.
pub const FORMS: &str = "write an IP address or a host name, with or without a port";

/// The key `members` of an adapter's table.
pub type MembersConfig = BTreeMap<String, AddressesConfig>;

/// The addresses of one member.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "an address or a list of addresses")]
pub enum AddressesConfig {
    /// One address.
    One(String),
    /// A list of addresses.
    Several(Vec<String>),
}

/// An IP address or a host name, with an optional port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// A host name or an IP address.
    pub host: String,
    /// The P2P port, if the address names one. It does not narrow a ban.
    pub port: Option<u16>,
}

impl Endpoint {
    /// Parses one of the [`FORMS`].
    pub fn parse(text: &str) -> Option<Self> {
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
}

/// The targets that a list of addresses can ban.
#[derive(Debug)]
pub struct AddressRules {
    /// This agent's member, which it never bans.
    pub own: MemberId,
    /// The addresses of the cluster's members.
    pub members: BTreeMap<MemberId, Vec<Endpoint>>,
    /// The ports on which a ban blocks, unless it blocks all.
    pub ports: Option<BTreeSet<u16>>,
    /// The longest target that the list can record.
    pub target_bytes_max: usize,
}

impl AddressRules {
    /// Checks the key `members`. The error is the invalid value, and the advice for it.
    pub fn new(own: &MemberId, config: MembersConfig) -> Result<Self, (String, &'static str)> {
        let mut members = BTreeMap::new();
        for (name, addresses) in config {
            let Ok(member) = name.parse() else {
                return Err((name, "use the charter's member id"));
            };
            let addresses = match addresses {
                AddressesConfig::One(address) => vec![address],
                AddressesConfig::Several(addresses) => addresses,
            };
            if addresses.is_empty() {
                return Err((name, "it has no address; list at least one"));
            }
            let parse = |text: String| Endpoint::parse(&text).ok_or((text, FORMS));
            members.insert(member, addresses.into_iter().map(parse).collect::<Result<_, _>>()?);
        }
        Ok(Self { own: own.clone(), members, ports: None, target_bytes_max: usize::MAX })
    }
}
