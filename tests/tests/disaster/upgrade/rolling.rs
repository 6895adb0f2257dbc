//! The steps of `how-to/upgrade.md`, under load. The test restarts processes in place of systemd.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Output;

use quorate_attest::charter::Version;
use quorate_harness::process::isolated;
use quorate_proto::pb::v1::TransferLeaderRequest;
use quorate_tests::deployment::Deployment;
use quorate_tests::log::WholeLog;
use quorate_tests::process::Process;
use quorate_tests::{binary, effects, manual, wait};

use super::load::{Load, assert_none_lost};
use super::{WITHIN, has_newer_rules, released, released_options, released_rules};

/// Runs the page's commands that contain `words` in the deployment's folder, with the new program.
fn follow_page(deployment: &Deployment, words: &str) -> Output {
    let page = manual::page("how-to/upgrade.md").replace("\n   ", "\n");
    let mut commands = manual::commands(&page);
    commands.retain(|command| command.contains(words));
    assert!(!commands.is_empty(), "the page has no command with {words}");
    let script = commands.join("\n").replace("example.org/prod", deployment.network.as_str());
    let script = script.replace("/ana/", "/o1/").replace("/ben/", "/o2/");
    let script = format!("set -e\nquorate() {{ \"$PROGRAM\" \"$@\"; }}\n{script}");
    let mut shell = isolated("bash");
    shell.args(["-c", &script]).current_dir(&deployment.root).env("PROGRAM", binary::quorate());
    shell.env("QUORATE_CONFIG", "config.toml").env_remove("QUORATE_CONTEXT");
    shell.output().expect("bash runs")
}

/// Repeats commands of the page until they succeed.
pub(super) async fn until_done(deployment: &Deployment, words: &str) {
    let mut last = String::new();
    let done = wait::until_or(WITHIN, async || {
        let output = follow_page(deployment, words);
        last = manual::transcript(&output);
        output.status.success().then_some(())
    });
    assert!(done.await.is_some(), "{last}\n{}", deployment.logs());
}

/// Asserts that the daemon `named` holds back the newer rules, if there are any.
fn assert_amendment_refused(deployment: &Deployment, named: &str) {
    if !has_newer_rules() {
        return;
    }
    let output = follow_page(deployment, "quorate charter");
    let said = String::from_utf8_lossy(&output.stderr);
    let error = said.split_once("error: ").map_or("", |(_, it)| it);
    let is_named = error.contains("RULE_REFUSED") && error.contains(named);
    // A coordinator from rules version 2 on that gets the amendment refuses the version itself.
    let is_too_new = released_rules() >= Version::V2
        && named.starts_with("coordinator")
        && error.contains("a higher version needs a newer release");
    assert!(!output.status.success() && (is_named || is_too_new), "{said}");
}

pub(super) async fn restart_as(process: &mut Process, program: PathBuf) {
    let status = process.stop(WITHIN).await;
    assert!(status.success(), "{}: {status}\n{}", process.name(), process.log_tail());
    process.runs_as(program, &[]);
    process.start();
}

pub(super) async fn replace_coordinator(
    deployment: &mut Deployment,
    load: &Load,
    id: u64,
    program: PathBuf,
) {
    let process = &mut deployment.coordinators.get_mut(&id).expect("a coordinator").process;
    restart_as(process, program).await;
    let size = deployment.statuses().await.values().map(|status| status.log_size).max();
    deployment.certified(size.unwrap_or(1)).await;
    until_done(deployment, "quorum list").await;
    load.keeps_deciding(deployment, &format!("after the restart of coordinator {id}")).await;
}

async fn replace_agent(deployment: &mut Deployment, load: &Load, member: &str, program: PathBuf) {
    restart_as(&mut deployment.agents.get_mut(member).expect("an agent").process, program).await;
    until_done(deployment, "agent list").await;
    load.keeps_deciding(deployment, &format!("after the restart of agent {member}")).await;
}

pub(super) async fn lead(deployment: &Deployment, load: &Load, id: u64) {
    let client = deployment.operator("o1").client;
    wait::until("the new leader", WITHIN, async || {
        let request = TransferLeaderRequest { to: id, ..TransferLeaderRequest::default() };
        // The transfer may fail under load, so its effect is awaited.
        drop(client.transfer_leader(request).await);
        (deployment.leader().await == id).then_some(())
    })
    .await;
    load.keeps_deciding(deployment, &format!("under leader {id}")).await;
}

/// Waits until all coordinators hold the same certified state.
pub(super) async fn settle(deployment: &Deployment) {
    let client = deployment.operator("o1").client;
    let settled = wait::until_or(WITHIN, async || {
        let mut states = BTreeSet::new();
        for id in deployment.coordinators.keys() {
            let status = client.status_of(*id, true).await.ok()?;
            status.head.filter(|head| head.size == status.log_size)?;
            states.insert((status.ledger_hash, status.state_hash));
        }
        (states.len() == 1).then_some(())
    });
    assert!(settled.await.is_some(), "the states differ\n{}", deployment.logs());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a minute; needs the released program in QUORATE_RELEASED_BINARY"]
async fn a_rolling_upgrade_under_load_loses_no_acknowledged_vote() {
    let mut deployment = released_options().started().await;
    let load = Load::start(&deployment);
    load.keeps_deciding(&deployment, "before the upgrade").await;
    until_done(&deployment, "backup create").await;
    assert_amendment_refused(&deployment, "coordinator 1, coordinator 2, coordinator 3");

    // One coordinator and one agent go forward and back, with a leader of each version.
    replace_coordinator(&mut deployment, &load, 1, binary::quorate()).await;
    replace_agent(&mut deployment, &load, "n1", binary::quorate()).await;
    lead(&deployment, &load, 2).await;
    lead(&deployment, &load, 1).await;
    replace_coordinator(&mut deployment, &load, 1, released()).await;
    replace_agent(&mut deployment, &load, "n1", released()).await;

    for id in 1..=3 {
        assert_amendment_refused(&deployment, &format!("coordinator {id}"));
        replace_coordinator(&mut deployment, &load, id, binary::quorate()).await;
    }
    for member in ["n1", "n2", "n3"] {
        assert_amendment_refused(&deployment, &format!("agent/{member}"));
        replace_agent(&mut deployment, &load, member, binary::quorate()).await;
    }
    if has_newer_rules() {
        until_done(&deployment, "quorate charter").await;
    }
    load.keeps_deciding(&deployment, "under the newest rules").await;

    let acknowledged = load.finish().await;
    settle(&deployment).await;
    let log = WholeLog::read(&deployment.operator("o1")).await;
    let rules = log.verify(&deployment.charter.statement).history.charter().version();
    assert_eq!(rules, Version::LATEST);
    let votes = assert_none_lost(&acknowledged, &log);
    let executed: Vec<String> =
        effects::all(&deployment.root).into_iter().map(|effect| effect.proposal).collect();
    assert_eq!(BTreeSet::from_iter(&executed).len(), executed.len(), "an action ran twice");
    assert!(votes >= 80 && executed.len() >= 30, "{votes} votes, {} actions", executed.len());
    eprintln!(
        "evidence upgrade-from-rules-{}: A rolling upgrade lost none of {votes} acknowledged votes, and ran each \
         of {} actions once.",
        released_rules().number(),
        executed.len()
    );
}
