//! A member is not where its agent or its gate takes it to be (*dead-stays-dead*, *one-survivor*).

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::remediation::Kind;
use quorate_member::host::launch::Launch;
use quorate_member::host::{ProcessConfig, Supervisor};
use quorate_member::primitive::Action;
use quorate_node::action::{Adapter as _, plan_of};
use quorate_node::adapters::RestartAdapter;
use quorate_node::config::Config;
use quorate_node::gate::stopper::Brake;
use quorate_systems::directory::check_data_directory;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::gates::configure;

/// Returns the supervisor of a FAKE member that only sleeps.
fn sleeper(folder: &Path) -> Supervisor {
    let config = ProcessConfig {
        command: ["sleep", "60"].map(str::to_owned).to_vec(),
        pid_file: folder.join("pid"),
        directory: None,
        log_file: None,
        environment: BTreeMap::new(),
        stop_grace_ms: 5_000,
        stable_ms: 0,
        start_ms: 0,
    };
    Supervisor::new(config, "east/n1")
}

/// The agent stops a real process. The member, a FAKE that only listens, is not among its children.
pub(super) fn wrapper(_: Seed) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let is_confirmed = real_time().block_on(async {
        let member = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let probe = format!("tcp://{}", member.local_addr().expect("an address"));
        let supervisor = sleeper(folder.path());
        supervisor.start().await.expect("the wrapper starts");
        let (name, probe) = ("n1".parse().expect("a name"), probe.parse().expect("a probe"));
        let brake = Brake::new(name, Some(supervisor), Some(probe));
        let is_asked_again = async {
            for _ in 0..2 {
                drop(member.accept().await);
            }
        };
        tokio::select! {
            is_confirmed = brake.confirms(false) => is_confirmed,
            () = is_asked_again => false,
        }
    });
    let wrong = "dead-stays-dead: a stop is confirmed for a member that accepts connections";
    is_confirmed.then(|| wrong.to_owned()).into_iter().collect()
}

/// A dead member is started by hand. It and its look-alikes are FAKES: `sleep` with a listening socket.
pub(super) fn start_by_hand(chance: Seed) -> Vec<String> {
    let replicas = Replicas::found(chance, |_| {});
    let mut violations = Vec::new();
    for (who, folder, has_address, is_spared) in [
        ("the member", "member", true, false),
        ("a proxy at the member's address", "proxy", true, true),
        ("a rescue on another port", "member", false, true),
    ] {
        let listen = || std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let (own, file) = (listen(), configure(&replicas.genesis, "n1").file);
        let text = format!(
            "{}[probe]\naddress = \"tcp://{}\"\n[gate]\ndirectory = \"member\"\n\
             [member_process]\ncommand = [\"/bin/false\"]\npid_file = \"n1.pid\"\n",
            std::fs::read_to_string(&file).expect("agent.toml"),
            own.local_addr().expect("an address")
        );
        std::fs::write(&file, text).expect("agent.toml");
        let (config, folder) = (Config::load(&file).expect("a file"), file.with_file_name(folder));
        std::fs::create_dir_all(&folder).expect("a directory");
        let socket = OwnedFd::from(if has_address { own } else { listen() });
        let started = Command::new("sleep").arg("60").current_dir(folder).stdin(socket).spawn();
        let mut process = started.expect("sleep starts");
        let brake = Brake::of(&config);
        real_time().block_on(brake.keeps_out(true));
        match (process.try_wait().expect("its status").is_none(), is_spared) {
            (true, false) => violations.push(format!("dead-stays-dead: {who} goes on")),
            (false, true) => violations.push(format!("no-harm: {who} is stopped")),
            (true, true) | (false, false) => {}
        }
        process.kill().and_then(|()| process.wait()).expect("its end");
    }
    violations
}

/// A planned restart finds a FAKE member that its manager does not run, and then loses one that ran.
pub(super) fn restarts(_: Seed) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let (supervisor, soon) = (sleeper(folder.path()), Duration::from_secs(5));
    let action = Action {
        kind: Kind::Restart,
        target: "member:n1".parse().expect("a target"),
        params: vec!["planned yes".parse().expect("a parameter")],
    };
    let plan = plan_of(&"process".parse().expect("an adapter"), &action);
    let mut violations = Vec::new();
    real_time().block_on(async {
        let member = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let probe = format!("tcp://{}", member.local_addr().expect("an address"));
        let probe = Some(probe.parse().expect("a probe"));
        let adapter = RestartAdapter::of_process("n1", supervisor.clone(), probe);
        if adapter.prepare(&action, &plan, soon).await.expect("a witness").unmet().is_none() {
            violations.push("never-worse: a member that answers gets a second process".to_owned());
        }
        let running = supervisor.start().await.expect("it starts");
        let prepared = adapter.prepare(&action, &plan, soon).await.expect("a witness");
        supervisor.kill(running).await.expect("it ends");
        if adapter.verify(&prepared, soon).await.effect != Effect::Harmful {
            violations.push("honest-outcome: a member that worked is lost without harm".to_owned());
        }
    });
    violations
}

/// A unit's flags are lost, so etcd would found a cluster in the directory of its environment.
pub(super) fn lost_flags(_: Seed) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let (own, other) = (folder.path().join("own"), folder.path().join("default"));
    let start = |directory| Launch::new(["etcd"], [("ETCD_DATA_DIR".into(), directory)], None);
    check_data_directory(&start(own.clone().into()), &own).expect("it starts on its own data");
    let wrong = "one-survivor: etcd starts on an empty directory that the gate does not know";
    let passes = check_data_directory(&start(other.into()), &own).is_ok();
    passes.then(|| wrong.to_owned()).into_iter().collect()
}

/// Returns a runtime whose time passes as that of the processes that it starts.
pub(super) fn real_time() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}
