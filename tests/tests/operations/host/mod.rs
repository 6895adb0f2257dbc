//! Modes and host care, with the shipped playbooks and examples.

mod disk;
mod limits;
mod modes;
mod network;
mod peers;
mod postgres;
mod steps;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use quorate_harness::deployment::Deployment;
use quorate_harness::process::Daemon;
use quorate_harness::redis::{Guarded, MEMBERS};
use quorate_harness::wait_until;
use quorate_tests::{binary, manual};
use tempfile::TempDir;

const WITHIN: Duration = Duration::from_secs(180);
/// The pause between two runs of the command line while waiting.
const PAUSE: Duration = Duration::from_secs(1);

fn deploy() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("deploy")
}

/// Returns the path of the shipped playbook `id`, or `id` itself if it is a path.
fn playbook(id: &str) -> String {
    if id.starts_with('/') {
        return id.to_owned();
    }
    let files = std::fs::read_dir(deploy().join("playbooks")).expect("the playbooks");
    let mut paths = files.map(|entry| entry.expect("an entry").path().display().to_string());
    paths.find(|path| path.contains(&format!("/playbooks/{id}-"))).expect(id)
}

fn example(name: &str) -> String {
    std::fs::read_to_string(deploy().join(format!("examples/{name}.toml"))).expect(name)
}

fn append(path: &Path, text: &str) {
    let mut file = std::fs::OpenOptions::new().append(true).open(path).expect("a file");
    write!(file, "\n{text}").expect("it is written");
}

/// Runs a program that must succeed, and returns its output.
#[track_caller]
fn run(words: &[&str]) -> String {
    let output = Command::new(words[0]).args(&words[1..]).output().expect(words[0]);
    assert!(output.status.success(), "{words:?}: {}", manual::transcript(&output));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Returns Redis's answer to a command, which may be an error.
fn redis(port: u16, command: &[&str]) -> String {
    let output = Command::new("redis-cli").args(["-p", &port.to_string()]).args(command).output();
    manual::transcript(&output.expect("redis-cli is installed")).trim().to_owned()
}

/// The command line of a deployment's operators.
#[derive(Clone, Copy)]
struct Operators<'a>(&'a Deployment);

impl Operators<'_> {
    /// Runs `proposal create` with ana's vote. In `words`, a playbook's id stands for its file.
    fn create(self, words: &str, more: &[&str]) -> Output {
        let mut words: Vec<String> = words.split(' ').map(str::to_owned).collect();
        if let Some(at) = words.iter().position(|word| word == "--playbook") {
            words[at + 1] = playbook(&words[at + 1]);
        }
        let mut all = vec!["proposal", "create", "--reason", "test", "--confirm", "--approve"];
        all.extend(words.iter().map(String::as_str));
        all.extend(more);
        self.0.quorate(&all)
    }

    /// Decides with one operator, whom observers join. Returns whether it was effective.
    fn one(self, words: &str) -> (bool, String) {
        self.outcome(&self.create(words, &["--wait=3m"]))
    }

    /// Decides with two operators, and returns whether it was effective.
    fn two(self, words: &str) -> (bool, String) {
        self.outcome(&self.second_vote(words, &["--wait=3m"]))
    }

    fn second_vote(self, words: &str, more: &[&str]) -> Output {
        let created = self.create(words, &["-o", "json"]);
        let json: serde_json::Value = serde_json::from_slice(&created.stdout).unwrap_or_default();
        let id = json["proposal"]["id"].as_str();
        let id = id.unwrap_or_else(|| panic!("{}", manual::transcript(&created)));
        let vote = ["vote", "approve", id, "--context", "ben", "--confirm"];
        let voted = self.0.quorate(&[&vote[..], more].concat());
        if !manual::transcript(&voted).contains("has ended: decided") {
            return voted;
        }
        // The observers approve a local action whose preconditions pass, and may be faster than ben.
        let shown = self.0.json(&["proposal", "show", id]);
        let token = shown["proposal"]["token"].as_str().unwrap_or_else(|| panic!("{shown}"));
        self.0.quorate(&[&["decision", "show", token][..], more].concat())
    }

    fn outcome(self, output: &Output) -> (bool, String) {
        (output.status.success(), manual::transcript(output))
    }

    /// Ends the cooldowns after a decision.
    fn ack(self, number: &str) {
        let output = self.0.quorate(&["decision", "ack", number, "--comment", "seen"]);
        assert!(output.status.success(), "{}", manual::transcript(&output));
    }

    fn state(self, number: &str) -> String {
        let decision = self.0.json(&["decision", "show", number]);
        decision["state"].as_str().unwrap_or_default().replace("DECISION_STATE_", "")
    }

    /// Waits until a decision has ended, and returns its state.
    fn await_end(self, number: &str) -> String {
        let ended = quorate_harness::poll(2 * WITHIN, || {
            std::thread::sleep(PAUSE);
            let state = self.state(number);
            (!["", "DECIDED", "CERTIFIED", "EXECUTING"].contains(&state.as_str())).then_some(state)
        });
        ended.unwrap_or_else(|| panic!("{}", manual::transcript(&self.0.quorate(&["status"]))))
    }

    fn await_members(self) {
        wait_until("all members are reported up", WITHIN, || {
            std::thread::sleep(PAUSE);
            let status = self.0.json(&["status"]);
            let members = status["clusters"][0]["members"].as_array();
            members.is_some_and(|all| all.iter().all(|it| it["health"] == "MEMBER_STATE_UP"))
        });
    }
}

#[track_caller]
fn assert_effective((is_effective, said): (bool, String)) {
    assert!(is_effective, "{said}");
}

#[track_caller]
fn assert_fails((is_effective, said): (bool, String), cause: &str) {
    assert!(!is_effective && said.contains(cause), "{cause:?} is missing in:\n{said}");
}

/// Three real Redis servers, whose agents have what `init` wrote and shorter stability windows.
struct Site {
    guarded: Guarded,
    /// The command in front of each agent.
    prefix: Vec<String>,
    dir: TempDir,
}

impl Site {
    /// Starts it with `playbooks` pinned.
    fn bare(playbooks: &[&str]) -> Self {
        Self::start(tempfile::tempdir().expect("a directory"), playbooks)
    }

    fn start(dir: TempDir, playbooks: &[&str]) -> Self {
        let files: Vec<String> = playbooks.iter().map(|id| playbook(id)).collect();
        let options: Vec<&str> = files.iter().flat_map(|file| ["--playbook", file]).collect();
        let guarded = Guarded::start_with(&binary::quorate(), dir.path(), &[], &options);
        let prefix = ["env", "QUORATE__MEMBER_PROCESS__STABLE_MS=1000"].map(str::to_owned).into();
        Self { guarded, prefix, dir }
    }

    /// Starts it with the Redis example in every agent's configuration.
    fn new(playbooks: &[&str]) -> Self {
        Self::bare(playbooks).with_example("")
    }

    /// Starts it with a copy of the playbook `id` whose signal must hold for seconds, not minutes, and
    /// returns that copy's path too. Since the members share a host, `script` replaces the host's
    /// measurement `name`; it gets its member's port as `$1`.
    fn measuring(id: &str, name: &str, script: &str) -> (Self, String) {
        let dir = tempfile::tempdir().expect("a directory");
        let copy = dir.path().join(format!("{id}.toml")).display().to_string();
        let shipped = std::fs::read_to_string(playbook(id)).expect(id);
        assert!(shipped.contains("for = \"5m\""));
        std::fs::write(&copy, shipped.replace("for = \"5m\"", "for = \"5s\"")).expect("a copy");
        let measure = format!("[measure.{name}]\ncommand = ['sh', '-c', {script:?}, 'sh', 'PORT']");
        (Self::start(dir, &[&copy]).with_example(&measure), copy)
    }

    /// Gives every agent the Redis example and `more`, in which `PORT` is its member's.
    fn with_example(mut self, more: &str) -> Self {
        for at in 0..MEMBERS.len() {
            let more = more.replace("PORT", &self.guarded.port(at).to_string());
            self.configure(at, &format!("{}\n{more}\n", self.redis_example(at)));
        }
        self.operators().await_members();
        self
    }

    fn redis_example(&self, at: usize) -> String {
        let path = |path: PathBuf| path.display().to_string();
        example("redis")
            .replace("6379", &self.guarded.port(at).to_string())
            .replace("/etc/redis/redis.conf", &path(self.guarded.config(MEMBERS[at])))
            .replace("/var/log/redis", &path(self.dir.path().join("logs")))
    }

    /// Adds `tables` to an agent's configuration, and restarts it.
    fn configure(&mut self, at: usize, tables: &str) {
        let config = self.guarded.deployment.agent_config(MEMBERS[at]);
        append(&config, &format!("[adapter.host]\nsettle_ms = 8000\nstable_ms = 1000\n{tables}"));
        self.restart_agent(at);
    }

    fn restart_agent(&mut self, at: usize) {
        self.guarded.kill_agent(at);
        let before = self.guarded.deployment.agent_log(MEMBERS[at]).len();
        self.guarded.restart_agent(at, &self.prefix);
        let has_probed = || {
            let log = self.guarded.deployment.agent_log(MEMBERS[at]);
            log.get(before..).is_some_and(|new| new.contains("seen"))
        };
        let found = quorate_harness::poll(WITHIN, || has_probed().then_some(()));
        assert!(found.is_some(), "{}", self.guarded.deployment.agent_log(MEMBERS[at]));
    }

    fn operators(&self) -> Operators<'_> {
        Operators(&self.guarded.deployment)
    }

    fn redis(&self, at: usize, command: &[&str]) -> String {
        redis(self.guarded.port(at), command)
    }

    /// Starts a `redis-cli` that stays connected, with its output in the file `log`.
    fn client(&self, at: usize, command: &[&str], log: &str) -> Daemon {
        let mut client = Command::new("redis-cli");
        client.args(["-p", &self.guarded.port(at).to_string()]).args(command);
        Daemon::spawn(&mut client, &self.dir.path().join(log)).expect("redis-cli is installed")
    }

    fn accepts_writes(&self, at: usize) -> bool {
        self.redis(at, &["set", "key", "value"]) == "OK"
    }

    fn data_dir(&self, at: usize) -> PathBuf {
        self.guarded.deployment.agent_config(MEMBERS[at]).with_file_name("data")
    }

    /// Runs the commands of a section of the page on actions, and returns the transcript.
    fn follow(&self, title: &str) -> String {
        let (dir, deploy) = (self.dir.path().display(), deploy());
        let setup =
            format!("export QUORATE_CONFIG={dir}/quorate/config.toml; ln -s {deploy:?} deploy");
        let page = manual::page("reference/actions.md");
        let section = page.split("\n### ").find(|section| section.starts_with(title)).expect(title);
        let typed = manual::commands(section);
        manual::transcript(&manual::run(&[vec![setup], typed, vec!["true".to_owned()]].concat()))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            MEMBERS.iter().for_each(|it| eprintln!("{}", self.guarded.deployment.agent_log(it)));
        }
    }
}
