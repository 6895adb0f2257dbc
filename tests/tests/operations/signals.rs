//! Measured triggers, closing checks and live measurements, on real etcd, neo-go and Prometheus.
//!
//! The scripts are in the folder `signals`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::{Digest, Nonce};
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::{Act, ActKind};
use quorate_harness::neo::{self, Guarded};
use quorate_harness::wait_until;
use quorate_proto::pb::v1::{DecisionState, SubmitActRequest};
use quorate_tests::deployment::Options;
use quorate_tests::{binary, client, manual, ports};
use rustix::process::{Pid, Signal, kill_process};

const TIMEOUT: Duration = Duration::from_secs(240);
const EFFECTIVE: &str = "DECISION_STATE_EFFECTIVE";

fn deploy() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("deploy")
}

/// The prelude's options for the scripts in the folder `signals`.
pub(crate) const OPTIONS: &str = "WAIT_SECONDS=180 ETCDCTL_LIMIT=5s";

pub(crate) fn run(name: &str) {
    manual::run_script(&[&format!("operations/signals/{name}")], OPTIONS, "10m");
}

#[test]
#[ignore = "needs etcd, prometheus, prlimit and jq; about 90 s"]
fn the_how_to_restarts_a_member_that_leaks_descriptors_and_closes_by_its_metrics() {
    let (first, members) = (ports::block(10), ports::block(10));
    let with_free_ports = |command: String| {
        let command = command.replace("init ./prod", &format!("init ./prod --port {first}"));
        (1..=4).fold(command, |command, n| {
            let (from, to) = (format!("79{n}0"), members + 2 * n);
            let command = command.replace(&format!(":{from}"), &format!(":{to}"));
            command.replace(&format!("/{from}"), &format!("/{to}"))
        })
    };
    let page = manual::commands(&manual::page("how-to/write-a-playbook.md"));
    let link = format!("ln -s '{}' deploy", deploy().display());
    let commands = std::iter::once(link).chain(page.into_iter().map(with_free_ports));
    let output = manual::run(&Vec::from_iter(commands));
    let printed = String::from_utf8_lossy(&output.stdout);
    let expected = ["signal descriptors for 5s", "\"process-memory-mib\":", " is closed, leaf "];
    manual::assert_has(&printed, &expected);
}

#[test]
#[ignore = "needs etcd, prometheus and jq; about 100 s"]
fn all_nine_closing_checks_pass_by_measurement_and_a_firing_alert_blocks_the_close() {
    run("checklist");
}

#[test]
#[ignore = "needs etcd and jq; about 80 s"]
fn an_adapters_measurement_triggers_and_neither_an_absent_nor_an_unreachable_one_does() {
    run("measure");
}

#[test]
#[ignore = "needs promtool"]
fn the_alert_rules_of_the_guarded_system_pass_their_tests() {
    let tests = deploy().join("monitoring/guarded-system.test.yml");
    let output = std::process::Command::new("promtool").args(["test", "rules"]).arg(tests).output();
    let output = output.expect("promtool runs");
    assert!(output.status.success(), "{}", manual::transcript(&output));
}

#[test]
#[ignore = "needs neo-go; about 90 s"]
fn a_restarted_validator_closes_by_its_process_height_and_peers() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut guarded = Guarded::start(&binary::quorate(), dir.path(), neo::Options::default());
    let names = [0, 1, 2, 3].map(|at| guarded.network.validator(at).name.as_str());
    guarded.deployment.await_seen_up(&names, names[3]);
    guarded.network.kill(3);
    let close = ["incident", "close", "s35-n4-1", "--reason", "restarted"];
    let open = || {
        std::thread::sleep(Duration::from_secs(1));
        let shown = guarded.deployment.json(&["incident", "show", "s35-n4-1"]);
        println!("{}", shown["checks"]);
        let checks = shown["checks"].as_array()?.iter().filter(|it| it["standing"] != "passed");
        Some(Vec::from_iter(checks.map(|it| it["check"].to_string())))
    };
    // An incident has no checks before its first decision.
    wait_until("the incident has checks", TIMEOUT, || open().is_some_and(|open| !open.is_empty()));
    assert!(open().is_some_and(|open| open.contains(&"\"process-stable\"".to_owned())));
    wait_until("the node is restarted", TIMEOUT, || {
        open().is_some()
            && guarded.deployment.json(&["decision", "show", "1"])["state"] == EFFECTIVE
    });

    // Without two of the four validators, the restarted one answers but its height stands still.
    let pause = ["automation", "pause", "--for", "1h", "--reason", "the chain is to stall"];
    assert!(guarded.deployment.quorate(&pause).status.success());
    let signal = |signal| {
        for at in [0, 1] {
            let pid = i32::try_from(guarded.network.pid(at)).ok().and_then(Pid::from_raw);
            kill_process(pid.expect("a process id"), signal).expect("a validator");
        }
    };
    signal(Signal::STOP);
    wait_until("only the chain's checks are open", TIMEOUT, || {
        open().is_some_and(|open| {
            let has = |check: &str| open.contains(&format!("{check:?}"));
            has("height-grows") && !has("process-stable") && !has("rpc-answers")
        })
    });
    let refused = manual::transcript(&guarded.deployment.quorate(&close));
    assert!(refused.contains("CHECKLIST_OPEN") && refused.contains("height-grows"), "{refused}");
    signal(Signal::CONT);

    wait_until("every check passes", TIMEOUT, || open().is_some_and(|open| open.is_empty()));
    wait_until("it closes without a sign-off", TIMEOUT, || {
        std::thread::sleep(Duration::from_secs(1));
        guarded.deployment.quorate(&close).status.success()
    });
    let evidence = std::fs::read_to_string(dir.path().join("evidence/chain/s35-n4-1.json"));
    assert!(evidence.expect("the evidence file").contains(", peers 3, "), "its samples");
}

/// The member is a fake, which has neither a height nor peers.
#[tokio::test(flavor = "multi_thread")]
async fn the_coordinators_refuse_a_close_that_skips_the_checklist() {
    let playbooks = vec![deploy().join("playbooks/s35-node-crash.toml")];
    let mut deployment = Options { playbooks, ..Options::of(3) }.started().await;
    for name in ["n1", "n2", "n3"] {
        deployment.member_answers(name, TIMEOUT).await;
    }
    deployment.crash_member("n3", TIMEOUT).await;
    let operator = deployment.operator("o1");
    operator.ends(&deployment.cluster, 1, DecisionState::Effective, TIMEOUT).await;
    let listed = deployment.stdout("o1", &["incident", "list", "-o", "json"]);
    let listed: serde_json::Value = serde_json::from_slice(&listed).expect("JSON");
    let incident = listed["incidents"][0]["id"].as_str().expect("an incident");
    let charter = &deployment.charter.statement;
    let close = |reason: &str| {
        let note = operator.signer().signed(Act {
            origin: charter.origin.clone(),
            epoch: charter.epoch,
            cluster: deployment.cluster.clone(),
            act: ActKind::Close,
            subject: incident.parse().expect("a word"),
            evidence: vec![Digest::of(b"an evidence file")],
            reason: reason.parse().expect("a sentence"),
            expires: client::now().saturating_add(Span::from_secs(600)),
            nonce: Nonce::from_bytes(client::random()),
        });
        SubmitActRequest { note: note.to_bytes(), ..SubmitActRequest::default() }
    };
    let refused = operator.client.submit_act(close("it works")).await.expect_err("a refusal");
    let why = refused.to_string();
    assert!(why.contains("rule closing") && why.contains("height-grows"), "{why}");
    let signed = close("it works (signed off: all 6 checks)");
    assert!(operator.client.submit_act(signed).await.expect("a close").leaf_index.is_some());
}
