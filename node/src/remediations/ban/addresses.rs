//! Resolves the target of a ban to IP addresses.
//!
//! No address may belong to a member that the target does not name: the floor rules would not count it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use quorate_attest::id::{MemberId, Word};
use quorate_attest::remediation::Kind;
use quorate_member::host::join::join_all;
use quorate_member::peers::Peers;
use quorate_member::primitive::addresses::{AddressRules, Endpoint, FORMS};
use quorate_member::primitive::ban::{Entries, Listing};
use quorate_member::primitive::{Action, PrepareRefused};
use quorate_platform::resolve;

use super::labelled;

/// A parsed target.
#[derive(Debug)]
pub(super) struct Peer {
    member: Option<MemberId>,
    endpoints: Vec<Endpoint>,
    /// The addresses of all other members.
    others: BTreeMap<MemberId, Vec<Endpoint>>,
}

impl Peer {
    /// Parses `member:ID` or `peer:ADDRESS`. As in the floor rules, `peer:ID` is that member. It also names
    /// one that has left the charter.
    pub(super) fn new(rules: &AddressRules, peers: &Peers, target: &Word) -> Result<Self, String> {
        let mut others = rules.members.clone();
        for (member, endpoints) in &mut others {
            for endpoint in endpoints {
                if let Some(host) = peers.moved_host(member.as_str(), &endpoint.host) {
                    endpoint.host = host;
                }
            }
        }
        let (prefix, name) = target.as_str().split_once(':').unwrap_or_default();
        let known = name.parse::<MemberId>().ok().and_then(|id| others.remove_entry(&id));
        // The table still has an expelled member, which no floor counts and no `member:` can name.
        if let Some(listed) = peers.agent.addresses(&peers.cluster) {
            others.retain(|member, _| listed.contains_key(member));
        }
        let (member, endpoints) = match (prefix, known) {
            ("member" | "peer", Some((member, _))) if member == rules.own => {
                return Err("it is this agent's own member; choose the other agents".into());
            }
            ("member" | "peer", Some((member, endpoints))) => (Some(member), endpoints),
            ("member", None) => {
                return Err(format!("add the P2P address of {name} to the adapter's `members`"));
            }
            ("peer", None) => {
                let endpoint = Endpoint::parse(name);
                (None, vec![endpoint.ok_or_else(|| format!("after `peer:`, {FORMS}"))?])
            }
            _ => return Err("write member:ID or peer:ADDRESS".into()),
        };
        let is_open = |port: &u16| rules.ports.as_ref().is_some_and(|all| !all.contains(port));
        if let Some(port) = endpoints.iter().filter_map(|it| it.port).find(is_open) {
            return Err(format!("{port} is not a P2P port; omit it, or add it to `ports`"));
        }
        let most = rules.target_bytes_max;
        if target.as_str().len() > most {
            return Err(format!("it is longer than {most} bytes; use the IP address"));
        }
        Ok(Self { member, endpoints, others })
    }

    /// Returns the addresses that `action` changes on the list `now`. Each lookup gets `deadline`.
    pub(super) async fn entries(
        &self,
        action: &Action,
        now: &Listing,
        deadline: Duration,
    ) -> Result<Entries, PrepareRefused> {
        let is_ban = action.kind == Kind::BanPeer;
        // A host name may have had other addresses when it was banned.
        let recorded = labelled(now, &action.target);
        if !is_ban && !recorded.is_empty() {
            return Ok(recorded);
        }
        let found = join_all(self.endpoints.iter().map(|it| lookup(it, deadline))).await;
        let found: Result<Vec<_>, _> = found.into_iter().collect();
        let addresses: BTreeSet<IpAddr> =
            found.map_err(PrepareRefused::no_witness)?.into_iter().flatten().collect();
        let entries: Entries = addresses.iter().map(ToString::to_string).collect();
        let refusal = if is_ban {
            let wide = addresses.iter().find(|ip| ip.is_unspecified() || ip.is_multicast());
            wide.map(|ip| format!("{ip} is not a host's address; name the peer's"))
        } else {
            // A ban under another name would stay in force, and the agent would apply it again.
            let other = entries.iter().find_map(|entry| now.labels.get(entry));
            other.map(|other| format!("it is banned as {other}; unban that target"))
        };
        if let Some(why) = refusal {
            return Err(action.refuse_target(why));
        }
        if is_ban || self.member.is_none() {
            let exclusive = self.check_exclusive(&addresses, deadline).await;
            exclusive.map_err(|why| action.refuse_target(why))?;
        }
        Ok(entries)
    }

    /// Checks that no other member has one of `addresses`.
    ///
    /// A member whose name does not resolve is skipped, because a lost host must not prevent a ban.
    async fn check_exclusive(
        &self,
        addresses: &BTreeSet<IpAddr>,
        deadline: Duration,
    ) -> Result<(), String> {
        let mut others = Vec::new();
        for (member, endpoints) in &self.others {
            others.extend(endpoints.iter().map(|endpoint| (member, endpoint)));
        }
        let lookups: Vec<_> = others.iter().map(|(_, it)| lookup(it, deadline)).collect();
        for ((member, _), found) in others.iter().zip(join_all(lookups).await) {
            let shared = found.unwrap_or_default().into_iter().find(|ip| addresses.contains(ip));
            let Some(ip) = shared else { continue };
            return Err(match &self.member {
                None => format!("{ip} belongs to a member; target member:{member} instead"),
                Some(target) => format!(
                    "{target} shares {ip} with {member}, which would be cut off too; give each \
                     member an IP address of its own"
                ),
            });
        }
        Ok(())
    }
}

async fn lookup(endpoint: &Endpoint, deadline: Duration) -> Result<Vec<IpAddr>, String> {
    let Endpoint { host, port } = endpoint;
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![ip.to_canonical()]);
    }
    let address = format!("{host}:{}", port.unwrap_or(1));
    let cause = match resolve::timeout(deadline, resolve::lookup(&address)).await {
        Ok(Ok(found)) => return Ok(found.iter().map(|it| it.ip().to_canonical()).collect()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "no answer in time".to_owned(),
    };
    Err(format!("cannot resolve {host}: {cause}; fix the name, or use its IP address"))
}
