//! The addresses at which the agents of a new deployment ask each other for peer statements.

use std::fmt::Write as _;
use std::net::IpAddr;

use super::{Addresses, Deployment, Member};

/// Returns the table `[peer_statements]` of `own`'s agent, or nothing if the ports run out.
pub(super) fn table(deployment: &Deployment, own: &Member) -> String {
    let Some(listeners) = listeners(deployment) else { return String::new() };
    let mut listen = String::new();
    let mut peers = String::new();
    for (member, at) in deployment.members.iter().zip(listeners) {
        if member.name == own.name {
            listen = at.listen(at.client_port).to_string();
        } else {
            let address = toml::Value::String(at.client());
            let _ = writeln!(peers, "    {{ agent = \"{}\", address = {address} }},", member.name);
        }
    }
    format!(
        "\n# While the coordinators are down, a member starts if every other agent confirms that it\n\
         # was not declared dead. Mutual TLS; open this port between the members' hosts.\n\
         [peer_statements]\nlisten = \"{listen}\"\npeers = [\n{peers}]\n"
    )
}

/// Gives each agent its member's host and a port of its own, following the coordinators' ports and
/// skipping those of the members.
fn listeners(deployment: &Deployment) -> Option<Vec<Addresses>> {
    let coordinators = &deployment.coordinators;
    let members: Vec<_> = deployment.members.iter().map(endpoint).collect();
    let first = coordinators.iter().map(|one| one.peer_port).max()?.checked_add(1)?;
    let mut ports =
        (first..=u16::MAX).filter(|port| members.iter().all(|(_, own)| *own != Some(*port)));
    // Agents that reach the coordinators on loopback all run on the coordinators' host.
    let local = coordinators.iter().find_map(|one| match one.host.parse::<IpAddr>() {
        Ok(ip) => ip.is_loopback().then_some(one.host.as_str()),
        Err(_) => (one.host == "localhost").then_some("127.0.0.1"),
    });
    let listener = |(host, _): &(&str, _)| {
        let (host, port) = (local.unwrap_or(host).to_owned(), ports.next()?);
        Some(Addresses { host, client_port: port, peer_port: port })
    };
    members.iter().map(listener).collect()
}

/// Returns the host and port in a member's probe URL. Without one, its name is its host.
fn endpoint(member: &Member) -> (&str, Option<u16>) {
    let rest = member.probe.split_once("://").map_or("", |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#', '\n']).next().unwrap_or_default();
    let port = authority.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let host = port.map_or(authority, |(host, _)| host).trim_matches(['[', ']']);
    (if host.is_empty() { member.name.as_str() } else { host }, port.map(|(_, port)| port))
}
