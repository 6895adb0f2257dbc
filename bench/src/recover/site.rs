//! Three members and three coordinators on six hosts or on three, set up by `quorate init` and one sink.
//!
//! Each host and each operator has a folder with only its own keys. The folder that `init` wrote is moved
//! away, and serves only the benchmark's own setup and checks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_attest::shell;
use quorate_harness::launcher::{Launcher, stdout_of};
use quorate_harness::ports;
use quorate_harness::process::{self, Daemon, read_pid, stat_field};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;
use tokio::time::Instant;

use super::etcd_access::{EtcdAccess, USER};
use super::fake_fence;
use super::receiver::Receiver;
use crate::topology::Topology;
use crate::world::NETWORK;

pub(super) const CLUSTER: &str = "kv";
/// The members. Their hosts come before the coordinators'.
pub(super) const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
pub(super) const OPERATORS: [&str; 3] = ["ana", "ben", "chen"];
pub(super) const SURVIVOR: usize = 0;
pub(super) const LOST: [usize; 2] = [1, 2];
/// The client port of a coordinator in a network namespace.
pub(super) const COORDINATOR_PORT: u16 = 7700;
/// The exit code of a gate that refuses.
const GATE_REFUSED: i32 = 7;
/// The time for which a gate that waits for other hosts must stay closed.
const GATE_WATCHED: Duration = Duration::from_secs(60);

/// A machine on which somebody types.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Machine {
    Operator(&'static str),
    /// The present host of the member with this index.
    Host(usize),
}

impl Machine {
    /// That of the operator who is paged, and who keeps the TLS authority's key.
    pub(super) const ON_CALL: Self = Self::Operator(OPERATORS[0]);

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Operator(name) => name,
            Self::Host(at) => MEMBERS[at],
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// Each has a host of its own.
    Separate,
    /// Each shares the host of a member.
    Shared,
}

impl Layout {
    /// Returns the indexes of the coordinators' hosts, which are the last ones.
    pub(super) fn coordinator_hosts(self) -> Range<usize> {
        match self {
            Self::Separate => MEMBERS.len()..2 * MEMBERS.len(),
            Self::Shared => 0..MEMBERS.len(),
        }
    }
}

/// A deployment. Dropping it ends every process that it or its agents started.
pub(super) struct Site {
    processes: RefCell<BTreeMap<String, Daemon>>,
    root: PathBuf,
    launcher: Launcher,
    created: Instant,
    layout: Layout,
    pub(super) topology: Topology,
    pub(super) etcd: EtcdAccess,
    pub(super) receiver: Receiver,
}

impl Site {
    /// Runs `quorate init` in the new directory `root`.
    pub(super) async fn init(
        binary: &Path,
        root: &Path,
        topology: Topology,
        layout: Layout,
        more_flags: &[(&'static str, String)],
    ) -> Result<Self> {
        std::fs::create_dir(root).with_context(|| root.display().to_string())?;
        let (port, members) = match &topology {
            Topology::Loopback => {
                let first = ports::block(16);
                (first, [first + 10, first + 12, first + 14])
            }
            Topology::Namespaces(_) => (COORDINATOR_PORT, [2379; 3]),
        };
        let members = members.iter().enumerate().map(|(at, port)| (topology.host(at), *port));
        let etcd = EtcdAccess::create(&root.join("pki"), members.collect())?;
        let receiver = Receiver::create(root)?;
        let log_filter = std::env::var("QUORATE_LOG").ok();
        let launcher = Launcher { log_filter, ..Launcher::inside(binary, root, "offline") };
        let (processes, root, created) = (RefCell::default(), root.to_owned(), Instant::now());
        let site = Self { processes, root, launcher, created, layout, topology, etcd, receiver };
        let etcd = &site.etcd;
        let members: Vec<String> =
            (0..).zip(MEMBERS).map(|(at, name)| format!("{name}={}", etcd.address(at))).collect();
        let hosts: Vec<String> =
            layout.coordinator_hosts().map(|at| site.topology.host(at)).collect();
        let flags = [
            ("--network", NETWORK.to_owned()),
            ("--cluster", CLUSTER.to_owned()),
            ("--adapter", "etcd".to_owned()),
            ("--hosts", hosts.join(",")),
            ("--port", port.to_string()),
            ("--members", members.join(",")),
            ("--data-dir", "host-{member}/etcd".to_owned()),
            ("--member-ca", etcd.file("ca.pem")),
            ("--server-cert", etcd.file("server.pem")),
            ("--server-key", etcd.file("server.key")),
            ("--client-cert", etcd.file("agent.pem")),
            ("--client-key", etcd.file("agent.key")),
            ("--user", USER.to_owned()),
            ("--password-file", etcd.file("password")),
        ];
        let flags = flags.iter().chain(more_flags).flat_map(|(flag, value)| [*flag, value]);
        site.succeed(None, &["init", "prod"].into_iter().chain(flags).collect::<Vec<_>>()).await?;
        std::fs::rename(site.root.join("prod"), &site.launcher.root)?;
        for id in ["1", "2", "3"] {
            site.receiver.subscribe(&site.launcher.config("coordinator", id), "notify.sinks")?;
        }
        site.receiver.subscribe(&site.launcher.root.join("quorate.toml"), "sink")?;
        Ok(site)
    }

    /// Signs the first charter again with waits of seconds. For debugging only.
    pub(super) async fn shorten_timers(&self) -> Result<()> {
        let text =
            self.succeed(None, &["charter", "show", "--file", "offline/charter.leaf", "--text"]);
        let shorten = |line: &str| {
            let starts = ["max-age ", "rule * grace ", "class * irreversible "];
            let is_timer = starts.iter().any(|start| line.starts_with(start));
            let words =
                line.split(' ').map(|word| if is_timer && word == "60000" { "8000" } else { word });
            words.collect::<Vec<_>>().join(" ") + "\n"
        };
        let mut note: String = text.await?.lines().map(shorten).collect();
        for operator in OPERATORS {
            std::fs::write(self.root.join("charter.note"), &note)?;
            let key = format!("offline/operators/{operator}/key.pem");
            note =
                self.succeed(None, &["sign", "--out", "-", "--key", &key, "charter.note"]).await?;
        }
        let agents = MEMBERS.map(|member| format!("agent-{member}"));
        let coordinators = [1, 2, 3].map(|id| format!("coordinator-{id}"));
        for folder in agents.iter().chain(&coordinators).chain([&String::new()]) {
            std::fs::write(self.launcher.root.join(folder).join("charter.leaf"), &note)?;
        }
        Ok(())
    }

    /// Keeps the agent of member `at` from proposing anything. Call it before the host is installed.
    pub(super) fn turn_off_automation(&self, at: usize) -> Result<()> {
        let path = self.launcher.config("agent", MEMBERS[at]);
        let text = std::fs::read_to_string(&path)?;
        Ok(std::fs::write(path, format!("automation = \"off\"\n{text}"))?)
    }

    /// Appends to `transcript.log`, which has every command with its output.
    pub(super) fn note(&self, text: &str) -> Result<()> {
        let path = self.root.join("transcript.log");
        let mut file = std::fs::File::options().create(true).append(true).open(path)?;
        Ok(writeln!(file, "[{:6.1}] {}", self.created.elapsed().as_secs_f64(), text.trim_end())?)
    }

    pub(super) fn folder(&self, machine: Machine) -> PathBuf {
        self.root.join(format!("host-{}", machine.name()))
    }

    /// Gives each operator a machine with the charter and the file, and only that operator's context and identity.
    pub(super) async fn install_operators(&self) -> Result<()> {
        let contexts = std::fs::read_to_string(self.launcher.root.join("config.toml"))?;
        for name in OPERATORS {
            let (machine, identity) = (Machine::Operator(name), format!("operators/{name}"));
            let folder = self.folder(machine);
            std::fs::create_dir_all(folder.join("operators"))?;
            self.copy_from_init(&identity, &folder.join(&identity)).await?;
            self.copy_from_init("charter.leaf", &folder).await?;
            self.copy_from_init("quorate.toml", &folder).await?;
            if machine == Machine::ON_CALL {
                self.copy_from_init("ca.key", &folder.join(&identity)).await?;
            }
            let own = contexts.split("\n\n").find(|table| table.contains(&identity));
            let own = own.with_context(|| format!("config.toml has no context of {name}"))?;
            // Clients try the coordinators in order, so the worst case has the survivor last.
            let listed = own.lines().find_map(|it| it.strip_circumfix("endpoints = [", ']'));
            let listed = listed.context("a context has no endpoints")?;
            let own = own.replace(listed, &Vec::from_iter(listed.rsplit(", ")).join(", "));
            std::fs::write(folder.join("config.toml"), format!("default = \"{name}\"\n{own}\n"))?;
        }
        Ok(())
    }

    /// Builds the command that runs `line`, which begins with `quorate`, at a terminal of `machine`.
    pub(super) fn at_terminal(&self, machine: Machine, line: &str) -> std::process::Command {
        let folder = self.folder(machine);
        let (prefix, config) = match machine {
            Machine::Operator(_) => {
                (Vec::new(), Some(("QUORATE_CONFIG", folder.join("config.toml"))))
            }
            Machine::Host(at) => (self.topology.on(at), None),
        };
        let program = shell::command([self.launcher.program.to_string_lossy()]);
        let line = line.replacen("quorate", &program, 1);
        let mut command =
            process::command(&prefix, &["script", "-qefc", line.as_str(), "/dev/null"]);
        command.current_dir(&folder).env("HOME", &folder).envs(config);
        command.env("SHELL", "/bin/sh").env("NO_COLOR", "1");
        command
    }

    /// Runs a `quorate` command to its end.
    pub(super) async fn run(&self, host: Option<usize>, words: &[&str]) -> Result<Output> {
        self.note(&format!("$ quorate {}", words.join(" ")))?;
        let prefix = host.map(|at| self.topology.on(at)).unwrap_or_default();
        let command = self.launcher.client(&prefix, None, words);
        let output = Command::from(command).kill_on_drop(true).output().await?;
        let said =
            String::from_utf8_lossy(&[&output.stderr[..], &output.stdout].concat()).into_owned();
        self.note(&format!("{} of quorate {}\n{said}", output.status, words.join(" ")))?;
        Ok(output)
    }

    /// Runs a `quorate` command that must succeed; returns its standard output.
    pub(super) async fn succeed(&self, host: Option<usize>, words: &[&str]) -> Result<String> {
        let output = self.run(host, words).await?;
        Ok(String::from_utf8_lossy(stdout_of(words, &output)?).into_owned())
    }

    /// Runs a `quorate` command that must succeed, and answers its confirmation prompt.
    ///
    /// Without a terminal the prompt is a refusal that names the flags which answer it.
    pub(super) async fn confirm(&self, host: Option<usize>, words: &[&str]) -> Result<Output> {
        let mut output = self.answer(host, words).await?;
        // Just after a loss, the number that the prompt names falls once for each member.
        for _ in MEMBERS {
            if String::from_utf8_lossy(&output.stderr).contains("EXPECTATION_FAILED") {
                output = self.answer(host, words).await?;
            }
        }
        stdout_of(words, &output)?;
        Ok(output)
    }

    async fn answer(&self, host: Option<usize>, words: &[&str]) -> Result<Output> {
        let output = self.run(host, words).await?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        let prompt = said.lines().find_map(|line| line.split_once("needs a confirmation; add "));
        let Some((_, answers)) = prompt else { return Ok(output) };
        let words: Vec<&str> = words.iter().copied().chain(answers.split(' ')).collect();
        self.run(host, &words).await
    }

    fn spawn(&self, host: usize, role: &str, id: &str, config: &Path) -> Result<()> {
        let name = format!("{role}-{id}");
        self.note(&format!("start {name}"))?;
        let mut command = self.launcher.daemon(&self.topology.on(host), role, config);
        let process = Daemon::spawn(command.current_dir(&self.root), &self.launcher.log(&name))?;
        if let Some(member) = MEMBERS.get(host) {
            std::fs::write(fake_fence::power_file(&self.root, member), "")?;
        }
        self.processes.borrow_mut().insert(name, process);
        Ok(())
    }

    /// Starts the three coordinators on hosts of their own.
    pub(super) async fn start_coordinators(&self) -> Result<()> {
        for (id, at) in ["1", "2", "3"].into_iter().zip(self.layout.coordinator_hosts()) {
            let folder = self.root.join(format!("host-{id}"));
            self.copy_from_init(&format!("coordinator-{id}"), &folder).await?;
            self.spawn(at, "coordinator", id, &folder.join("coordinator.toml"))?;
        }
        Ok(())
    }

    /// Starts the coordinator on the host of member `at`.
    pub(super) fn start_coordinator_beside(&self, at: usize) -> Result<()> {
        self.spawn(at, "coordinator", MEMBERS[at], self.coordinator_config(at).as_ref())
    }

    /// Waits until the coordinators name a leader; returns its id.
    pub(super) async fn leader(&self) -> Result<String> {
        loop {
            let output = self.run(None, &["status", "-o", "json"]).await?;
            let status: serde_json::Value =
                serde_json::from_slice(&output.stdout).unwrap_or_default();
            if let Some(id) = status["leaderId"].as_str().filter(|id| *id != "0") {
                return Ok(id.to_owned());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    pub(super) fn kill_coordinator(&self, id: &str) -> Result<()> {
        self.note(&format!("kill coordinator-{id}"))?;
        let process = self.processes.borrow_mut().remove(&format!("coordinator-{id}"));
        process.map(drop).with_context(|| format!("coordinator {id} does not run"))
    }

    /// Returns the folder that is the disk of the host of member `at`.
    pub(super) fn host(&self, at: usize) -> PathBuf {
        self.folder(Machine::Host(at))
    }

    /// Returns the path of `agent.toml` on the host of member `at`.
    pub(super) fn agent_config(&self, at: usize) -> String {
        self.host(at).join("agent/agent.toml").display().to_string()
    }

    /// Returns the path of `coordinator.toml` on the host of member `at`.
    fn coordinator_config(&self, at: usize) -> String {
        self.host(at).join("coordinator/coordinator.toml").display().to_string()
    }

    /// Powers host `at` on with an empty disk, and keeps the old one.
    pub(super) fn replace_disk(&self, at: usize) -> Result<()> {
        let host = self.host(at);
        if host.exists() {
            std::fs::rename(&host, host.with_extension("lost"))?;
        }
        std::fs::write(fake_fence::power_file(&self.root, MEMBERS[at]), "")?;
        Ok(std::fs::create_dir(&host)?)
    }

    /// Gives member `at` a new host that has only its agent's folder from `init`.
    pub(super) async fn install_host(&self, at: usize) -> Result<()> {
        self.replace_disk(at)?;
        self.copy_from_init(&format!("agent-{}", MEMBERS[at]), &self.host(at).join("agent")).await
    }

    pub(super) async fn copy_from_init(&self, folder: &str, to: &Path) -> Result<()> {
        let folder = self.launcher.root.join(folder);
        let copied = Command::new("cp").arg("-a").arg(folder).arg(to).status().await?;
        ensure!(copied.success(), "cannot copy a folder to {}", to.display());
        Ok(())
    }

    /// Exchanges the disk of host `at` with the one that it had before it was replaced.
    pub(super) fn swap_disks(&self, at: usize) -> Result<()> {
        let host = self.host(at);
        let (lost, spare) = (host.with_extension("lost"), host.with_extension("spare"));
        for (from, to) in [(&host, &spare), (&lost, &host), (&spare, &lost)] {
            std::fs::rename(from, to)?;
        }
        Ok(())
    }

    /// Moves the data directory of member `at` aside.
    pub(super) fn move_data_aside(&self, at: usize) -> Result<()> {
        Ok(std::fs::rename(self.host(at).join("etcd"), self.host(at).join("etcd.old"))?)
    }

    pub(super) fn start_agent(&self, at: usize) -> Result<()> {
        self.spawn(at, "agent", MEMBERS[at], self.agent_config(at).as_ref())
    }

    /// Tries to start member `at` from its old disk, which its gate must refuse or keep waiting.
    pub(super) async fn expect_closed_gate(&self, at: usize) -> Result<()> {
        let words = ["agent", "start-member", "--config", &self.agent_config(at)];
        let name = MEMBERS[at];
        let Ok(output) = tokio::time::timeout(GATE_WATCHED, self.run(Some(at), &words)).await
        else {
            ensure!(self.etcd.is_down(at).await, "the old {name} has started etcd");
            return self
                .note(&format!("the start of the old {name} still waits, and is cancelled"));
        };
        let status = output?.status;
        let is_refused = status.code() == Some(GATE_REFUSED);
        ensure!(is_refused, "the start of the old {name} ended with {status}");
        Ok(())
    }

    /// Ends the members' hosts and deletes their disks: etcd preallocates 128 MB for each.
    pub(super) fn delete_hosts(&self) -> Result<()> {
        (0..MEMBERS.len()).for_each(|at| self.power_off(at));
        let hosts = (0..MEMBERS.len()).map(|at| self.host(at));
        let mut folders = hosts.flat_map(|host| [host.with_extension("lost"), host]);
        Ok(folders
            .try_for_each(|it| if it.exists() { std::fs::remove_dir_all(it) } else { Ok(()) })?)
    }

    /// Returns the etcd process of member `at`, if it runs.
    pub(super) fn member_process(&self, at: usize) -> Option<Pid> {
        let named = std::fs::read_to_string(self.host(at).join("agent/data/member.pid")).ok()?;
        let (pid, start) = named.trim().split_once(' ')?;
        // The start time, field 22, tells the member from a later process with the same id.
        let is_same = stat_field(pid.parse().ok()?, 22).ok()? == start;
        Pid::from_raw(pid.parse().ok()?).filter(|_| is_same)
    }

    /// Returns the process ids of the agent, the coordinator and the member on the shared host `at`.
    pub(super) fn pids(&self, at: usize) -> Option<[u32; 3]> {
        let processes = self.processes.borrow();
        let of = |role| processes.get(&format!("{role}-{}", MEMBERS[at])).map(Daemon::pid);
        let member = self.member_process(at)?.as_raw_nonzero().get().unsigned_abs();
        Some([of("agent")?, of("coordinator")?, member])
    }

    /// Returns the size of all members' logs.
    pub(super) fn member_log_bytes(&self) -> Result<u64> {
        let size = |at| Ok(self.host(at).join("agent/data/member.log").metadata()?.len());
        (0..MEMBERS.len()).map(size).sum()
    }

    /// Kills the etcd process of member `at`, if it runs.
    pub(super) fn kill_member(&self, at: usize) {
        if let Some(pid) = self.member_process(at) {
            // It may have ended in between.
            let _gone = kill_process(pid, Signal::KILL);
        }
    }

    /// Kills the agent of member `at`, and leaves that member running.
    pub(super) fn kill_agent(&self, at: usize) {
        self.processes.borrow_mut().remove(&format!("agent-{}", MEMBERS[at]));
    }

    /// Kills every process on the host of member `at`.
    pub(super) fn power_off(&self, at: usize) {
        for role in ["coordinator", "agent"] {
            self.processes.borrow_mut().remove(&format!("{role}-{}", MEMBERS[at]));
            // A new host's own command has started its daemons.
            let file = self.host(at).join(format!("{role}.pid"));
            if let Some(pid) = read_pid(&file).and_then(Pid::from_raw) {
                let _gone = kill_process(pid, Signal::KILL);
                drop(std::fs::remove_file(file));
            }
        }
        self.kill_member(at);
        // A host that was off already has no file.
        drop(std::fs::remove_file(fake_fence::power_file(&self.root, MEMBERS[at])));
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        (0..MEMBERS.len()).for_each(|at| self.power_off(at));
    }
}
