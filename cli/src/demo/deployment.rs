//! The demo's deployment: what `init` writes, with shorter timers and the toy chain's adapter.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use quorate_node::playbook::Playbook;
use quorate_ops::deployment::system::Include;
use quorate_ops::deployment::{
    Addresses, Budget, Deployment, Member, Patience, PinnedPlaybook, Policy, RaftTimes,
    faults_default,
};
use serde_json::json;

use super::ports::Ports;

pub(super) const CLUSTER: &str = "shop";
pub(super) const OPERATORS: [&str; 3] = ["ana", "ben", "chen"];

const FRESHNESS_MS: u64 = 8_000;
const GRACE_MS: u64 = 5_000;
const VIEW_CHANGE_PLAYBOOK: &str = include_str!("../../../deploy/playbooks/view-change.toml");

/// Returns the default policy with shorter waits. Budgets keep their size and period.
fn policy(members: usize) -> Policy {
    let mut policy = Policy::real(members);
    for (rule, value) in &mut policy.rules {
        match *rule {
            "freshness" => *value = FRESHNESS_MS.to_string(),
            "grace" => *value = GRACE_MS.to_string(),
            // Lets the second ban get as far as the budget.
            "ban-cap" => *value = "2".to_owned(),
            _ => {}
        }
    }
    let cluster = Budget { cooldown_ms: 0, ..policy.cluster };
    Policy { skew_ms: 1_000, max_age_ms: 10_000, veto_ms: GRACE_MS, cluster, ..policy }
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
    let pid_file = root.join(format!("member-{name}/pid"));
    let tables = json!({
        "member_process": {
            "command": gated,
            "directory": ".",
            "pid_file": pid_file.display().to_string(),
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
    let evidence = json!({ "evidence": { "format": "exec", "command": adapter } });
    Ok(Member {
        name: name.parse()?,
        domain: None,
        probe: format!("http://{address}/health"),
        command,
        pid_file,
        ban_list: Some(format!("http://{address}/bans")),
        include: Some(Include {
            file: "exec.toml".to_owned(),
            text: toml::to_string(&tables)?,
            agent_tables: format!("\n{}", toml::to_string(&evidence)?),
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
    Ok(Deployment {
        // Real deployments refuse signatures of a network with the part `demo`.
        network: "quorate.local/demo".parse()?,
        cluster: CLUSTER.parse()?,
        adapter: "exec".parse()?,
        policy: policy(members.len()),
        members,
        coordinators: ports.coordinators().map(coordinator).collect(),
        shared_hosts: Vec::new(),
        faults: faults_default(ports.coordinators().count().try_into()?),
        operators: OPERATORS.map(str::to_owned).to_vec(),
        playbooks: vec![PinnedPlaybook {
            playbook: Playbook::parse(VIEW_CHANGE_PLAYBOOK)?,
            file: "view-change.toml".to_owned(),
            text: VIEW_CHANGE_PLAYBOOK.to_owned(),
        }],
        patience: Patience { probe_interval_ms: 500, freshness_ms: FRESHNESS_MS, ..Patience::REAL },
        // Long enough for a debug build on a busy host.
        raft: Some(RaftTimes { heartbeat_ms: 150, election_min_ms: 1_200, election_max_ms: 1_600 }),
        reader_listen: Some(ports.reader()),
    })
}
