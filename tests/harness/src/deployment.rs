//! The folder `quorate` that `quorate init` writes, and the daemons that run from it.

use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use serde_json::Value;

use crate::founding::{self, Party};
use crate::launcher::Launcher;
use crate::process::{Daemon, read_pid};
use crate::wait_until;

/// Long enough for a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Three coordinators, and the command line of their operators `ana`, `ben` and `chen`.
#[derive(Debug)]
pub struct Deployment {
    coordinators: Vec<Daemon>,
    launcher: Launcher,
    port: u16,
}

impl Deployment {
    /// Runs `quorate init` with `options` in `dir`, and waits until the coordinators answer.
    #[must_use]
    pub fn start(quorate: &Path, dir: &Path, options: &[&str]) -> Self {
        let program = quorate.canonicalize().expect("the quorate program");
        let dir = dir.canonicalize().expect("an existing directory");
        let (launcher, port) =
            (Launcher::inside(&program, &dir, "quorate"), crate::ports::block(10));
        let written = launcher.init(&[&["--port", &port.to_string()], options].concat());
        written.unwrap_or_else(|error| panic!("{error}"));
        let mut this = Self { coordinators: Vec::new(), launcher, port };
        this.coordinators = ["1", "2", "3"].map(|id| this.run(&[], "coordinator", id)).into();
        let answers = || this.quorate(&["charter", "show", "--next"]).status.success();
        wait_until("the coordinators answer", TIMEOUT, answers);
        this
    }

    /// Founds the deployment with one party for each host, which is a member's name, the host's address
    /// and the prefix of its commands. Each runs a coordinator. `options` are further ones of `init`.
    pub(crate) fn found(
        (quorate, dir): (&Path, &Path),
        network: &str,
        hosts: &[(&str, &str, Vec<String>)],
        options: &[&str],
    ) -> Self {
        let program = quorate.canonicalize().expect("the quorate program");
        let dir = dir.canonicalize().expect("an existing directory");
        let (launcher, port) =
            (Launcher::inside(&program, &dir, "quorate"), crate::ports::block(10));
        let parties = Vec::from_iter(hosts.iter().map(|(member, address, _)| Party {
            member: (*member).to_owned(),
            address: (*address).to_owned(),
        }));
        let first = port.to_string();
        founding::found(&launcher, network, &parties, &[&["--port", &first], options].concat());
        let mut this = Self { coordinators: Vec::new(), launcher, port };
        let started = hosts.iter().zip(1_u8..);
        let started = started.map(|(host, id)| this.run(&host.2, "coordinator", &id.to_string()));
        this.coordinators = started.collect();
        let answers = || this.quorate(&["charter", "show", "--next"]).status.success();
        wait_until("the coordinators answer", TIMEOUT, answers);
        this
    }

    /// Returns the path of a file that `init` wrote.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.launcher.root.join(name)
    }

    /// Returns the first port. The coordinators take six from there, and the agents the next ones.
    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Kills coordinator `id` with SIGKILL.
    pub fn kill_coordinator(&mut self, id: usize) {
        self.coordinators[id - 1].kill();
    }

    /// Kills coordinator `id` if it runs, and starts it again.
    pub fn restart_coordinator(&mut self, id: usize) {
        self.kill_coordinator(id);
        self.coordinators[id - 1] = self.run(&[], "coordinator", &id.to_string());
    }

    /// Starts the coordinator or agent `id` behind the command `prefix`.
    #[must_use]
    pub fn run(&self, prefix: &[String], role: &str, id: &str) -> Daemon {
        self.launcher.start(prefix, role, id).expect("quorate starts")
    }

    /// Waits until the agent of `member` has made its first probe.
    pub(crate) fn await_agent(&self, member: &str) {
        wait_until("an agent probes", TIMEOUT, || self.agent_log(member).contains("seen"));
    }

    /// Waits until each of the running `agents` has seen `member` up, because only then does its probe count.
    /// Older releases confirm no probe.
    pub fn await_seen_up(&self, agents: &[&str], member: &str) {
        for agent in agents {
            let folder = self.path(&format!("agent-{agent}"));
            wait_until("an agent confirms its probe", TIMEOUT, || {
                !folder.join("data/checks.state").exists() || is_probe_confirmed(&folder, member)
            });
        }
    }

    /// Returns the path of a member's `agent.toml`.
    #[must_use]
    pub fn agent_config(&self, member: &str) -> PathBuf {
        self.launcher.config("agent", member)
    }

    pub(crate) fn pid_file(&self, member: &str) -> PathBuf {
        self.agent_config(member).with_file_name("data/member.pid")
    }

    /// Returns the id in a member's pid file.
    #[must_use]
    pub fn pid(&self, member: &str) -> Option<i32> {
        read_pid(&self.pid_file(member))
    }

    /// Returns the log of a member's agent.
    #[must_use]
    pub fn agent_log(&self, member: &str) -> String {
        std::fs::read_to_string(self.launcher.log(&format!("agent-{member}"))).unwrap_or_default()
    }

    /// Runs the command line in the deployment's parent directory, by default as `ana`.
    #[must_use]
    pub fn quorate(&self, arguments: &[&str]) -> Output {
        self.launcher.run(None, arguments)
    }

    /// Runs the command line with `-o json`; `Null` if it prints none.
    #[must_use]
    pub fn json(&self, arguments: &[&str]) -> Value {
        let output = self.quorate(&[arguments, &["-o", "json"]].concat());
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }
}

/// Returns whether the agent in `folder` has seen `member` up. Automation ignores its probe until then.
#[must_use]
pub fn is_probe_confirmed(folder: &Path, member: &str) -> bool {
    is_confirmed(folder, "probe", member)
}

/// Returns whether the agent in `folder` has confirmed a `check` of `member`, such as `device`.
#[must_use]
pub fn is_confirmed(folder: &Path, check: &str, member: &str) -> bool {
    let checks = std::fs::read_to_string(folder.join("data/checks.state")).unwrap_or_default();
    let start = format!("{check} {member} ");
    checks.lines().any(|line| line.starts_with(&start) && line.ends_with(" confirmed"))
}
