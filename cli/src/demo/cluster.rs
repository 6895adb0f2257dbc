//! The running demo: its directory, its processes and its command line.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_member::host::process_marker;
use quorate_node::config::Config;
use quorate_ops::deployment as layout;
use quorate_ops::deployment::Deployment;
use quorate_ops::failure::{Failure, LocalReason};
use quorate_ops::files::read_charter;
use quorate_ops::session::Session;
use rustix::process::{Pid, Signal};
use serde_json::Value;

use super::deployment::{self, CLUSTER, OPERATORS};
use super::ports::Ports;
use super::process::{self, Process};
use crate::env::Env;

/// The longest time that a command may take.
const COMMAND_MAX: Duration = Duration::from_secs(120);

/// Returns the failure of a demo step.
pub(super) fn failed(why: impl ToString) -> Failure {
    Failure::local(LocalReason::DemoFailed, why.to_string())
}

/// All processes and files of a demo. Dropping it kills the former and removes the latter.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) root: PathBuf,
    pub(super) ports: Ports,
    pub(super) deployment: Deployment,
    pub(super) charter: Charter,
    is_kept: Cell<bool>,
    /// By name: `c1`, `agent-n1`, `n1`.
    processes: RefCell<BTreeMap<String, Process>>,
    cleaner: Option<Process>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_all();
        if !self.is_kept.get() {
            // Whatever remains is in the system's temporary directory.
            drop(std::fs::remove_dir_all(&self.root));
        }
    }
}

impl Cluster {
    /// Writes the deployment into `keep`, or into a temporary directory.
    pub(super) fn create(ports: Ports, keep: Option<&Path>) -> Result<Self, Failure> {
        let root = keep.map_or(process::temporary_directory(std::process::id()), Path::to_owned);
        let root = std::path::absolute(&root).map_err(|error| Failure::file(&root, error))?;
        let deployment = deployment::describe(&root, ports).map_err(failed)?;
        layout::write(&deployment, &root)?;
        let mut cluster = Self {
            charter: read_charter(&root.join("charter.leaf"))?,
            root,
            ports,
            deployment,
            is_kept: Cell::new(keep.is_some()),
            processes: RefCell::default(),
            cleaner: None,
        };
        deployment::adjust(&cluster.root, ports).map_err(failed)?;
        let logs = cluster.root.join("logs");
        std::fs::create_dir(&logs).map_err(|error| Failure::file(&logs, error))?;
        if keep.is_none() {
            let command = Self::child("clean-up", &[])?;
            cluster.cleaner = Some(Process::start(command, &cluster.log("demo")).map_err(failed)?);
        }
        Ok(cluster)
    }

    /// Keeps the directory of a failed demo, and names it in the failure.
    pub(super) fn keep_after(&self, failure: Failure) -> Failure {
        self.is_kept.set(true);
        let root = self.root.display();
        failure.with("kept", &root).help(format!("all files are kept; the logs are in {root}/logs"))
    }

    pub(super) fn client_config(&self) -> PathBuf {
        self.root.join("config.toml")
    }

    pub(super) fn data(&self, member: &str) -> PathBuf {
        deployment::data_directory(&self.root, member)
    }

    pub(super) fn members(&self) -> Vec<String> {
        self.ports.members().map(|(name, _)| name).collect()
    }

    pub(super) fn address(&self, member: &str) -> Result<SocketAddr, String> {
        let found = self.ports.members().find(|(name, _)| name == member);
        found.map(|(_, address)| address).ok_or_else(|| format!("there is no member {member}"))
    }

    fn log(&self, name: &str) -> PathBuf {
        self.root.join(format!("logs/{name}.log"))
    }

    fn child(verb: &str, arguments: &[&str]) -> Result<Command, Failure> {
        let leash = format!("--leash={}", std::process::id());
        process::quorate(&[&["demo", verb, &leash], arguments].concat()).map_err(failed)
    }

    fn start(&self, name: &str, command: Command) -> Result<u32, Failure> {
        let process = Process::start(command, &self.log(name))
            .map_err(|error| failed(format!("cannot start {name}: {error}")))?;
        let pid = process.pid();
        self.processes.borrow_mut().insert(name.to_owned(), process);
        Ok(pid)
    }

    pub(super) fn start_coordinator(&self, id: u64) -> Result<(), Failure> {
        let config = format!("--config={}/coordinator-{id}/coordinator.toml", self.root.display());
        self.start(&format!("c{id}"), Self::child("coordinator", &[&config])?).map(drop)
    }

    pub(super) fn start_agent(&self, member: &str) -> Result<(), Failure> {
        let config = format!("--config={}/agent-{member}/agent.toml", self.root.display());
        self.start(&format!("agent-{member}"), Self::child("agent", &[&config])?).map(drop)
    }

    /// Starts the members as a cluster that ran before Quorate guarded it.
    pub(super) fn start_members(&self) -> Result<(), Failure> {
        for member in &self.deployment.members {
            let name = member.name.as_str();
            let pid_file = &deployment::pid_file(&self.root, name);
            let mut command = process::quorate(&member.command[1..]).map_err(failed)?;
            command.envs([process_marker(&format!("{CLUSTER}/{name}"), pid_file)]);
            let pid = self.start(name, command)?;
            std::fs::create_dir_all(self.data(name))
                .and_then(|()| std::fs::write(pid_file, format!("{pid}\n")))
                .map_err(|error| Failure::file(pid_file, error))?;
        }
        Ok(())
    }

    /// Kills one process with SIGKILL.
    pub(super) fn kill(&self, name: &str) {
        self.processes.borrow_mut().remove(name);
    }

    /// Kills all processes, including members that an agent has started.
    pub(super) fn kill_all(&self) {
        // Names sort agents before members, so no agent restarts its member.
        self.processes.borrow_mut().clear();
        for member in self.members() {
            let config = Config::load(&self.root.join(format!("agent-{member}/agent.toml")));
            let running = config.ok().and_then(|it| it.supervisor()?.find());
            if let Some(pid) = running.and_then(|running| Pid::from_raw(running.pid)) {
                // It may have exited meanwhile.
                let _ = rustix::process::kill_process(pid, Signal::KILL);
            }
        }
    }

    /// Fails if a coordinator or an agent has exited. Reaps members that their agents have stopped.
    pub(super) fn check_alive(&self) -> Result<(), Failure> {
        let members = self.members();
        for (name, process) in self.processes.borrow_mut().iter_mut() {
            if let Some(status) = process.ended().filter(|_| !members.contains(name)) {
                let log = self.log(name);
                return Err(failed(format!("{name} ended ({status}); see {}", log.display())));
            }
        }
        Ok(())
    }

    /// Connects as the first operator.
    pub(super) fn session(&self, env: &Env) -> Result<Session, Failure> {
        let mut env = env.clone();
        let connection = &mut env.global.connection;
        connection.client_config = Some(self.client_config());
        connection.context = Some(OPERATORS[0].to_owned());
        connection.identity = None;
        connection.endpoints = Vec::new();
        connection.stale = false;
        connection.timeout = COMMAND_MAX;
        env.session()
    }

    /// Runs `quorate` in the demo's directory. Returns its JSON output, or else its standard error.
    pub(super) async fn run(&self, arguments: &[impl AsRef<str>]) -> Result<Value, String> {
        let mut command = process::quorate(arguments).map_err(|why| why.to_string())?;
        command.current_dir(&self.root).env("QUORATE_CONFIG", self.client_config());
        let mut command = tokio::process::Command::from(command);
        let running = command.env("QUORATE_OUTPUT", "json").kill_on_drop(true).output();
        let output = quorate_platform::pace::timeout(COMMAND_MAX, running).await;
        let output =
            output.unwrap_or_else(|late| Err(late.into())).map_err(|why| why.to_string())?;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        serde_json::from_slice(&output.stdout).map_err(|why| format!("unreadable output: {why}"))
    }
}
