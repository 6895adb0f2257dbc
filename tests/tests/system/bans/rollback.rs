//! The display of a harmful ban with several executors. The ban list is the FAKE program of `status.rs`.

use std::fs;

use quorate_tests::deployment::{Deployment, Options};
use quorate_tests::scenario::WITHIN;
use quorate_tests::wait;
use serde_json::Value;

use super::status::{BAN, start};
use super::{approve, propose};

const ROLLED_BACK: &str = "harmful, rolled back";

/// Decides a ban that n1 finds harmful, n2 cannot judge, and n3 finds effective.
fn ban(deployment: &Deployment) {
    for file in ["program-n1.harms", "program-n2.doubts"] {
        fs::write(deployment.root.join(file), "").expect("written");
    }
    let executors = ["--executor=n1", "--executor=n2", "--executor=n3"];
    approve(deployment, &propose(deployment, &[&BAN[..], &executors].concat()));
}

/// Returns a decision in JSON, or null if it does not exist yet.
fn show(deployment: &Deployment, number: &str) -> Value {
    let output = deployment.quorate("o1", &["decision", "show", number, "-o", "json"]);
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// Waits until both decisions show the harm and its end, and checks which of them is the rollback.
async fn until_rolled_back(deployment: &Deployment, harm: &str, rollback: &str) {
    for number in [harm, rollback] {
        let look =
            async || Some(show(deployment, number)).filter(|it| it["outcome"] == ROLLED_BACK);
        let shown = wait::until(&format!("decision {number} is {ROLLED_BACK}"), WITHIN, look).await;
        assert_eq!(shown["state"], "DECISION_STATE_HARMFUL", "{shown}");
        assert_eq!(shown["rollback"] == true, number == rollback, "{shown}");
    }
}

/// Amends the charter to the text that `draft` prints, and waits until every coordinator has it.
async fn amend(deployment: &Deployment, draft: &[&str]) {
    let path = |name: &str| deployment.root.join(name).display().to_string();
    let note = path("next.note");
    fs::write(&note, deployment.stdout("o1", draft)).expect("the text");
    for operator in ["o1", "o2", "o3"] {
        let key = path(&format!("operators/{operator}/key.pem"));
        let signed = deployment.stdout(operator, &["sign", "--out", "-", "--key", &key, &note]);
        fs::write(&note, signed).expect("the note");
    }
    let before = deployment.statuses().await.values().map(|it| it.log_size).max().unwrap_or(0);
    let confirm = format!("--confirm={}", deployment.network);
    wait::until_true("the amendment", WITHIN, || {
        deployment.quorate("o1", &["submit", &note, &confirm]).status.success()
    })
    .await;
    deployment.certified(before + 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ban_is_shown_as_rolled_back_although_one_executor_never_judged_it() {
    let deployment = start(Options::of(3)).await;
    ban(&deployment);
    until_rolled_back(&deployment, "1", "2").await;
    for member in ["n1", "n2", "n3"] {
        assert!(!deployment.root.join(format!("program-{member}.banned")).exists(), "{member}");
    }
    amend(&deployment, &["charter", "set", "grace=2m"]).await;
    until_rolled_back(&deployment, "1", "2").await;
}
