//! A deployment in real processes, made by pasting commands: its coordinators, and if asked for its
//! members with their agents.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use quorate_harness::deployment::is_probe_confirmed;
use quorate_harness::launcher::Launcher;
use quorate_harness::process::Daemon;
use quorate_harness::{poll, ports};
use serde_json::Value;

use super::{RunOutput, launcher, quorate, text};

/// How long anything may take on a busy machine.
const WITHIN: Duration = Duration::from_secs(120);

/// Three coordinators, and if asked for three members with their agents: all real processes.
pub(crate) struct Site {
    pub coordinators: Vec<Daemon>,
    pub agents: Vec<Daemon>,
    /// The members that were started first. One that an agent starts ends with the test (`--leash`).
    pub members: Vec<Daemon>,
    launcher: Launcher,
    /// Last, so that it is removed after the processes have ended.
    directory: tempfile::TempDir,
}

pub(crate) fn edit(file: &Path, from: &str, to: &str) {
    let before = fs::read_to_string(file).expect("a configuration");
    assert!(before.contains(from), "{from} in {before}");
    fs::write(file, before.replacen(from, to, 1)).expect("written");
}

impl Site {
    pub(crate) fn new() -> Self {
        Self::with_options(&[])
    }

    pub(crate) fn with_options(options: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let port = ports::block(12);
        let address = |nth: u16| format!("n{nth}=127.0.0.1:{}", port + 5 + nth);
        let members = [address(1), address(2), address(3)].join(",");
        let member = format!(
            "{} demo member --name {{member}} --listen {{address}} --data {} --leash {}",
            env!("CARGO_BIN_EXE_quorate"),
            directory.path().join("{member}").display(),
            std::process::id()
        );
        let probe = "http://{address}/health";
        let more = ["--members", &members, "--probe", probe, "--command", &member];
        Self::init(directory, port, &[&more[..], options].concat())
    }

    /// Starts coordinators for five members that have neither a process nor an agent.
    pub(crate) fn without_members() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        Self::init(directory, ports::block(6), &["--members", "n1,n2,n3,n4,n5"])
    }

    fn init(directory: tempfile::TempDir, port: u16, options: &[&str]) -> Self {
        let launcher = launcher(&directory.path().join("prod"));
        let launcher = Launcher { logs: directory.path().to_owned(), ..launcher };
        let names = ["--network", "example.org/prod", "--cluster", "shop"];
        launcher
            .init(&[&names[..], &["--port", &port.to_string()], options].concat())
            .expect("init");
        let [coordinators, agents, members] = Default::default();
        let mut site = Self { coordinators, agents, members, launcher, directory };
        for id in 1..=3 {
            // Patient elections: a test machine is busy.
            let file = site.launcher.config("coordinator", &id.to_string());
            let raft =
                "[raft]\nheartbeat_ms = 150\nelection_min_ms = 1200\nelection_max_ms = 1600\n";
            edit(&file, "[peers]", &format!("{raft}\n[peers]"));
            site.start_coordinator(id);
        }
        site.wait("a certified head", |site| {
            let ran = site.quorate(&["status", "--timeout", "2s", "-o", "json"]);
            (ran.code == Some(0) && ran.out.contains("\"head\"")).then_some(())
        });
        site
    }

    /// Starts the members, and an agent beside each.
    pub(crate) fn guard(&mut self) {
        for name in ["n1", "n2", "n3"] {
            let config = self.launcher.config("agent", name);
            edit(&config, "stable_ms = 30000", "stable_ms = 500");
            let config_text = fs::read_to_string(&config).expect("a configuration");
            let line =
                config_text.lines().find(|line| line.starts_with("command = ")).expect("one");
            let words: Vec<String> =
                serde_json::from_str(&line["command = ".len()..]).expect("words");
            let words: Vec<&str> = words[1..].iter().map(String::as_str).collect();
            let member = self.start(name, self.launcher.command(&[], &words));
            let pid = self.prod().join(format!("agent-{name}/data/member.pid"));
            fs::write(pid, member.pid().to_string()).expect("written");
            self.members.push(member);
            self.start_agent(name, &["--config", text(&config)]);
        }
    }

    /// Kills n2 once every agent has seen it up, because only then do their probes count.
    pub(crate) fn crash_n2(&mut self) {
        for name in ["n1", "n2", "n3"] {
            let agent = self.prod().join(format!("agent-{name}"));
            self.wait("a confirmed probe", |_| is_probe_confirmed(&agent, "n2").then_some(()));
        }
        self.members[1].kill();
    }

    /// Starts a process with an empty log.
    fn start(&self, name: &str, mut command: Command) -> Daemon {
        fs::File::create(self.launcher.log(name)).expect("an empty log");
        Daemon::spawn(&mut command, &self.launcher.log(name)).expect("it starts")
    }

    pub(crate) fn start_coordinator(&mut self, id: u16) {
        let config = self.launcher.config("coordinator", &id.to_string());
        let command = self.launcher.daemon(&[], "coordinator", &config);
        self.coordinators.push(self.start(&format!("coordinator-{id}"), command));
    }

    /// Starts one agent with these arguments. Its log is `agent-NAME.log`.
    pub(crate) fn start_agent(&mut self, name: &str, arguments: &[&str]) {
        let command = self.launcher.command(&[], &[&["agent", "run"], arguments].concat());
        self.agents.push(self.start(&format!("agent-{name}"), command));
    }

    /// Ends the agents: from here on nothing is observed, voted or executed.
    pub(crate) fn end_agents(&mut self) {
        self.agents.iter_mut().for_each(Daemon::kill);
    }

    pub(crate) fn prod(&self) -> PathBuf {
        self.launcher.root.clone()
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        fs::write(self.file(name), bytes).expect("written");
        self.file(name)
    }

    pub(crate) fn quorate(&self, arguments: &[&str]) -> RunOutput {
        self.launcher.run(None, arguments).into()
    }

    /// Runs a command of `operator` in the site's directory.
    pub(crate) fn by(&self, operator: &str, arguments: &[&str]) -> RunOutput {
        let mut command = self.launcher.client(&[], Some(operator), arguments);
        command.current_dir(self.directory.path()).output().expect("quorate runs").into()
    }

    #[track_caller]
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let out = self.quorate(&[arguments, &["-o", "json"]].concat()).good();
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {out}"))
    }

    #[track_caller]
    pub(crate) fn wait<T>(&self, what: &str, look: impl Fn(&Self) -> Option<T>) -> T {
        let Some(found) = poll(WITHIN, || look(self)) else {
            // The directory is removed while the panic unwinds.
            for id in 1..=self.coordinators.len() {
                let log = fs::read_to_string(self.launcher.log(&format!("coordinator-{id}")));
                eprintln!("the log of coordinator {id}:\n{}", log.unwrap_or_default());
            }
            panic!("timed out: {what}; status says {}", self.quorate(&["status"]).out)
        };
        found
    }

    /// Closes as ana, in JSON.
    pub(crate) fn close(&self, incident: &str, more: &[&str]) -> RunOutput {
        let close = ["incident", "close", incident, "--reason", "it works again", "-o", "json"];
        self.quorate(&[&close[..], more].concat())
    }

    /// Waits until the leaf is in a certified head.
    pub(crate) fn certified(&self, leaf: &str) {
        let leaf: u64 = leaf.parse().expect("an index");
        self.wait("a certified leaf", |site| {
            let log = site.json(&["log", "entries", "--from", &leaf.to_string()]);
            (log["leaves"][0]["certified"] == true).then_some(())
        });
    }

    /// Verifies as somebody who has the charter, and asks nobody.
    pub(crate) fn verify(&self, file: &Path, more: &[&str]) -> RunOutput {
        let charter = self.prod().join("charter.leaf");
        let verify = ["log", "verify", text(file), "--charter", text(&charter), "-o", "json"];
        quorate(&[&verify[..], more].concat())
    }

    #[track_caller]
    pub(crate) fn verified(&self, file: &Path, more: &[&str]) -> Value {
        serde_json::from_str(&self.verify(file, more).good()).expect("JSON")
    }

    pub(crate) fn export(&self) -> PathBuf {
        self.write("log.txt", self.quorate(&["log", "export"]).good())
    }

    /// Whether anybody has closed anything.
    pub(crate) fn closes(&self) -> usize {
        let acts = self.json(&["log", "entries", "--kind", "act"]);
        acts["leaves"].as_array().map_or(0, Vec::len)
    }
}
