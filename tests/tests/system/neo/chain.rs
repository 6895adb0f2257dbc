//! A guarded chain in a temporary folder, and the operator's view of it.

use std::path::Path;
use std::time::Duration;

use quorate_harness::neo::{Guarded, Options};
use quorate_harness::poll;
use quorate_tests::{binary, manual};
use serde_json::Value;
use tempfile::TempDir;

/// Long enough for a stall of 15-second blocks.
pub(super) const TIMEOUT: Duration = Duration::from_secs(400);
/// The pause between two calls of the command line.
const PAUSE: Duration = Duration::from_secs(1);
/// The index of n4, which misbehaves.
pub(super) const OFFENDER: usize = 3;

pub(super) struct Chain {
    pub(super) guarded: Guarded,
    dir: TempDir,
}

impl Chain {
    pub(super) fn start(options: Options) -> Self {
        Self::start_by(&binary::quorate(), options)
    }

    /// Like [`Self::start`], with a wrapper of the program.
    pub(super) fn start_by(quorate: &Path, options: Options) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        Self { guarded: Guarded::start(quorate, dir.path(), options), dir }
    }

    /// Runs the command line, which must succeed, and returns its standard output.
    pub(super) fn run(&self, arguments: &[&str]) -> String {
        let output = self.guarded.deployment.quorate(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", manual::transcript(&output));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs a command that opens a proposal, and returns the proposal's id.
    pub(super) fn propose(&self, arguments: &[&str]) -> String {
        let printed = self.run(arguments);
        let line = printed.lines().find_map(|line| line.strip_prefix("proposal "));
        let id = line.and_then(|line| line.split_whitespace().next());
        id.unwrap_or_else(|| panic!("no proposal in {printed}")).to_owned()
    }

    /// Submits two Commits of the offender, and returns the proposal's id.
    pub(super) fn submit_evidence(&self) -> String {
        self.propose(&["ban", "n4", "--evidence", self.write_evidence(), "--again", "--no-wait"])
    }

    /// Writes two Commits of the offender, and returns the file's name.
    pub(super) fn write_evidence(&self) -> &'static str {
        let network = &self.guarded.network;
        let height = network.height();
        let commits =
            [network.sign_commit(OFFENDER, height), network.sign_commit(OFFENDER, height)];
        std::fs::write(self.dir.path().join("commits.txt"), commits.concat()).expect("a file");
        "commits.txt"
    }

    /// Repeats `look` once a second until it finds something.
    #[track_caller]
    pub(super) fn until<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
        let found = poll(TIMEOUT, || {
            std::thread::sleep(PAUSE);
            look()
        });
        let Some(found) = found else { panic!("timed out: {what}; {:?}", self.decisions()) };
        found
    }

    /// Waits until a command prints `text`, wherever it breaks its lines. Returns all that it printed.
    #[track_caller]
    pub(super) fn until_printed(&self, arguments: &[&str], text: &str) -> String {
        self.until(text, || {
            let output = manual::transcript(&self.guarded.deployment.quorate(arguments));
            let words: Vec<&str> = output.split_whitespace().collect();
            Some(words.join(" ")).filter(|printed| printed.contains(text))
        })
    }

    /// Returns every decision as `kind target STATE`, oldest first.
    pub(super) fn decisions(&self) -> Vec<String> {
        let list = self.guarded.deployment.json(&["decision", "list"]);
        let mut all = list["decisions"].as_array().cloned().unwrap_or_default();
        all.sort_by_key(|one| one["number"].to_string().trim_matches('"').parse::<u64>().ok());
        let line = |one: &Value| {
            let words = ["kind", "target", "state"].map(|key| one[key].as_str().unwrap_or("?"));
            words.join(" ").replace("DECISION_STATE_", "")
        };
        all.iter().map(line).collect()
    }

    /// Waits until a decision is in `state`, and returns all decisions.
    #[track_caller]
    pub(super) fn until_decision(&self, state: &str) -> Vec<String> {
        let is_in_state = |line: &String| line.split(' ').next_back() == Some(state);
        self.until(state, || Some(self.decisions()).filter(|all| all.iter().any(is_in_state)))
    }

    /// Returns whether `status` has an alarm of `kind` about `subject`.
    pub(super) fn has_alarm(&self, kind: &str, subject: &str) -> bool {
        let status = self.guarded.deployment.json(&["status"]);
        let mut alarms = status["readings"][0]["agentAlarms"].as_array().into_iter().flatten();
        alarms.any(|alarm| alarm["kind"] == kind && alarm["subject"] == subject)
    }

    /// Returns those of the first `hosts` whose firewalls block the offender.
    pub(super) fn enforcing(&self, hosts: usize) -> Vec<usize> {
        (0..hosts).filter(|at| self.guarded.network.blocks(*at, OFFENDER)).collect()
    }

    /// Waits until each validator's agent has connected to its node, and has heard a whole round.
    pub(super) fn until_all_listen(&self) {
        let listens = |at| self.guarded.agent_log(at).contains("listening to the node's consensus");
        let validators = self.guarded.network.validators();
        self.until("the agents listen", || (0..validators).all(listens).then_some(()));
        self.guarded.network.wait_for_blocks(2);
    }
}

impl Drop for Chain {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for at in 0..self.guarded.network.validators() {
                eprintln!("{}", self.guarded.agent_log(at));
            }
        }
    }
}
