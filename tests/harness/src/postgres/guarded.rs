//! A PostgreSQL cluster that is set up and guarded by what `quorate init` writes and prints.

use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::Arc;
use std::time::Duration;

use super::{Hosts, MEMBERS};
use crate::deployment::Deployment;
use crate::process::Daemon;
use crate::wait_until;

const TIMEOUT: Duration = Duration::from_secs(180);

/// The servers, their agents and three coordinators elsewhere. Dropping it kills every process.
#[derive(Debug)]
pub struct Guarded {
    agents: Vec<Daemon>,
    /// The members' hosts.
    pub hosts: Arc<Hosts>,
    /// The coordinators and the command line.
    pub deployment: Deployment,
    program: PathBuf,
}

impl Guarded {
    /// Runs `init` with further `options`, and starts the coordinators.
    #[must_use]
    pub fn init(quorate: &Path, hosts: Hosts, options: &[&str]) -> Self {
        // The user `postgres` may not be able to reach the build directory.
        let program = hosts.dir.join("quorate-program");
        std::fs::copy(quorate, &program).expect("a copy of the program");
        let address =
            |at: u8| format!("{}={}:5432", MEMBERS[usize::from(at)], hosts.network.address(at));
        let (members, own) = ([0, 1, 2].map(address).join(","), hosts.network.own_address());
        let mut words = vec!["--network", "example.org/pg", "--cluster", "db", "--hosts", &own];
        words.extend(["--adapter", "postgres", "--members", &members]);
        words.extend(["--user", "postgres", "--password-file", "password"]);
        let deployment =
            Deployment::start(&program, &hosts.dir, &[words.as_slice(), options].concat());
        let root = hosts.dir.join("quorate");
        let traversable = std::os::unix::fs::PermissionsExt::from_mode(0o711);
        std::fs::set_permissions(&root, traversable).expect("the deployment");
        MEMBERS.iter().for_each(|name| hosts.hand_over(&root.join(format!("agent-{name}"))));
        Self { agents: Vec::new(), hosts: Arc::new(hosts), deployment, program }
    }

    /// Sets up and starts each member with its agent, and waits until both standbys stream.
    pub fn start(&mut self) {
        (0..3).for_each(|at| self.start_agent(at));
        for (at, name) in (0..).zip(MEMBERS) {
            let script = format!("quorate/agent-{name}/setup-member.sh");
            let role = if at == 0 { "primary" } else { "standby" };
            let output = self.hosts.command(at, &["sh", &script, role]).output().expect("sh runs");
            assert!(output.status.success(), "{script}: {output:?}");
            if at == 0 {
                self.admit_tests();
            }
            self.start_member(at);
        }
        wait_until("both standbys stream", TIMEOUT, || self.standbys_of(0) == "n2 n3");
    }

    /// Lets the tests' own address, which is no member's, log in. Standbys copy the file.
    fn admit_tests(&self) {
        let path = self.hosts.dir.join("quorate/agent-n1/member/pg_hba.conf");
        let (text, own) = (std::fs::read_to_string(&path), self.hosts.network.own_address());
        let line = format!("host all postgres {own}/32 scram-sha-256\n");
        std::fs::write(path, line + &text.expect("pg_hba.conf")).expect("pg_hba.conf");
    }

    /// Starts the member of a host through its agent, and waits until it answers.
    pub fn start_member(&self, at: u8) {
        let output = self.quorate_on(at, &["agent", "start-member"]);
        let answers = || self.hosts.sql(&[at], "SELECT 1").is_some();
        wait_until(&format!("host {at} answers after {output:?}"), TIMEOUT, answers);
    }

    /// Starts the agent of a host.
    pub fn start_agent(&mut self, at: u8) {
        self.agents.push(self.deployment.run(
            &self.hosts.on(at),
            "agent",
            MEMBERS[usize::from(at)],
        ));
    }

    /// Kills the agent that [`Self::start`] started on a host, and starts another. Call it once.
    pub fn restart_agent(&mut self, at: u8) {
        drop(self.agents.remove(usize::from(at)));
        self.start_agent(at);
    }

    /// Runs `quorate ARGUMENTS --config agent.toml` on a host.
    #[must_use]
    pub fn quorate_on(&self, at: u8, arguments: &[&str]) -> Output {
        let mut command = self.hosts.command(at, &[&self.program.to_string_lossy()]);
        command.args(arguments).arg("--config");
        command.arg(self.deployment.agent_config(MEMBERS[usize::from(at)]));
        command.output().expect("quorate runs")
    }

    /// Returns the names of the members that stream from a host, sorted and separated by spaces.
    #[must_use]
    pub fn standbys_of(&self, at: u8) -> String {
        let query = "SELECT string_agg(application_name, ' ' ORDER BY application_name) \
                     FROM pg_stat_replication WHERE state = 'streaming'";
        self.hosts.sql(&[at], query).unwrap_or_default()
    }
}
