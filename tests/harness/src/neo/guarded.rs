//! A [`Network`] guarded by what `quorate init --adapter neo` writes, unedited.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{Network, Options, VALIDATORS};
use crate::daemon::Daemon;
use crate::{ports, wait_until};

/// The chain, three coordinators, and an agent on each validator's host. The cluster is `chain`, and
/// the operators are `ana`, `ben` and `chen`. Dropping it kills every process.
#[derive(Debug)]
pub struct Guarded {
    daemons: Vec<Daemon>,
    agents: Vec<Option<Daemon>>,
    /// The chain.
    pub network: Network,
    program: PathBuf,
    dir: PathBuf,
}

impl Guarded {
    /// Starts everything in `dir` with the program `quorate`, and waits until every agent runs.
    ///
    /// # Panics
    /// The chain or the deployment does not start.
    #[must_use]
    pub fn start(quorate: &Path, dir: &Path, options: Options) -> Self {
        let mut guarded = Self {
            daemons: Vec::new(),
            agents: Vec::new(),
            network: Network::start(dir, options),
            program: quorate.canonicalize().expect("the quorate program"),
            dir: dir.canonicalize().expect("an existing directory"),
        };
        guarded.init();
        for id in 1..=3 {
            let config = guarded.dir.join(format!("quorate/coordinator-{id}/coordinator.toml"));
            let coordinator = guarded.run(&[], "coordinator", &config, &id.to_string());
            guarded.daemons.push(coordinator);
        }
        let timeout = Duration::from_secs(120);
        let answers = || guarded.quorate(&["charter", "next"]).status.success();
        wait_until("the coordinators answer", timeout, answers);
        for at in 0..VALIDATORS {
            let pid = format!("{}\n", guarded.network.pid(at));
            std::fs::write(guarded.pid_file(at), pid).expect("the agent's data directory");
            let (prefix, name) = (guarded.network.on(at), &guarded.network.validator(at).name);
            let agent = guarded.run(&prefix, "agent", &guarded.agent_config(at), name);
            guarded.agents.push(Some(agent));
        }
        for at in 0..VALIDATORS {
            wait_until("an agent probes", timeout, || guarded.agent_log(at).contains("seen"));
        }
        guarded
    }

    fn init(&self) {
        let validators = (0..VALIDATORS).map(|at| self.network.validator(at));
        let members: Vec<_> = validators.map(|one| format!("{}={}", one.name, one.rpc)).collect();
        let (members, hosts) = (members.join(","), self.network.own_address());
        let port = ports::block(10).to_string();
        let mut words = vec!["init", "quorate", "--network", "example.org/neo"];
        words.extend(["--cluster", "chain", "--adapter", "neo", "--members", &members]);
        words.extend(["--hosts", &hosts, "--port", &port, "--neo-config", "{member}.yml"]);
        let output = self.quorate(&words);
        assert!(output.status.success(), "init: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn run(&self, prefix: &[String], role: &str, config: &Path, id: &str) -> Daemon {
        let (program, config) = (self.program.to_string_lossy(), config.to_string_lossy());
        let log = self.dir.join(format!("{role}-{id}.log"));
        Daemon::start(prefix, &[&program, role, "run", "--config", &config], &log)
    }

    fn pid_file(&self, at: usize) -> PathBuf {
        self.agent_config(at).with_file_name("data/member.pid")
    }

    /// Returns the path of a validator's `agent.toml`.
    #[must_use]
    pub fn agent_config(&self, at: usize) -> PathBuf {
        self.dir.join(format!("quorate/agent-{}/agent.toml", self.network.validator(at).name))
    }

    /// Returns what a validator's agent has logged.
    #[must_use]
    pub fn agent_log(&self, at: usize) -> String {
        let log = self.dir.join(format!("agent-{}.log", self.network.validator(at).name));
        std::fs::read_to_string(log).unwrap_or_default()
    }

    /// Runs the command line in the directory given to [`Self::start`], by default as `ana`.
    ///
    /// # Panics
    /// The program cannot be started.
    #[must_use]
    pub fn quorate(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(&self.program);
        command.args(arguments).current_dir(&self.dir).stdin(Stdio::null());
        command.env("QUORATE_CONFIG", self.dir.join("quorate/config.toml"));
        command.env_remove("QUORATE_CONTEXT").output().expect("quorate runs")
    }

    /// Runs the command line with `-o json`; `Null` if it prints none.
    #[must_use]
    pub fn json(&self, arguments: &[&str]) -> Value {
        let output = self.quorate(&[arguments, &["-o", "json"]].concat());
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    /// Kills a validator and its agent.
    pub fn kill_host(&mut self, at: usize) {
        self.agents[at] = None;
        self.network.kill(at);
    }

    /// Kills the validator in an agent's pid file, which the agent may have started itself.
    fn kill_restarted(&self, at: usize) -> Option<()> {
        let text = std::fs::read_to_string(self.pid_file(at)).ok()?;
        let pid: i32 = text.split_whitespace().next()?.parse().ok()?;
        let command = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
        command.contains(self.network.validator(at).config.to_str()?).then_some(())?;
        kill_process(Pid::from_raw(pid)?, Signal::KILL).ok()
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        self.agents.clear();
        for at in 0..VALIDATORS {
            let _killed = self.kill_restarted(at);
        }
    }
}
