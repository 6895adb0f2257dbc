//! Decisions that no executor claims leave the slot without an operator's help. Automation is on.

use std::time::{Duration, Instant};

use quorate_attest::log_time::Span;
use quorate_proto::pb::v1::DecisionState;
use quorate_tests::deployment::{Adapter, Deployment, Options, SafetyWaits};
use quorate_tests::log::WholeLog;
use quorate_tests::process::code_of;
use quorate_tests::scenario::WITHIN;
use quorate_tests::{effects, settings, wait};
use serde_json::Value;

use crate::end_to_end::all_up;

/// The time within which an unclaimed decision ends: freshness, the leader's delay, and a margin.
const ENDS_WITHIN: Duration = Duration::from_secs(90);

fn edit_adapter(deployment: &Deployment, member: &str, key: &str, words: &[&str]) {
    settings::edit(&deployment.agents[member].folder.join("agent.toml"), |table| {
        let exec = settings::sub(settings::sub(table, "adapter"), "exec");
        exec.insert(key.to_owned(), words.to_vec().into());
    });
}

fn text(deployment: &Deployment, arguments: &[&str]) -> String {
    String::from_utf8(deployment.stdout("o1", arguments)).expect("UTF-8")
}

/// Opens a proposal through the CLI, and returns its id.
pub(crate) fn propose(deployment: &Deployment, arguments: &[&str]) -> String {
    let common = ["--reason", "the test", "--confirm", "-o", "json"];
    let opened = text(deployment, &[&["proposal", "create"], arguments, &common].concat());
    let opened: Value = serde_json::from_str(&opened).expect("JSON");
    opened["proposal"]["id"].as_str().expect("an id").to_owned()
}

/// Casts every operator's approval. Votes are refused once observers or operators have decided.
pub(crate) fn approve(deployment: &Deployment, id: &str) {
    for operator in ["o1", "o2", "o3"] {
        let voted = deployment.quorate(operator, &["vote", "approve", id]);
        let words = String::from_utf8_lossy(&voted.stderr);
        assert!(voted.status.success() || words.contains("has ended: decided"), "{words}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_host_holds_no_slot_and_a_running_agent_removes_its_member() {
    let holds = SafetyWaits::Short { grace_ms: 1_000 };
    let mut deployment = Options { adapter: Adapter::Counted, holds, ..Options::of(3) }.build();
    for member in ["n1", "n2", "n3"] {
        edit_adapter(&deployment, member, "kinds", &["halt", "remove-member"]);
    }
    deployment.start().await;
    all_up(&deployment).await;
    let (first, cluster) = (deployment.operator("o1"), deployment.cluster.clone());

    // The host is lost so shortly before the votes that its agent does not count as silent yet.
    let halt = ["halt", "service:x", "--executor", "n3", "--incident", "lost"];
    let id = propose(&deployment, &halt);
    deployment.agents.get_mut("n3").expect("n3").process.kill();
    deployment.members.get_mut("n3").expect("n3").kill();
    approve(&deployment, &id);
    drop(first.ends(&cluster, 1, DecisionState::Voided, ENDS_WITHIN).await);
    let shown = deployment.quorate("o1", &["decision", "show", &format!("{cluster}/1"), "--wait"]);
    let words = String::from_utf8_lossy(&shown.stdout).into_owned();
    assert_eq!(code_of(shown.status), 3, "{words}");
    assert!(words.contains("cancelled") && words.contains("an executor was silent"), "{words}");
    assert!(text(&deployment, &["decision", "list"]).contains("cancelled"));

    // Now it is silent, and nothing more is decided for it.
    let again = propose(&deployment, &["halt", "service:y", "--executor", "n3"]);
    approve(&deployment, &again);
    let waits = text(&deployment, &["proposal", "show", &again]);
    assert!(waits.contains("executor-silent") && waits.contains("quorate agent run"), "{waits}");

    approve(&deployment, &propose(&deployment, &["remove-member", "member:n3"]));
    let removal = first.ends(&cluster, 2, DecisionState::Effective, WITHIN).await;
    assert_eq!(removal.kind, "remove-member");
    let status: Value =
        serde_json::from_str(&text(&deployment, &["status", "-o", "json"])).expect("JSON");
    let members = status["clusters"][0]["members"].as_array().expect("members");
    assert_eq!(
        members.iter().map(|it| it["removed"] == true).collect::<Vec<_>>(),
        [false, false, true]
    );
    assert!(text(&deployment, &["status"]).contains("- removed"));
    assert_eq!(effects::all(&deployment.root).len(), 1);
    let open = first.client.list_proposals(Default::default()).await.expect("proposals").proposals;
    assert!(open.iter().all(|proposal| proposal.kind != "restart"), "{open:?}");

    // Auditors accept the cancellation.
    deployment.certified(removal.leaf_index + 2).await;
    drop(WholeLog::read(&first).await.verify(&deployment.charter.statement));
    let path = |name: &str| deployment.root.join(name).display().to_string();
    let (export, charter, file) = (path("log.export"), path("charter.leaf"), path("lost.json"));
    std::fs::write(&export, deployment.stdout("o1", &["log", "export"])).expect("written");
    drop(text(&deployment, &["log", "verify", &export, "--charter", &charter]));
    drop(text(&deployment, &["log", "verify", &export, "--replay"]));
    drop(text(&deployment, &["incident", "close", "lost", "--reason", "over", "--out", &file]));
    let evidence = std::fs::read_to_string(&file).expect("the evidence file");
    assert!(evidence.contains("cancelled before any executor claimed it"), "{evidence}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_executor_without_a_witness_declines_and_records_why() {
    let mut deployment = Options { adapter: Adapter::Counted, ..Options::of(3) }.build();
    edit_adapter(&deployment, "n1", "command", &["/bin/sh", "-c", "echo disk gone >&2; exit 1"]);
    deployment.start().await;
    all_up(&deployment).await;
    approve(&deployment, &propose(&deployment, &["halt", "service:x", "--executor", "n1"]));
    let first = deployment.operator("o1");
    let declined = first.ends(&deployment.cluster, 1, DecisionState::None, ENDS_WITHIN).await;
    assert_eq!(declined.executions[0].answer, "refused-precondition");
    let show = ["decision", "show", &format!("{}/1", deployment.cluster)];
    wait::until_true("the cause is shown", WITHIN, || {
        String::from_utf8_lossy(&deployment.quorate("o1", &show).stdout).contains("witness")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_agent_gets_time_to_report_before_its_host_is_called_lost() {
    let window = Duration::from_secs(8);
    let freshness = Some(Span::from_secs(window.as_secs()));
    let options = Options { adapter: Adapter::Counted, freshness, ..Options::of(3) };
    let mut deployment = options.started().await;
    all_up(&deployment).await;
    // An agent that never refreshes its facts keeps the state that normally lasts a moment.
    deployment.agents.get_mut("n3").expect("n3").process.kill();
    tokio::time::sleep(window).await;
    let opened = Instant::now();
    let id = propose(&deployment, &["halt", "service:x", "--executor", "n3"]);
    approve(&deployment, &id);
    let shown = || text(&deployment, &["proposal", "show", &id]);
    let first = shown();
    let is_patient = first.contains("normally passes") && !first.contains("replace the host");
    assert!(is_patient || opened.elapsed() >= window, "{first}");
    wait::until_true("the advice for a lost host", WITHIN, || shown().contains("replace the host"))
        .await;
}
