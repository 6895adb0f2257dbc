//! The text of a deployment's configuration files. Paths in them are relative to the file.

use std::fmt::Write;
use std::net::IpAddr;

use super::{Addresses, Deployment, Member};

/// Quotes `text` as a TOML string.
pub(super) fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

/// Formats a member's probe as a string, or its several probes as a list.
fn probes(member: &Member) -> String {
    match member.probe.lines().map(quoted).collect::<Vec<_>>().as_slice() {
        [one] => one.clone(),
        several => format!("[{}]", several.join(", ")),
    }
}

/// Appends `key = "value"`.
fn line(file: &mut String, key: &str, value: &str) {
    // Writing to a String cannot fail.
    let _ = writeln!(file, "{key} = {}", quoted(value));
}

const TLS: &str = "\n[tls]\ncertificate = \"tls.pem\"\nkey = \"tls.key\"\nca = \"ca.pem\"\n";

/// `coordinator-ID/coordinator.toml`.
pub(super) fn coordinator(deployment: &Deployment, at: usize) -> String {
    let mut file =
        String::from("# A coordinator. `quorate coordinator run --config` reads this file.\n");
    let Some(own) = deployment.coordinators.get(at) else { return file };
    let id = at + 1;
    let _ = writeln!(file, "id = {id}");
    file.push_str("# Clients, agents and browsers; mutual TLS.\n");
    line(&mut file, "listen", &own.listen(own.client_port).to_string());
    file.push_str("# The other coordinators only.\n");
    line(&mut file, "peer_listen", &own.listen(own.peer_port).to_string());
    if let (Some(reader), 0) = (deployment.reader_listen, at) {
        file.push_str("# Plain text, role reader, loopback: in a demo only.\n");
        line(&mut file, "reader_listen", &reader.to_string());
    }
    line(&mut file, "data_dir", "data");
    line(&mut file, "charter", "charter.leaf");
    line(&mut file, "cosign_key", "cosign.pem");
    file.push_str(TLS);
    if let Some(raft) = deployment.raft {
        let _ = write!(
            file,
            "\n[raft]\nheartbeat_ms = {}\nelection_min_ms = {}\nelection_max_ms = {}\n",
            raft.heartbeat_ms, raft.election_min_ms, raft.election_max_ms,
        );
    }
    let tables = [("peers", Addresses::peer as fn(&_) -> _), ("clients", Addresses::client)];
    for (table, address) in tables {
        let _ = writeln!(file, "\n[{table}]");
        for (at, one) in deployment.coordinators.iter().enumerate() {
            line(&mut file, &(at + 1).to_string(), &address(one));
        }
    }
    file
}

/// `agent-ID/agent.toml`.
pub(super) fn agent(deployment: &Deployment, own: &Member) -> String {
    let patience = deployment.patience;
    let mut file = String::from("# An agent. `quorate agent run --config` reads this file.\n");
    line(&mut file, "name", &format!("{}/agent/{}", deployment.network, own.name));
    line(&mut file, "cluster", deployment.cluster.as_str());
    line(&mut file, "member", own.name.as_str());
    line(&mut file, "data_dir", "data");
    line(&mut file, "charter", "charter.leaf");
    line(&mut file, "vote_key", "vote.pem");
    if let Some(include) = &own.include {
        file.push_str("# The member's start command, gate and adapter.\n");
        line(&mut file, "include", &include.file);
    }
    if !deployment.playbooks.is_empty() {
        file.push_str("# Only playbooks whose digest the charter pins are used.\n");
        line(&mut file, "playbooks", "playbooks");
    }
    file.push_str("endpoints = [\n");
    for (at, one) in deployment.coordinators.iter().enumerate() {
        let address = quoted(&one.client());
        let _ = writeln!(file, "    {{ id = {}, address = {address} }},", at + 1);
    }
    file.push_str("]\n");
    file.push_str(TLS);
    let _ = write!(
        file,
        "\n# The health check of its own member, and how many failures in a row make it suspect.\n\
         [probe]\naddress = {}\ninterval_ms = {}\ntimeout_ms = {}\n\
         failures = {}\nfreshness_ms = {}\n",
        probes(own),
        patience.probe_interval_ms,
        patience.probe_timeout_ms,
        patience.failures,
        patience.freshness_ms,
    );
    if let Some(include) = &own.include {
        file.push_str(&include.access);
        file.push_str(&include.agent_tables);
    } else if !own.command.is_empty() {
        let words: Vec<String> = own.command.iter().map(|word| quoted(word)).collect();
        let _ = write!(
            file,
            "\n# The process that `restart` stops and starts. No shell is involved.\n\
             [member_process]\ncommand = [{}]\npid_file = {}\nstable_ms = {}\n",
            words.join(", "),
            quoted(&own.pid_file.to_string_lossy()),
            patience.stable_ms,
        );
    }
    if let Some(url) = &own.ban_list {
        let _ = write!(file, "\n[adapter.ban-list]\nurl = {}\n", quoted(url));
    }
    file.push_str(&peer_statements(deployment, own));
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

/// `config.toml`: a context for each operator; the first is the default.
pub(super) fn contexts(deployment: &Deployment) -> String {
    let mut file = String::from(
        "# Contexts of the command line: export QUORATE_CONFIG=<this file>, then --context.\n",
    );
    if let Some(first) = deployment.operators.first() {
        line(&mut file, "default", first);
    }
    for operator in &deployment.operators {
        let _ = writeln!(file, "\n[context.{}]", quoted(operator));
        file.push_str("endpoints = [");
        for (at, one) in deployment.coordinators.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            let _ = write!(file, "{comma}{}", quoted(&format!("{}={}", at + 1, one.client())));
        }
        file.push_str("]\n");
        line(&mut file, "identity", &format!("operators/{operator}"));
        line(&mut file, "charter", "charter.leaf");
        line(&mut file, "cluster", deployment.cluster.as_str());
    }
    file
}

/// Returns the table `[peer_statements]` of `own`'s agent, or nothing if the ports run out.
fn peer_statements(deployment: &Deployment, own: &Member) -> String {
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
