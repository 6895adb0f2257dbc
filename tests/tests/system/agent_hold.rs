//! An operator holds a member. Its agent keeps it stopped and signs that, through every crash, until it is released
//! (*dead-stays-dead*). Coordinators, agents, members and gates are real.

use std::process::Output;
use std::time::Duration;

use quorate_tests::deployment::{Deployment, Options, SafetyWaits};
use quorate_tests::seed::Seed;
use quorate_tests::{binary, wait};
use serde_json::Value;

use crate::slot::propose;

const WITHIN: Duration = Duration::from_secs(60);

struct HoldRig {
    deployment: Deployment,
}

impl HoldRig {
    async fn start() -> Self {
        // A release waits for a newer head: seconds here, up to the charter's max-age elsewhere.
        let holds = SafetyWaits::Short { grace_ms: 2_000 };
        let mut deployment = Options { holds, ..Options::of(3) }.build();
        // A fake, so that a declaration with the survivor n1 can be proposed.
        let file = deployment.agents["n1"].folder.join("agent.toml");
        let table = "\n[adapter.exec]\ncommand = ['/bin/false']\nkinds = ['declare-dead']\n";
        let text = std::fs::read_to_string(&file).expect("agent.toml");
        std::fs::write(&file, text + table).expect("agent.toml");
        deployment.start().await;
        for name in ["n1", "n2", "n3"] {
            deployment.member_answers(name, WITHIN).await;
        }
        let held = Self { deployment };
        held.gate_says(Some(0), None).await;
        held
    }

    fn config(&self) -> String {
        self.deployment.agents["n3"].folder.join("agent.toml").display().to_string()
    }

    fn run(&self, words: &[&str]) -> Output {
        let config = self.config();
        let mut all = words.to_vec();
        all.extend(["--config", &config, "-o", "json"]);
        binary::run(&all, None)
    }

    /// The answer to a verb, until it is given: the agent may be away.
    async fn asked(&self, words: &[&str]) -> Value {
        let mut last = String::new();
        let answered = wait::until_or(WITHIN, async || {
            let output = self.run(words);
            last = String::from_utf8_lossy(&output.stderr).into_owned();
            output.status.success().then(|| json(&output.stdout))
        });
        answered.await.unwrap_or_else(|| panic!("{words:?}: {last}\n{}", self.deployment.logs()))
    }

    async fn hold(&self) -> Value {
        let answer =
            self.asked(&["agent", "hold", "--reason", "the rack burns", "--wait=30s"]).await;
        assert_eq!(answer["progress"], "signed", "{answer}");
        answer
    }

    async fn gate_says(&self, code: Option<i32>, why: Option<&str>) {
        let mut last = String::new();
        let said = wait::until_or(WITHIN, async || {
            let output = self.run(&["gate"]);
            last = String::from_utf8_lossy(&output.stderr).into_owned();
            let is_so =
                why.is_none_or(|why| json(&output.stderr)["error"]["metadata"]["why"] == why);
            (output.status.code() == code && is_so).then_some(())
        });
        assert!(said.await.is_some(), "the gate: {last}\n{}", self.deployment.logs());
    }

    /// It goes by what its agent left; what it left is too old after a few seconds.
    async fn closed_without_its_agent(&self) {
        let why = json(&self.run(&["gate"]).stderr)["error"]["metadata"]["why"].clone();
        assert!(why == "held" || why == "stale", "{why}");
        let file = self.deployment.agents["n3"].folder.join("data/gate.held");
        let text = std::fs::read_to_string(file).expect("the gate's file");
        assert!(text.contains("reason the rack burns"), "{text}");
    }

    /// Lets two operators decide `kind` for the whole cluster, and asserts that it is effective.
    fn decide(&self, kind: &str) {
        let target = format!("cluster:{}", self.deployment.cluster);
        let id = propose(&self.deployment, &[kind, &target]);
        drop(self.deployment.stdout("o1", &["vote", "approve", &id]));
        drop(self.deployment.stdout("o2", &["vote", "approve", &id, "--wait"]));
    }

    fn runs(&self) -> bool {
        let pid = self.deployment.members["n3"].pid();
        let state = pid.and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/stat")).ok());
        state.is_some_and(|stat| !stat.rsplit(')').next().unwrap_or("").starts_with(" Z"))
    }

    fn agent(&mut self) -> &mut quorate_tests::process::Process {
        &mut self.deployment.agents.get_mut("n3").expect("n3").process
    }
}

fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or(Value::Null)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_halt_outlasts_its_agent_and_a_release_and_a_resume_leaves_an_operators_hold() {
    let mut held = HoldRig::start().await;
    held.decide("halt");
    assert!(!held.runs());
    held.gate_says(Some(7), Some("halted")).await;
    held.hold().await;
    assert_eq!(held.asked(&["agent", "release", "--wait=60s"]).await["progress"], "free");
    held.gate_says(Some(7), Some("halted")).await;

    // After a boot, a manager without a gate may start the member before its agent.
    held.agent().kill();
    let member = held.deployment.members.get_mut("n3").expect("n3");
    member.process.start();
    let pid = member.process.pid().expect("it runs");
    std::fs::write(&member.pid_file, format!("{pid}\n")).expect("pid file");
    held.agent().start();
    wait::until("it is stopped again", WITHIN, async || (!held.runs()).then_some(())).await;

    held.hold().await;
    held.decide("resume");
    for name in ["n1", "n2"] {
        held.deployment.member_answers(name, WITHIN).await;
    }
    assert!(!held.runs());
    held.gate_says(Some(7), Some("held")).await;
    held.asked(&["agent", "release", "--wait=60s"]).await;
    held.gate_says(Some(0), None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_member_stays_stopped_until_it_is_released() {
    let mut held = HoldRig::start().await;
    assert!(held.runs());
    let first = held.hold().await;
    assert!(!held.runs(), "its process is gone before its agent says so");
    held.gate_says(Some(7), Some("held")).await;
    let again = held.hold().await;
    assert_eq!(again["digest"], first["digest"], "asked again, it is the same hold");

    // Without its agent the gate knows it too; and started by hand it is stopped again.
    held.agent().kill();
    held.closed_without_its_agent().await;
    held.deployment.members.get_mut("n3").expect("n3").process.start();
    let pid = held.deployment.members["n3"].process.pid().expect("it runs");
    std::fs::write(&held.deployment.members["n3"].pid_file, format!("{pid}\n")).expect("pid file");
    assert!(held.runs());
    held.agent().start();
    let what = "it is stopped again";
    wait::until(what, WITHIN, async || (!held.runs()).then_some(())).await;
    assert_eq!(held.hold().await["digest"], first["digest"], "the same hold, through a kill -9");

    // The coordinators have this member's stop, and no other.
    let declare = |n2: &str, n3: &str| {
        let (n2, n3) = (format!("n2={n2}"), format!("n3={n3}"));
        let words = ["proposal", "create", "declare-dead", "--survivor", "n1", "--fenced", &n2];
        let rest = ["--fenced", &n3, "--reason", "a test", "--dry-run", "-o", "json"];
        let all: Vec<&str> = words.iter().chain(&rest).copied().collect();
        held.deployment.quorate("o1", &all)
    };
    let what = "the stop is looked up";
    let shown = wait::until(what, WITHIN, async || {
        let output = declare("attest:powered-off", "stop");
        (!output.stdout.is_empty()).then_some(output)
    })
    .await;
    let text = String::from_utf8_lossy(&shown.stdout).into_owned();
    assert!(!text.contains("stop-proven"), "{text}");
    let refused = json(&declare("stop", "attest:powered-off").stderr);
    assert_eq!(refused["error"]["metadata"]["member"], "n2", "{refused}");
    let made_up = "stop:sha256:39c0745b5bfd24c1262e903f21c260439f5fe33982e092f992d888def6c1a44b";
    let refused = declare(made_up, "stop");
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(said.contains("stop-proven") && said.contains("agent hold"), "{said}");

    let released = held.asked(&["agent", "release", "--wait=60s"]).await;
    assert_eq!(released["progress"], "free", "{released}");
    held.gate_says(Some(0), None).await;
    let refused = json(&declare("attest:powered-off", "stop").stderr);
    assert_eq!(refused["error"]["metadata"]["member"], "n3", "the stop stands no more: {refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_that_times_out_names_a_step_that_keeps_the_request() {
    let mut held = HoldRig::start().await;
    held.hold().await;
    // Neither request can finish without a coordinator.
    held.deployment.kill_coordinators(&[1, 2, 3]);
    let release = ["agent", "release", "--wait=1s"];
    let hold = ["agent", "hold", "--reason", "the rack still burns", "--wait=1s"];
    for command in [&release[..], &hold[..]] {
        let (first, repeated) = (held.run(command), held.run(command));
        for output in [&first, &repeated] {
            let said = String::from_utf8_lossy(&output.stderr);
            let advice = format!("the {} continues; repeat this command", command[1]);
            assert!(output.status.code() == Some(9) && said.contains(&advice), "{said}");
            let is_releasing = json(&output.stdout)["progress"] == "releasing";
            assert_eq!(is_releasing, command == release, "{output:?}");
        }
        assert_eq!(json(&first.stdout)["digest"], json(&repeated.stdout)["digest"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_that_was_answered_survives_kill_9_at_any_step() {
    let mut held = HoldRig::start().await;
    let mut seed = Seed::of_this_run("agent_hold");
    for _ in 0..4 {
        // Killed somewhere between the question, the journal, the stop and the signed fact.
        let answered = held.asked(&["agent", "hold", "--reason", "the rack burns"]).await;
        let after = Duration::from_millis(seed.below(1_500));
        tokio::time::sleep(after).await;
        held.agent().kill();
        held.closed_without_its_agent().await;
        held.agent().start();
        assert_eq!(held.hold().await["digest"], answered["digest"], "killed after {after:?}");
        assert!(!held.runs());
        // And somewhere between its end being asked and the gate's opening.
        drop(held.asked(&["agent", "release"]).await);
        let after = Duration::from_millis(seed.below(6_000));
        tokio::time::sleep(after).await;
        held.agent().kill();
        held.agent().start();
        let released = held.asked(&["agent", "release", "--wait=60s"]).await;
        assert_eq!(released["progress"], "free", "killed after {after:?}");
        held.gate_says(Some(0), None).await;
    }
}
