//! Backups of Quorate's own state, and their restore.

mod create;
mod restore;
mod settle;

use std::process::Output;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_proto::pb::v1::{DecisionState, ProposalState};
use quorate_tests::client::Draft;
use quorate_tests::deployment::{Adapter, Deployment, Options, Pace};
use quorate_tests::{manual, wait};
use serde_json::Value;

/// Long enough for a loaded machine.
const WITHIN: Duration = Duration::from_secs(120);

/// Starts a deployment whose log holds one executed decision, with its record.
async fn with_one_decision() -> Deployment {
    let options = Options { adapter: Adapter::Counted, pace: Pace::AsInit, ..Options::of(3) };
    let deployment = options.started().await;
    decide(&deployment, &deployment.charter.statement, "service:first").await;
    deployment.certified(3).await;
    let records = deployment.coordinators[&1].folder.join("data/records");
    let is_record =
        |entry: std::fs::DirEntry| entry.path().extension().is_some_and(|it| it == "json");
    let is_kept = || std::fs::read_dir(&records).is_ok_and(|all| all.flatten().any(is_record));
    wait::until_true("the record", WITHIN, is_kept).await;
    deployment
}

/// Has n1's agent halt `target`, and returns the decision's token.
async fn decide(deployment: &Deployment, charter: &Charter, target: &str) -> String {
    let first = deployment.operator("o1");
    let executors = [deployment.agents["n1"].name.clone()];
    let draft = Draft { kind: Kind::Halt, target, executors: &executors };
    let proposal = first.draft(charter, &deployment.cluster, &draft);
    first.open_proposal(&proposal).await.expect("the proposal opens");
    for operator in &deployment.operators {
        let answer = deployment.operator(operator).vote(&proposal, VoteChoice::Approve).await;
        if answer.is_ok_and(|answer| answer.state() != ProposalState::Open) {
            break;
        }
    }
    let number = first.decided(&proposal.id(), WITHIN).await;
    first.ends(&deployment.cluster, number, DecisionState::Effective, WITHIN).await.token
}

fn path(deployment: &Deployment, name: &str) -> String {
    deployment.root.join(name).display().to_string()
}

/// Runs a command that must succeed, with `-o json`.
fn json(deployment: &Deployment, arguments: &[&str]) -> Value {
    let output = deployment.stdout("o1", &[arguments, &["-o", "json"]].concat());
    serde_json::from_slice(&output).expect("JSON")
}

#[track_caller]
fn assert_fails(output: &Output, code: i32, message: &str) {
    let said = manual::transcript(output);
    assert!(output.status.code() == Some(code) && said.contains(message), "{message}:\n{said}");
}
