//! A frozen deployment that runs under today's program, and its operators' commands.
//!
//! Its guarded system is a fake: an action creates a file in its agent's folder, and its undo removes it.

use std::fs;
use std::time::Duration;

use quorate_attest::charter::Version;
use quorate_tests::process::Process;
use quorate_tests::working_copy::{WorkingCopy, fixture};
use quorate_tests::{binary, manual, settings, wait};
use serde_json::{Value, json};

const WITHIN: Duration = Duration::from_secs(120);
/// Answers the prompt of an irreversible action in the first release's cluster, where no member runs.
const IRREVERSIBLE: &str = "--confirm=kv --expect-answering 0";

pub(super) struct Site {
    // Dropped first, so that no daemon writes into a folder that is being removed.
    pub(super) running: Vec<Process>,
    pub(super) copy: WorkingCopy,
    pub(super) coordinators: [u64; 3],
    is_first_release: bool,
}

impl Site {
    /// Copies the fixture `name`, and starts nothing.
    pub(super) fn of(name: &str) -> Self {
        let is_first_release = name == "released";
        // `fixtures/freeze` leaves the survivor of a recovery, and the two that joined it.
        let coordinators = if is_first_release { [1, 2, 3] } else { [1, 4, 5] };
        let copy = WorkingCopy::with_tls(&fixture("..").join(name), coordinators);
        Self { running: Vec::new(), copy, coordinators, is_first_release }
    }

    pub(super) fn start(&mut self, coordinators: &[u64], agents: &[&str]) {
        for id in coordinators {
            self.running.push(self.copy.start(binary::quorate(), "coordinator", &id.to_string()));
        }
        for member in agents {
            self.running.push(self.copy.start(binary::quorate(), "agent", member));
        }
    }

    /// Splits a command. A word that begins with `@` names a file of the copy, and `CONFIRM` the network.
    fn words(&self, line: &str) -> Vec<String> {
        let line =
            line.replace("CONFIRM", &format!("--confirm={}", self.copy.charter.origin.network));
        let word = |it: &str| it.strip_prefix('@').map_or(it.to_owned(), |it| self.copy.file(it));
        line.split_whitespace().map(word).collect()
    }

    /// Returns whether a command succeeds, its JSON if it prints any, and all that it prints.
    pub(super) fn run(&self, operator: &str, line: &str) -> (bool, Value, String) {
        let words = self.words(line);
        let output = self.copy.run(operator, &Vec::from_iter(words.iter().map(String::as_str)));
        let json = serde_json::from_slice(&output.stdout).unwrap_or_default();
        (output.status.success(), json, manual::transcript(&output))
    }

    /// Runs a command that must succeed, and returns its JSON.
    pub(super) fn json(&self, operator: &str, line: &str) -> Value {
        let (is_ok, json, said) = self.run(operator, &format!("{line} -o json"));
        assert!(is_ok, "{line}: {said}");
        json
    }

    pub(super) fn status(&self) -> Value {
        self.run("ana", "status -o json").1
    }

    pub(super) async fn until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        if wait::until_or(WITHIN, async || holds().then_some(())).await.is_none() {
            let logs: Vec<String> = self.running.iter().map(Process::log_tail).collect();
            panic!("timed out: {what}\n{}\n{}", self.run("ana", "status").2, logs.join("\n\n"));
        }
    }

    /// Repeats a command until it prints `words`, with the success `is_ok`.
    pub(super) async fn until_says(&self, line: &str, is_ok: bool, words: &str) -> String {
        let mut last = String::new();
        let found = wait::until_or(WITHIN, async || {
            let (has_succeeded, _, said) = self.run("ana", line);
            last = said.split_whitespace().collect::<Vec<_>>().join(" ");
            (has_succeeded == is_ok && last.contains(words)).then_some(())
        });
        assert!(found.await.is_some(), "{line} does not say {words}: {last}");
        last
    }

    pub(super) async fn until_effective(&self, decision: &str) {
        let show = format!("decision show {decision} -o json");
        self.until_says(&show, true, "DECISION_STATE_EFFECTIVE").await;
    }

    pub(super) async fn until_gate_opens(&self, member: &str) {
        self.until_says(&format!("gate --config @agent-{member}/agent.toml -- true"), true, "")
            .await;
    }

    /// Asserts that a proposal is refused, and that the refusal, `status` and `doctor` name the command.
    pub(super) async fn assert_decides_nothing(&self) {
        let create = "proposal create restart member:n1 --reason test --confirm";
        self.until_says(create, false, "quorate upgrade").await;
        self.until_says("status", true, "nothing is decided until the upgrade").await;
        let due = &self.status()["upgrade"];
        assert!(due["pending"] == true && due["command"].to_string().contains("upgrade"), "{due}");
        self.until_says("doctor", false, "each operator runs `quorate upgrade`").await;
    }

    /// Has two operators run `quorate upgrade` with `options`, each of them twice.
    pub(super) async fn upgrade(&self, options: &str) {
        let line = format!("upgrade CONFIRM {options}");
        let shown = self.until_says(&format!("{line} --dry-run"), true, "nothing is signed").await;
        manual::assert_has(&shown, &["version 5: a class's share applies to agents only"]);
        for _ in 0..2 {
            let first = self.json("ana", &line);
            assert_eq!((&first["state"], &first["signedBy"]), (&json!("shared"), &json!(["ana"])));
            assert_eq!(first["next"], format!("quorate upgrade {options}").trim());
        }
        let second = self.json("ben", &line);
        let expected = (&json!("upgraded"), &json!(["ana", "ben"]));
        assert_eq!((&second["state"], &second["signedBy"]), expected);
        assert_eq!(self.json("ben", &line)["state"], "up-to-date");
        self.assert_is_newest().await;
    }

    pub(super) async fn assert_is_newest(&self) {
        self.until_says("upgrade", true, "Nothing to do").await;
        let status = self.status();
        assert_eq!(status["machineVersion"], Version::LATEST.number());
        assert!(status.get("upgrade").is_none(), "{status}");
    }

    /// Opens a proposal, has every operator approve it, and returns the number of its decision.
    pub(super) async fn decide(&self, create: &str, confirm: &str) -> String {
        let opened = self.json("ana", &format!("{create} --reason test {confirm} --timeout 1m"));
        let id = opened["proposal"]["id"].as_str().expect("the proposal's id");
        for operator in ["ana", "ben", "chen"] {
            // It may be decided already.
            drop(self.run(operator, &format!("vote approve {id} {confirm} --timeout 1m")));
        }
        self.until_says(&format!("proposal show {id} -o json"), true, "PROPOSAL_STATE_DECIDED")
            .await;
        let token = self.status()["clusters"][0]["token"].as_str().expect("a token").to_owned();
        token.rsplit('.').next().expect("its number").to_owned()
    }

    /// Asserts that a new decision is made, executed once, and verifies against the first charter.
    pub(super) async fn assert_decides(&mut self) {
        let number = if self.is_first_release {
            self.readmit_n2().await
        } else {
            self.decide("proposal create redistribute member:n3", "--confirm").await
        };
        self.until_effective(&number).await;
        if !self.is_first_release {
            let effect = fs::read_to_string(self.copy.path("agent-n3/moved"));
            assert_eq!(effect.expect("the effect"), "executed\n");
        }
        let export = self.copy.path("now.export");
        self.until("a replay equal to every coordinator's ledger", || {
            fs::write(&export, self.copy.run("ana", &["log", "export"]).stdout).expect("a file");
            self.run("ana", "log verify @now.export --replay").0
        })
        .await;
        let proof = self.copy.stdout("ana", &["decision", "certificate", &number]);
        fs::write(self.copy.path("new.tlog-proof"), proof).expect("a file");
        self.json("ana", "log verify @new.tlog-proof --charter @charter.leaf --log @now.export");
    }

    /// Starts the agent of the tombstoned n2 on an empty directory, and re-admits it.
    async fn readmit_n2(&mut self) -> String {
        let directory = self.copy.file("new-volume");
        fs::create_dir(&directory).expect("a directory");
        settings::edit(&self.copy.path("agent-n2/agent.toml"), |table| {
            let gate = settings::sub(table, "gate");
            gate.insert("directory".to_owned(), directory.clone().into());
            gate.insert("host".to_owned(), "host2".into());
        });
        self.start(&[], &["n2"]);
        let create = format!(
            "proposal create readmit member:n2 --param member=n2 --param host=host2 \
             --param directory={directory}"
        );
        self.until_says(&format!("{create} --reason test {IRREVERSIBLE} --dry-run"), true, "")
            .await;
        self.decide(&create, IRREVERSIBLE).await
    }
}
