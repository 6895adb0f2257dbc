//! `[adapter.exec.start_alone]`: the checks that keep a survivor untouched, and the rollback.
//! The start through the real gate is covered by `quorate demo`.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;
use quorate_node::action::{Adapter, Carried, Order, Permits, Prepared};
use quorate_node::config::{Config, ConfigError};

use crate::common::adapter::{SOON, action_with, order, try_prepare};
use crate::common::program::script;

/// A fake gate that asks no agent, changes the data and ends. Nothing listens on port 1.
const AGENT: &str = r#"
name = "quorate.example/testnet/agent/n1"
cluster = "demo"
member = "n1"
data_dir = "data"
charter = "charter.leaf"
vote_key = "vote.pem"
endpoints = [{ id = 1, address = "127.0.0.1:7700" }]
tls = { certificate = "tls.pem", key = "tls.key", ca = "ca.pem" }
probe = { address = "tcp://127.0.0.1:1" }
peer = [{ member = "n2", probe = "tcp://127.0.0.1:1" }]
gate = { directory = "member" }
[member_process]
command = ["./fake-gate", "gate", "--alone-argument=--single", "--", "/bin/true"]
directory = "."
pid_file = "n1.pid"
[adapter.exec]
command = ["/bin/sh", "program"]
directory = "."
kinds = ["declare-dead"]
start_alone = { forensic_dir = "copies" }
"#;

/// Answers `prepare`, and fails like a program whose member is down.
const PROGRAM: &str = r#"grep -q '"prepare"' || exit 1
echo '{"witness":{"voters":"2"},"changes":["voters"],"preconditions":[{"name":"lost","held":true}]}'"#;

fn load(directory: &Path, from: &str, to: &str) -> Result<Config, ConfigError> {
    assert!(AGENT.contains(from), "{from}");
    script(directory, "program", PROGRAM);
    script(directory, "fake-gate", "echo changed > member/db; sleep 1");
    fs::create_dir_all(directory.join("member")).expect("a directory");
    fs::write(directory.join("member/db"), "original").expect("written");
    fs::write(directory.join("agent.toml"), AGENT.replace(from, to)).expect("written");
    Config::load(&directory.join("agent.toml"))
}

fn declaration() -> Action {
    action_with(Kind::DeclareDead, "cluster:demo", &["survivor n1", "dead n2 attest:off"])
}

async fn prepare(config: &Config, permits: &Permits) -> (Arc<dyn Adapter>, Prepared) {
    let adapters = config.adapters(permits).expect("adapters");
    let adapter = adapters.of(Kind::DeclareDead).expect("an adapter");
    let prepared = try_prepare(&*adapter, &declaration()).await.expect("prepared");
    (adapter, prepared)
}

#[test]
fn a_missing_setting_is_named_at_load() {
    for (from, to, named) in [
        (r#"["declare-dead"]"#, r#"["quiesce"]"#, "declare-dead in kinds"),
        (r#"gate = { directory = "member" }"#, "", "[gate] directory"),
        (r#"probe = { address = "tcp://127.0.0.1:1" }"#, "", "[probe] address"),
        (r#""copies""#, r#""member/copies""#, "inside [gate] directory"),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let refused = load(directory.path(), from, to).expect_err(named).to_string();
        assert!(refused.contains(named), "{refused}");
    }
}

#[tokio::test]
async fn a_failed_precondition_leaves_the_survivor_untouched() {
    let alive = TcpListener::bind("127.0.0.1:0").expect("a port");
    let alive = format!(r#""n2", probe = "tcp://{}""#, alive.local_addr().expect("an address"));
    for (from, to, unmet) in [
        (r#""n2", probe = "tcp://127.0.0.1:1""#, alive.as_str(), "silent:n2"),
        (r#"member = "n2""#, r#"member = "n3""#, "silent:n2"),
        (r#""--alone-argument=--single", "#, "", "startable"),
        ("/bin/true", "/no/such/program", "startable"),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let config = load(directory.path(), from, to).expect("a configuration");
        let (adapter, prepared) = prepare(&config, &Permits::default()).await;
        assert_eq!(prepared.unmet().map(|it| it.name.as_str()), Some(unmet), "{to}");
        let execution = adapter.execute(&prepared, &order(SOON)).await;
        assert_eq!(execution.answer, Answer::RefusedPrecondition, "{execution:?}");
        assert!(!directory.path().join("n1.pid").exists(), "{to}");
    }
}

#[tokio::test]
async fn a_start_that_skips_the_gate_fails_and_the_copy_can_be_restored() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = load(directory.path(), "n1.pid", "n1.pid").expect("a configuration");
    let (permits, order) = (Permits::default(), order(SOON * 12));
    let cluster = config.cluster.clone();
    let _armed = permits.arm(Carried { cluster, token: order.token, certificate: Vec::new() });
    let (adapter, prepared) = prepare(&config, &permits).await;
    assert_eq!(prepared.why_not(), None);
    let execution = adapter.execute(&prepared, &order).await;
    assert_eq!(execution.answer, Answer::Failed, "{execution:?}");
    assert!(execution.detail.contains("did not start alone"), "{execution:?}");
    assert_eq!(adapter.verify(&prepared, SOON).await.effect, Effect::Ineffective);
    let data = || fs::read_to_string(directory.path().join("member/db")).expect("the data");
    assert_eq!(data(), "changed\n");
    assert_eq!(adapter.rollback(&prepared, &order).await.answer, Answer::Applied);
    let verdict = adapter.verify_rollback(&prepared, &order.proposal, SOON).await;
    assert_eq!((verdict.effect, data().as_str()), (Effect::Effective, "original"));
}

#[tokio::test]
async fn a_survivor_is_not_stopped_without_time_for_its_copy() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = load(directory.path(), "n1.pid", "n1.pid").expect("a configuration");
    let (adapter, prepared) = prepare(&config, &Permits::default()).await;
    let late = Order { copy: std::time::Duration::ZERO, ..order(SOON) };
    let execution = adapter.execute(&prepared, &late).await;
    assert_eq!(execution.answer, Answer::RefusedPrecondition, "{execution:?}");
    assert!(execution.detail.contains("--param work-ms"), "{execution:?}");
    assert!(!directory.path().join("n1.pid").exists());
}
