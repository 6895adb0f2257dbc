//! The text of a deployment's configuration files. Paths in them are relative to the file.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::net::IpAddr;

use quorate_attest::charter::CoordinatorAddress;
use quorate_attest::id::ClusterId;
use quorate_attest::run;
use quorate_member::profile::{array, quoted};

use super::charter::FRESHNESS_MS;
use super::{Addresses, Deployment, HostPort, Member, is_loopback};

/// Formats a member's probe as a string, or its several probes as a list.
fn probes(member: &Member) -> String {
    match Vec::from_iter(member.probe.lines()).as_slice() {
        [one] => quoted(one),
        several => array(several),
    }
}

/// Appends `key = "value"`.
fn line(file: &mut String, key: &str, value: &str) {
    // Writing to a String cannot fail.
    let _ = writeln!(file, "{key} = {}", quoted(value));
}

const TLS: &str = "\n[tls]\ncertificate = \"tls.pem\"\nkey = \"tls.key\"\nca = \"ca.pem\"\n";

const SINKS: &str = "
# Notifications: append the same sinks to this file on every coordinator, restart them one at a time,
# and run `quorate notify test`. Files with secrets need mode 0600.
#   [notify.sinks.chat]
#   type = \"slack\"
#   url_file = \"slack.url\"
#   [notify.sinks.pager]
#   type = \"pagerduty\"
#   routing_key_file = \"pagerduty.key\"
#   [notify.sinks.hook]
#   type = \"webhook\" # signed with webhook.pem
#   url = \"https://hooks.example.org/quorate\"
#   [notify.sinks.script]
#   type = \"exec\"
#   command = [\"/usr/local/bin/page\"]
# Alertmanager may post to /api/v1/alertmanager with the bearer token in alertmanager.token.
";

/// The addresses of the coordinators, by id.
pub(crate) type Coordinators = BTreeMap<u64, CoordinatorAddress>;

/// A member's agent, as the other agents of its cluster know it.
pub(crate) struct AgentAt {
    /// The last part of its key name.
    pub(crate) id: String,
    /// Its listener for peer statements.
    pub(crate) address: Option<HostPort>,
}

/// Gives the coordinators of a new deployment their ids.
pub(crate) fn numbered(all: &[Addresses]) -> Coordinators {
    (1..).zip(all.iter().map(Addresses::recorded)).collect()
}

/// The configuration of coordinator `id`, which listens at `own`.
pub(crate) fn coordinator(id: u64, own: &Addresses, all: &Coordinators) -> String {
    let mut file =
        String::from("# A coordinator. `quorate coordinator run --config` reads this file.\n");
    let _ = writeln!(file, "id = {id}");
    file.push_str("# Clients, agents and browsers; mutual TLS.\n");
    line(&mut file, "listen", &own.listen(own.client_port).to_string());
    file.push_str("# The other coordinators only.\n");
    line(&mut file, "peer_listen", &own.listen(own.peer_port).to_string());
    line(&mut file, "data_dir", "data");
    line(&mut file, "charter", "charter.leaf");
    line(&mut file, "cosign_key", "cosign.pem");
    file.push_str(SINKS);
    file.push_str(TLS);
    file.push_str("\n[peers]\n");
    all.iter().for_each(|(id, one)| line(&mut file, &id.to_string(), &one.peer));
    file.push_str("\n[clients]\n");
    all.iter().for_each(|(id, one)| line(&mut file, &id.to_string(), &one.client));
    file
}

/// `agent-ID/agent.toml`.
pub(super) fn agent(deployment: &Deployment, own: &Member) -> String {
    let mut addresses = agent_addresses(deployment).unwrap_or_default().into_iter();
    let at = |member: &Member| AgentAt { id: member.name.to_string(), address: addresses.next() };
    let agents: Vec<AgentAt> = deployment.members.iter().map(at).collect();
    agent_among(deployment, own, &numbered(&deployment.coordinators), &agents)
}

/// The configuration of `own`'s agent. `agents` are in the order of the deployment's members.
pub(crate) fn agent_among(
    deployment: &Deployment,
    own: &Member,
    coordinators: &Coordinators,
    agents: &[AgentAt],
) -> String {
    let own_agent = deployment.members.iter().zip(agents).find(|(one, _)| one.name == own.name);
    let id = own_agent.map_or(own.name.as_str(), |(_, agent)| agent.id.as_str());
    let mut file = String::from("# An agent. `quorate agent run --config` reads this file.\n");
    line(&mut file, "name", &format!("{}/agent/{id}", deployment.network));
    let guards_nothing = deployment.guards_nothing();
    if !guards_nothing || deployment.cluster.as_str() != run::HOSTS || id != own.name.as_str() {
        line(&mut file, "cluster", deployment.cluster.as_str());
        line(&mut file, "member", own.name.as_str());
    }
    line(&mut file, "data_dir", "data");
    line(&mut file, "charter", "charter.leaf");
    line(&mut file, "vote_key", "vote.pem");
    if let Some(included) = own.include.as_ref().and_then(|include| include.included()) {
        file.push_str(if guards_nothing {
            "# The host's actions.\n"
        } else {
            "# The member's start command, gate and adapter.\n"
        });
        line(&mut file, "include", included);
    }
    if !deployment.playbooks.is_empty() {
        file.push_str("# Only playbooks whose digest the charter pins are used.\n");
        line(&mut file, "playbooks", "playbooks");
    }
    if guards_nothing {
        line(&mut file, "automation", "off");
    }
    file.push_str("endpoints = [\n");
    for (id, one) in coordinators {
        let _ = writeln!(file, "    {{ id = {id}, address = {} }},", quoted(&one.client));
    }
    file.push_str("]\n");
    file.push_str(TLS);
    if guards_nothing {
        return file;
    }
    let _ = write!(
        file,
        "\n# The health check of its own member, and how many failures in a row make it suspect.\n\
         [probe]\naddress = {}\ninterval_ms = 1000\ntimeout_ms = 5000\n\
         failures = 3\nfreshness_ms = {FRESHNESS_MS}\n",
        probes(own),
    );
    if let Some(include) = &own.include {
        file.push_str(&include.access);
        file.push_str(&include.agent_tables);
    } else if !own.command.is_empty() {
        let _ = write!(
            file,
            "\n# The process that `restart` stops and starts. No shell is involved.\n\
             [member_process]\ncommand = {}\npid_file = \"data/member.pid\"\nstable_ms = 30000\n",
            array(&own.command),
        );
        // A gate says there why it waits.
        if own.command.get(1).is_some_and(|word| word == "gate") {
            line(&mut file, "log_file", "data/member.log");
        }
    }
    file.push_str(&peer_statements(id, agents));
    for peer in deployment.members.iter().filter(|peer| peer.name != own.name) {
        let _ = write!(
            file,
            "\n[[peer]]\nmember = {}\nprobe = {}\n",
            quoted(peer.name.as_str()),
            probes(peer)
        );
    }
    file
}

/// `config.toml` of a deployment whose operators' folders are beside it.
pub(crate) fn contexts(
    operators: &[String],
    coordinators: &Coordinators,
    cluster: Option<&ClusterId>,
) -> String {
    let folder = |operator: &String| (operator.clone(), format!("operators/{operator}"));
    contexts_of(&Vec::from_iter(operators.iter().map(folder)), coordinators, cluster)
}

/// A context for each pair of an operator and the folder of that operator's identity. The first is the default.
pub(crate) fn contexts_of(
    operators: &[(String, String)],
    coordinators: &Coordinators,
    cluster: Option<&ClusterId>,
) -> String {
    let mut file = String::from(
        "# Contexts of the command line: export QUORATE_CONFIG=<this file>, then --context.\n",
    );
    if let Some((first, _)) = operators.first() {
        line(&mut file, "default", first);
    }
    let endpoints = array(coordinators.iter().map(|(id, one)| format!("{id}={}", one.client)));
    for (operator, folder) in operators {
        let _ = writeln!(file, "\n[context.{}]", quoted(operator));
        let _ = writeln!(file, "endpoints = {endpoints}");
        line(&mut file, "identity", folder);
        line(&mut file, "charter", "charter.leaf");
        if let Some(cluster) = cluster {
            line(&mut file, "cluster", cluster.as_str());
        }
    }
    file
}

/// Returns the table `[peer_statements]` of the agent `own`, or nothing if it has no listener.
fn peer_statements(own: &str, agents: &[AgentAt]) -> String {
    let mut listen = None;
    let mut peers = String::new();
    for AgentAt { id, address } in agents {
        let Some(address) = address else { continue };
        if id == own {
            listen = Some(address.listen());
        } else {
            let address = quoted(&address.to_string());
            let _ = writeln!(peers, "    {{ agent = \"{id}\", address = {address} }},");
        }
    }
    let Some(listen) = listen else { return String::new() };
    format!(
        "\n# While the coordinators are down, a member starts if every other agent confirms that it\n\
         # was not declared dead. Mutual TLS; open this port between the members' hosts.\n\
         # It also serves /metrics, /livez and /readyz over HTTPS.\n\
         [peer_statements]\nlisten = \"{listen}\"\npeers = [\n{peers}]\n"
    )
}

/// Gives each agent a listener on its member's host, at a port that follows the coordinators'. Returns
/// `None` if the ports run out.
pub fn agent_addresses(deployment: &Deployment) -> Option<Vec<HostPort>> {
    let coordinators = &deployment.coordinators;
    let first = coordinators.iter().map(|one| one.peer_port).max()?.checked_add(1)?;
    // Agents that reach the coordinators on loopback all run on the coordinators' host.
    let local = coordinators.iter().find_map(|one| match one.host.parse::<IpAddr>() {
        Ok(ip) => ip.is_loopback().then_some(one.host.as_str()),
        Err(_) => (one.host == "localhost").then_some("127.0.0.1"),
    });
    agent_listeners(&deployment.members, local, first)
}

/// Gives each agent a listener on its member's host, or on `common_host`. Agents on separate hosts get
/// the same port, so that one firewall rule serves all. Returns `None` if the ports run out.
pub(super) fn agent_listeners(
    members: &[Member],
    common_host: Option<&str>,
    first_port: u16,
) -> Option<Vec<HostPort>> {
    let of_members = BTreeSet::from_iter(members.iter().filter_map(|it| member_endpoint(it).1));
    let mut all: Vec<HostPort> = Vec::new();
    for member in members {
        let host = common_host.unwrap_or(member_endpoint(member).0);
        let ports = (first_port..=u16::MAX).filter(|port| !of_members.contains(port));
        all.push(free_listener(host, ports, &all)?);
    }
    Some(all)
}

/// Returns a listener on `host`, at the first of `ports` that none of `others` has on the same machine.
pub fn free_listener<'a>(
    host: &str,
    ports: impl IntoIterator<Item = u16>,
    others: impl IntoIterator<Item = &'a HostPort>,
) -> Option<HostPort> {
    let is_beside = |other: &&HostPort| {
        other.host.eq_ignore_ascii_case(host) || is_loopback(&other.host) && is_loopback(host)
    };
    let taken = BTreeSet::from_iter(others.into_iter().filter(is_beside).map(|other| other.port));
    let port = ports.into_iter().find(|port| !taken.contains(port))?;
    Some(HostPort { host: host.to_owned(), port })
}

/// Returns the host and port in a member's probe URL. Without one, its name is its host.
pub fn member_endpoint(member: &Member) -> (&str, Option<u16>) {
    let rest = member.probe.split_once("://").map_or("", |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#', '\n']).next().unwrap_or_default();
    let port = authority.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let host = port.map_or(authority, |(host, _)| host).trim_matches(['[', ']']);
    (if host.is_empty() { member.name.as_str() } else { host }, port.map(|(_, port)| port))
}
