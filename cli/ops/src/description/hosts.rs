//! The tables `[host.NAME]`: their addresses, their members and their ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use quorate_attest::id::{ClusterId, MemberId, NetworkName};
use quorate_attest::run;
use serde::Deserialize;
use toml::{Table, Value};

use super::lines::Lines;
use super::parse::{optional, request};
use super::{Action, Guarded, Host};
use crate::admission::MemberName;
use crate::deployment::{Addresses, HostPort, Member, PORT_DEFAULT, free_listener, parse_host};
use crate::failure::Failure;

/// A host as it is written, with an `A` for each action.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WrittenHost<A> {
    address: Option<String>,
    coordinator: Option<Value>,
    coordinator_id: Option<u64>,
    member: Option<String>,
    agent_port: Option<u16>,
    party: Option<String>,
    fingerprint: Option<String>,
    request: Option<String>,
    #[serde(default = "BTreeMap::new")]
    action: BTreeMap<String, A>,
    #[serde(default)]
    agent: Table,
    #[serde(default)]
    coordinator_settings: Table,
}

/// A host whose member and default port depend on the clusters.
pub(super) struct Unplaced {
    pub(super) host: Host,
    member: Option<MemberName>,
    has_port: bool,
}

impl WrittenHost<Table> {
    pub(super) fn check(
        self,
        name: &str,
        (network, is_trial): (&NetworkName, bool),
        lines: &Lines,
    ) -> Result<Unplaced, Failure> {
        let key = |key| ["host", name, key];
        let refused = |at, why: &str| lines.refuse(&key(at), why);
        let id = name.parse().map_err(|why| refused("", &format!("the host's name: {why}")))?;
        let of_real_hosts = [
            ("address", self.address.is_some()),
            ("coordinator", self.coordinator.is_some()),
            ("member", self.member.is_some()),
            ("party", self.party.is_some()),
            ("fingerprint", self.fingerprint.is_some()),
            ("request", self.request.is_some()),
        ];
        if let Some((at, _)) = of_real_hosts.into_iter().find(|(_, is_set)| is_trial && *is_set) {
            return Err(refused(
                at,
                &format!("a file with `voters` is a trial, and takes no {at}"),
            ));
        }
        let address = match &self.address {
            Some(address) => parse_host(address).map_err(|why| refused("address", &why))?,
            None if is_trial => Ipv4Addr::LOCALHOST.to_string(),
            None => return Err(refused("", &format!("the host {name} needs an address"))),
        };
        if address.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
            return Err(refused(
                "address",
                "others cannot reach a host there; give its real address",
            ));
        }
        let port = match &self.coordinator {
            None | Some(Value::Boolean(false)) => None,
            Some(Value::Boolean(true)) => Some(PORT_DEFAULT),
            Some(other) => {
                let port = other.as_integer().and_then(|port| u16::try_from(port).ok());
                let form = "coordinator must be true, false, or a port from 1 to 65534";
                let port = port.filter(|port| (1..u16::MAX).contains(port));
                Some(port.ok_or_else(|| refused("coordinator", form))?)
            }
        };
        if self.agent_port == Some(0) {
            return Err(refused("agent_port", "agent_port must be between 1 and 65535"));
        }
        let action = |(action, settings): (String, Table)| Action {
            line: lines.of(&["host", name, "action", &action]),
            name: action,
            settings,
        };
        let host = Host {
            name: id,
            coordinator: port.map(|client_port| Addresses {
                host: address.clone(),
                client_port,
                peer_port: client_port + 1,
            }),
            address,
            coordinator_id: self.coordinator_id.filter(|_| port.is_some()),
            member: None,
            agent_port: self.agent_port.unwrap_or_default(),
            party: optional(self.party.as_ref(), &key("party"), lines)?,
            fingerprint: optional(self.fingerprint.as_ref(), &key("fingerprint"), lines)?,
            request: request(self.request.as_ref(), &key("request"), network, lines)?,
            actions: self.action.into_iter().map(action).collect(),
            line: lines.of(&["host", name]),
            agent: self.agent,
            coordinator_settings: self.coordinator_settings,
        };
        let member = optional(self.member.as_ref(), &key("member"), lines)?;
        Ok(Unplaced { host, member, has_port: self.agent_port.is_some() })
    }
}

/// Gives each host its member and its agent's port. Hosts that only run actions join `clusters`.
pub(super) fn place(
    mut all: Vec<Unplaced>,
    clusters: &mut Vec<Guarded>,
    is_trial: bool,
    lines: &Lines,
) -> Result<Vec<Host>, Failure> {
    let mut owners = BTreeMap::new();
    for one in &mut all {
        let name = one.host.name.clone();
        let refused = |why: String| lines.refuse(&["host", name.as_str(), "member"], why);
        one.host.member = one.member_among(clusters, is_trial).map_err(refused)?;
        let Some((cluster, member)) = one.host.member.clone() else { continue };
        if let Some(other) = owners.insert((cluster.clone(), member.clone()), name.clone()) {
            return Err(refused(format!("the host {other} has {cluster}/{member} already")));
        }
    }
    let mut taken = check_distinct(&all, lines)?;
    for cluster in &*clusters {
        taken.extend(cluster.members.iter().filter_map(|member| cluster.address(&member.name)));
    }
    for Unplaced { host, .. } in all.iter_mut().filter(|one| !one.has_port) {
        let Some((cluster, _)) = &host.member else { continue };
        let of_cluster =
            clusters.iter().find(|it| it.name == *cluster).and_then(|it| it.agent_port);
        let peer_port = host.coordinator.as_ref().map_or(PORT_DEFAULT + 1, |it| it.peer_port);
        let first = of_cluster.unwrap_or(peer_port.saturating_add(1));
        let free = free_listener(&host.address, first..=u16::MAX, &taken);
        let free =
            free.ok_or_else(|| lines.refuse_at(host.line, "no port is left; set agent_port"))?;
        host.agent_port = free.port;
        taken.insert(free);
    }
    Ok(all.into_iter().map(|one| one.host).collect())
}

/// Refuses an address, an id or a request that two hosts have. Returns the addresses.
fn check_distinct(all: &[Unplaced], lines: &Lines) -> Result<BTreeSet<HostPort>, Failure> {
    let (mut owners, mut addresses) = (BTreeMap::new(), BTreeSet::new());
    for Unplaced { host, has_port, .. } in all {
        let ports = host.coordinator.iter().flat_map(|it| [it.client_port, it.peer_port]);
        let ports = ports.map(|port| ("coordinator", port));
        let ports = ports.chain(has_port.then_some(("agent_port", host.agent_port)));
        let mut claims = Vec::new();
        for (key, port) in ports {
            claims.push((key, format!("the address {}", host.at(port)).to_lowercase()));
            addresses.insert(host.at(port));
        }
        claims.extend(host.coordinator_id.map(|id| ("coordinator_id", format!("the id {id}"))));
        let request = host.request.as_ref().map(|line| line.request.fingerprint());
        claims.extend(request.map(|digest| ("request", format!("the request {digest}"))));
        for (key, what) in claims {
            if let Some(other) = owners.insert(what.clone(), &host.name) {
                let why = format!("the host {other} has {what} already");
                return Err(lines.refuse(&["host", host.name.as_str(), key], why));
            }
        }
    }
    Ok(addresses)
}

impl Unplaced {
    /// Returns the member that it names, or the one of its own name, or else one that runs its actions.
    fn member_among(
        &self,
        clusters: &mut Vec<Guarded>,
        is_trial: bool,
    ) -> Result<Option<(ClusterId, MemberId)>, String> {
        let (host, named) = (&self.host, self.member.as_ref().and_then(|it| it.cluster.as_ref()));
        let member = self.member.as_ref().map_or(&host.name, |it| &it.member).clone();
        let has_it = |it: &&Guarded| {
            it.member(&member).is_some() && named.is_none_or(|name| *name == it.name)
        };
        match Vec::from_iter(clusters.iter().filter(has_it)).as_slice() {
            [only] => return Ok(Some((only.name.clone(), member))),
            [first, _, ..] => {
                let example = format!("member = \"{}/{member}\"", first.name);
                return Err(format!("several clusters have a member {member}; write {example}"));
            }
            [] => {}
        }
        let runs_actions = match &self.member {
            Some(_) => named.is_some_and(|name| name.as_str() == run::HOSTS),
            None => is_trial || !host.actions.is_empty(),
        };
        if !runs_actions {
            return match &self.member {
                Some(name) => Err(format!("no cluster lists the member {name}")),
                None if host.coordinator.is_some() => Ok(None),
                None => Err(format!(
                    "the host {member} has no coordinator and no action, and no cluster has a \
                     member of its name; add it to `members`, or name its `member`"
                )),
            };
        }
        if clusters.iter().all(|it| it.name.as_str() != run::HOSTS) {
            clusters.push(Guarded::of_actions(host.line).map_err(|why| why.to_string())?);
        }
        let is_for_actions =
            |it: &&mut Guarded| it.name.as_str() == run::HOSTS && it.guards_nothing();
        let cluster = clusters.iter_mut().find(is_for_actions).ok_or_else(|| {
            format!("a host without a member joins the cluster {}; rename yours", run::HOSTS)
        })?;
        cluster.members.push(Member::plain(member.clone()));
        Ok(Some((cluster.name.clone(), member)))
    }
}
