//! `quorate recover`: the log continues after the coordinators have lost their quorum.

mod crashes;
mod frozen;
mod offline;
mod running;
mod shared;

use std::path::{Path, PathBuf};
use std::process::Output;

use quorate_tests::binary::{self, Identity};
use quorate_tests::deployment::Deployment;
use quorate_tests::process::code_of;
use quorate_tests::working_copy::WorkingCopy;
use serde_json::Value;

/// The exit code of a failed precondition.
const REFUSED: i32 = 7;
/// The exit code of a failed verification.
const UNVERIFIED: i32 = 3;

/// The command line of a deployment's operators. A word that begins with `@` names a file in it.
struct Console {
    root: PathBuf,
    operators: Vec<String>,
    confirm: String,
}

impl Console {
    fn of(deployment: &Deployment) -> Self {
        let (root, operators) = (deployment.root.clone(), deployment.operators.clone());
        Self { root, operators, confirm: format!("--confirm={}", deployment.network) }
    }

    fn of_released(copy: &WorkingCopy) -> Self {
        let operators = ["ana", "ben", "chen"].map(str::to_owned).to_vec();
        let confirm = format!("--confirm={}", copy.charter.origin.network);
        Self { root: copy.path(""), operators, confirm }
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.root.join(name)
    }

    fn words(&self, line: &str) -> Vec<String> {
        let file = |name| self.path(name).display().to_string();
        line.split(' ').map(|word| word.strip_prefix('@').map_or(word.to_owned(), file)).collect()
    }

    fn run_as(&self, operator: usize, line: &str) -> Output {
        let (words, config) = (self.words(line), self.path("config.toml"));
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        binary::run(&words, Some(&Identity { config: &config, context: &self.operators[operator] }))
    }

    fn text_as(&self, operator: usize, line: &str) -> String {
        let output = self.run_as(operator, line);
        let [stdout, stderr] =
            [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        assert!(output.status.success(), "{line}: {}\n{stdout}{stderr}", output.status);
        stdout.into_owned()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text_as(0, &format!("{line} -o json"))).expect("JSON")
    }

    fn save(&self, line: &str, name: &str) {
        std::fs::write(self.path(name), self.text_as(0, line)).expect("a file");
    }

    /// Runs a command that must fail with this exit code, and these words in its error.
    fn fails(&self, operator: usize, line: &str, code: i32, words: &str) {
        let output = self.run_as(operator, line);
        let stderr = String::from_utf8_lossy(&output.stderr);
        let stderr = stderr.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(code_of(output.status) == code && stderr.contains(words), "{line}: {output:?}");
    }

    /// Collects coordinator `id` into the file `cID`.
    fn collect(&self, id: u64) -> Value {
        self.json(&format!("recover collect {} --out @c{id}", config(id)))
    }

    fn sign_line(&self, plan: &str) -> String {
        format!("sign @{plan} {}", self.confirm)
    }

    /// Writes the file `plan`, signed by the first two operators, and returns its summary.
    fn signed_plan(&self, collections: &str, plan: &str) -> Value {
        let planned = self.json(&format!("recover plan {collections} --out @{plan}"));
        for operator in 0..2 {
            self.text_as(operator, &self.sign_line(plan));
        }
        planned
    }

    /// Verifies and replays the whole log against the first charter.
    fn audit(&self) {
        quorate_tests::wait::wait_until("an equal replay", quorate_tests::scenario::WITHIN, || {
            self.save("log export", "now.export");
            self.run_as(0, "log verify @now.export --replay --charter @charter.leaf")
                .status
                .success()
        });
        assert_eq!(self.json("log verify @now.export --charter @charter.leaf")["trust"], "pinned");
    }
}

/// Returns the option that names the configuration of coordinator `id`.
fn config(id: u64) -> String {
    format!("--config @coordinator-{id}/coordinator.toml")
}
