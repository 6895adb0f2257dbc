//! The demo's deployment: what `init` writes, with shorter timers and the toy chain's adapter.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use quorate_node::playbook::Playbook;
use quorate_ops::deployment::{
    Addresses, Deployment, Include, Member, PinnedPlaybook, faults_default,
};
use quorate_ops::{description, files};
use serde_json::json;

use super::ports::Ports;

pub(super) const CLUSTER: &str = "shop";
pub(super) const OPERATORS: [&str; 3] = ["ana", "ben", "chen"];

const VIEW_CHANGE_PLAYBOOK: &str = include_str!("../../../deploy/playbooks/view-change.toml");

/// The charter's shorter waits. Budgets keep their size and period.
const SETTINGS: [&str; 7] = [
    "freshness=8s",
    "grace=5s",
    "skew=1s",
    "max-age=10s",
    "irreversible.veto-window=5s",
    "budget.cluster.cooldown=0s",
    // Lets the second ban get as far as the budget.
    "ban-cap=2",
];
const AGENT: &str = "probe = { interval_ms = 500, freshness_ms = 8000 }";
/// Long enough for a debug build on a busy host.
const COORDINATOR: &str =
    "raft = { heartbeat_ms = 150, election_min_ms = 1200, election_max_ms = 1600 }";

pub(super) fn pid_file(root: &Path, member: &str) -> PathBuf {
    root.join(format!("member-{member}/pid"))
}

pub(super) fn data_directory(root: &Path, member: &str) -> PathBuf {
    root.join(format!("member-{member}/data"))
}

fn member(
    root: &Path,
    ports: Ports,
    (name, address): (String, SocketAddr),
) -> Result<Member, Box<dyn std::error::Error>> {
    let program = super::process::program()?.display().to_string();
    let data = data_directory(root, &name).display().to_string();
    let mut command = vec![program.clone(), "demo".to_owned(), "member".to_owned()];
    command.extend([
        format!("--name={name}"),
        format!("--listen={address}"),
        format!("--data={data}"),
        format!("--leash={}", std::process::id()),
    ]);
    let peers = ports.members().filter(|(peer, _)| *peer != name);
    command.extend(peers.map(|(peer, address)| format!("--peer={peer}={address}")));
    let gate = [&*program, "gate", "--config=agent.toml", "--alone-argument=--single", "--"];
    let gated: Vec<&str> = gate.into_iter().chain(command.iter().map(String::as_str)).collect();
    let adapter = json!([
        program,
        "demo",
        "adapter",
        format!("--member={address}"),
        format!("--data={data}")
    ]);
    let tables = json!({
        "member_process": {
            "command": gated,
            "directory": ".",
            "pid_file": pid_file(root, &name).display().to_string(),
            "log_file": format!("../logs/{name}.log"),
        },
        "gate": { "directory": data },
        "adapter": { "exec": {
            "command": adapter,
            "kinds": ["declare-dead", "force-view-change"],
            "finds": ["force-view-change"],
            "readings": true,
            "start_alone": { "forensic_dir": "data/copies" },
        } },
    });
    let own_tables = json!({
        "evidence": { "format": "exec", "command": adapter },
        "adapter": { "ban-list": { "url": format!("http://{address}/bans") } },
    });
    Ok(Member {
        name: name.parse()?,
        probe: format!("http://{address}/health"),
        command,
        include: Some(Include {
            file: "exec.toml".to_owned(),
            text: toml::to_string(&tables)?,
            agent_tables: format!("\n{}", toml::to_string(&own_tables)?),
            ..Include::default()
        }),
    })
}

/// Describes the deployment under `root`.
pub(super) fn describe(
    root: &Path,
    ports: Ports,
) -> Result<Deployment, Box<dyn std::error::Error>> {
    let members = ports.members().map(|named| member(root, ports, named));
    let members = members.collect::<Result<Vec<_>, _>>()?;
    let coordinator = |port: u16| Addresses {
        host: Ipv4Addr::LOCALHOST.to_string(),
        client_port: port,
        peer_port: port + 1,
    };
    // Real deployments refuse signatures of a network with the part `demo`.
    let network = "quorate.local/demo".parse()?;
    Ok(Deployment {
        settings: SETTINGS.map(str::to_owned).to_vec(),
        coordinators: ports.coordinators().map(coordinator).collect(),
        faults: faults_default(ports.coordinators().count().try_into()?),
        operators: OPERATORS.map(str::to_owned).to_vec(),
        playbooks: vec![PinnedPlaybook {
            playbook: Playbook::parse(VIEW_CHANGE_PLAYBOOK)?,
            file: "view-change.toml".to_owned(),
            text: VIEW_CHANGE_PLAYBOOK.to_owned(),
        }],
        ..Deployment::new(network, CLUSTER.parse()?, "exec".parse()?, members)
    })
}

/// Gives the daemons under `root` their shorter timers, and the first coordinator a listener for browsers.
pub(super) fn adjust(root: &Path, ports: Ports) -> Result<(), Box<dyn std::error::Error>> {
    let change = |name: String, more: &str| -> Result<(), Box<dyn std::error::Error>> {
        let mut settings: toml::Table = files::read_edited(&root.join(&name))?.parse()?;
        description::merge(&mut settings, more.parse()?);
        Ok(std::fs::write(root.join(name), settings.to_string())?)
    };
    for id in 1..=ports.coordinators().count() {
        change(format!("coordinator-{id}/coordinator.toml"), COORDINATOR)?;
    }
    let reader = format!("reader_listen = '{}'", ports.reader());
    change("coordinator-1/coordinator.toml".to_owned(), &reader)?;
    ports.members().try_for_each(|(name, _)| change(format!("agent-{name}/agent.toml"), AGENT))
}
