//! A [`Network`] guarded by what `quorate init --adapter neo` writes, unedited.

use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};

use super::{Network, Options};
use crate::deployment::Deployment;
use crate::process::Daemon;

const NETWORK: &str = "example.org/neo";

/// The chain, three coordinators, and an agent on each member's host. The cluster is `chain`, and
/// the operators are `ana`, `ben` and `chen`. With [`Options::parties`], each host has a coordinator,
/// and the operator is `org1`. Dropping it kills every process.
#[derive(Debug)]
pub struct Guarded {
    /// The coordinators and the command line.
    pub deployment: Deployment,
    agents: Vec<Option<Daemon>>,
    /// The chain.
    pub network: Network,
}

impl Guarded {
    /// Starts everything in `dir` with the program `quorate`, and waits until every agent runs.
    #[must_use]
    pub fn start(quorate: &Path, dir: &Path, options: Options) -> Self {
        Self::start_with(quorate, dir, options, &[])
    }

    /// Like [`Self::start`], with `more` options for `quorate init`.
    #[must_use]
    pub fn start_with(quorate: &Path, dir: &Path, options: Options, more: &[&str]) -> Self {
        let network = Network::start(dir, options);
        let enforcers = if network.options.enforcers { network.options.full_nodes } else { 0 };
        let validators = || (0..network.validators() + enforcers).map(|at| network.validator(at));
        let full: Vec<_> = validators().skip(network.validators()).map(|it| &*it.name).collect();
        let full = full.join(",");
        let members: Vec<_> = validators().map(|one| format!("{}={}", one.name, one.rpc)).collect();
        let (members, hosts) = (members.join(","), network.own_address());
        let mut words = vec!["--cluster", "chain"];
        words.extend(["--adapter", "neo", "--members", &members]);
        words.extend(["--neo-config", "{member}.yml"]);
        if enforcers > 0 {
            words.extend(["--full-nodes", &full]);
        }
        words.extend(more);
        let deployment = if network.options.parties {
            network.close_rpc();
            let hosts =
                validators().enumerate().map(|(at, it)| (&*it.name, &*it.host, network.on(at)));
            Deployment::found((quorate, dir), NETWORK, &Vec::from_iter(hosts), &words)
        } else {
            words.extend(["--network", NETWORK, "--hosts", &hosts]);
            Deployment::start(quorate, dir, &words)
        };
        let mut agents = Vec::new();
        for (at, validator) in validators().enumerate() {
            let (file, pid) = (deployment.pid_file(&validator.name), network.pid(at));
            std::fs::write(file, format!("{pid}\n")).expect("the agent's data directory");
            agents.push(Some(deployment.run(&network.on(at), "agent", &validator.name)));
        }
        validators().for_each(|one| deployment.await_agent(&one.name));
        Self { deployment, agents, network }
    }

    /// Returns the path of a validator's `agent.toml`.
    #[must_use]
    pub fn agent_config(&self, at: usize) -> PathBuf {
        self.deployment.agent_config(&self.network.validator(at).name)
    }

    /// Returns what a validator's agent has logged.
    #[must_use]
    pub fn agent_log(&self, at: usize) -> String {
        self.deployment.agent_log(&self.network.validator(at).name)
    }

    /// Kills a validator's agent if it runs, and starts it again.
    pub fn restart_agent(&mut self, at: usize) {
        self.agents[at] = None;
        let name = &self.network.validator(at).name;
        self.agents[at] = Some(self.deployment.run(&self.network.on(at), "agent", name));
    }

    /// Kills a validator and starts it again at once, as a service manager would.
    pub fn restart_node(&mut self, at: usize) {
        self.network.restart(at);
        let file = self.deployment.pid_file(&self.network.validator(at).name);
        std::fs::write(file, format!("{}\n", self.network.pid(at))).expect("a pid file");
    }

    /// Kills a validator and its agent.
    pub fn kill_host(&mut self, at: usize) {
        self.agents[at] = None;
        self.network.kill(at);
    }

    /// Kills the validator in an agent's pid file, which the agent may have started itself.
    fn kill_restarted(&self, at: usize) -> Option<()> {
        let pid = self.deployment.pid(&self.network.validator(at).name)?;
        let command = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
        command.contains(self.network.validator(at).config.to_str()?).then_some(())?;
        kill_process(Pid::from_raw(pid)?, Signal::KILL).ok()
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        let members = self.agents.len();
        self.agents.clear();
        for at in 0..members {
            let _killed = self.kill_restarted(at);
        }
    }
}
