//! Bans that observers approve on evidence, with real coordinators and agents. The ban list and the
//! verifier are one FAKE shell program.

use std::fs;

use quorate_attest::id::Digest;
use quorate_proto::client::Route;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::evidence::EVIDENCE_BYTES_MAX;
use quorate_proto::pb::v1::evidence_client::EvidenceClient;
use quorate_proto::pb::v1::{DecisionState, GetEvidenceRequest, SubmitEvidenceRequest};
use quorate_tests::client::reason;
use quorate_tests::deployment::{Adapter, Deployment, Options};
use quorate_tests::log::WholeLog;
use quorate_tests::process::write_executable;
use quorate_tests::scenario::WITHIN;
use quorate_tests::{settings, wait};
use toml::Value;

/// Accepts evidence that begins with `signed` (`c2lnbmVk` in base64), and its own finding.
const PROGRAM: &str = r#"#!/bin/sh
call=$(cat)
listed=false free=true
[ -e "$0.banned" ] && listed=true free=false
proof="$(dirname "$0")/proof"
case "$call" in
*'"call":"evidence"'*)
  if echo "$call" | grep -q '"content":"c2lnbmVk' || { [ -e "$proof" ] && echo "$call" | grep -qf "$proof"; }; then
    echo '{"proven":true,"offence":"height/7"}'
  else
    echo '{"proven":false,"detail":"the signature is wrong"}'
  fi ;;
*'"call":"find"'*)
  if [ -e "$proof" ] && $free; then
    printf '{"findings":[{"signal":"double-sign","target":"peer:forger","evidence":["%s"]}]}' "$(cat "$proof")"
  else
    echo '{"findings":[]}'
  fi ;;
*'"call":"prepare"'*)
  printf '{"witness":{"listed":"%s"},"changes":["listed"],' $listed
  printf '"preconditions":[{"name":"not-banned","held":%s}]}' $free ;;
*'"call":"execute"'*) touch "$0.banned"; echo '{"answer":"applied"}' ;;
*'"call":"verify"'*) printf '{"effect":"effective","witness":{"listed":"%s"}}' $listed ;;
*) printf '{"signals":{"listed":"%s"}}' $listed ;;
esac
"#;

const MEMBERS: [&str; 4] = ["n1", "n2", "n3", "n4"];

async fn start(options: Options) -> Deployment {
    let mut deployment = Options { adapter: Adapter::Counted, members: 4, ..options }.build();
    for member in MEMBERS {
        let program = deployment.root.join(format!("program-{member}"));
        write_executable(&program, PROGRAM);
        let program = program.display().to_string();
        settings::edit(&deployment.agents[member].folder.join("agent.toml"), |table| {
            let words = |word: &str| Value::Array(vec![word.into()]);
            let exec = settings::sub(settings::sub(table, "adapter"), "exec");
            exec.insert("command".to_owned(), words(&program));
            exec.insert("kinds".to_owned(), words("ban-peer"));
            exec.insert("finds".to_owned(), words("ban-peer"));
        });
        let hook = format!("[evidence]\nformat = 'exec'\ncommand = ['{program}']");
        super::configure(&deployment, member, &hook);
    }
    deployment.start().await;
    deployment
}

fn banning(deployment: &Deployment) -> Vec<&'static str> {
    let bans = |member: &&str| deployment.root.join(format!("program-{member}.banned")).exists();
    MEMBERS.into_iter().filter(bans).collect()
}

/// Submits evidence against n4 through the CLI, and returns the proposal's id.
fn submit(deployment: &Deployment, evidence: &str) -> String {
    let file = deployment.root.join("evidence.txt");
    fs::write(&file, evidence).expect("the evidence");
    let file = file.display().to_string();
    // With a coordinator lost, a busy host can need several elections.
    let ban = ["ban", "n4", "--evidence", &file, "--again", "--no-wait", "--timeout=60s", "-ojson"];
    let printed = deployment.stdout("o1", &ban);
    let answer: serde_json::Value = serde_json::from_slice(&printed).expect("JSON");
    assert_eq!(answer["digest"], Digest::of(evidence.as_bytes()).to_string());
    answer["proposal"]["id"].as_str().expect("a proposal").to_owned()
}

async fn await_abstention(deployment: &Deployment, proposal: &str, why: &str) {
    wait::until_true(why, WITHIN, || {
        let shown = deployment.quorate("o1", &["proposal", "show", proposal]).stderr;
        String::from_utf8_lossy(&shown).contains(&format!("n1 abstains: {why}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn evidence_bans_once_with_an_agent_lost_and_is_served_by_a_coordinator_that_missed_it() {
    let mut deployment = start(Options::of(3)).await;
    let forged = submit(&deployment, "forged");
    await_abstention(&deployment, &forged, "the evidence is refused: the signature is wrong").await;
    assert_eq!(submit(&deployment, "forged"), forged, "a repeated submission opens nothing");

    let leader = deployment.leader().await;
    let absent = leader % 3 + 1;
    deployment.kill_coordinators(&[absent]);
    deployment.agents.get_mut("n3").expect("n3").process.kill();
    submit(&deployment, "signed: a, b");
    let operator = deployment.operator("o1");
    let ban = operator.ends(&deployment.cluster, 1, DecisionState::Effective, WITHIN).await;
    assert!(ban.approved_by.iter().all(|voter| voter.contains("/agent/")), "{ban:?}");
    wait::until_true("n1 and n2 ban", WITHIN, || banning(&deployment) == ["n1", "n2"]).await;

    let swapped = submit(&deployment, "signed: b, a");
    await_abstention(&deployment, &swapped, "the evidence is replayed").await;

    deployment.coordinators.get_mut(&absent).expect("a coordinator").process.start();
    deployment.kill_coordinators(&[leader]);
    deployment.leader().await;
    let request = GetEvidenceRequest { digest: Digest::of(b"signed: a, b").to_string() };
    let served = wait::until("the evidence from the absent coordinator", WITHIN, async || {
        let get = |channel, request| async move {
            EvidenceClient::new(channel).get_evidence(request).await
        };
        operator.client.call(Route::Only(absent), "", request.clone(), get).await.ok()
    });
    assert_eq!(served.await.evidence, b"signed: a, b");
    assert_eq!(deployment.stdout("o1", &["decision", "show", "1", "--evidence"]), b"signed: a, b");
    assert_eq!(WholeLog::read(&operator).await.decisions().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_the_target_nor_invalid_evidence_holds_up_an_agents_submission() {
    let deployment = start(Options::of(3)).await;
    let submit = async |agent: &str, evidence: &str| {
        let request = SubmitEvidenceRequest {
            cluster: deployment.cluster.to_string(),
            target: "member:n4".to_owned(),
            evidence: evidence.into(),
            ..SubmitEvidenceRequest::default()
        };
        deployment.agent_party(agent).client.submit_evidence(request).await
    };
    let own = submit("n4", "forged").await.expect_err("the target's agent");
    assert_eq!(reason(&own), Some(ErrorCode::RoleNotAllowed), "{own}");
    assert!(!submit("n1", "forged").await.expect("a proposal").existed);
    assert!(submit("n2", "forged").await.expect("the same proposal").existed);
    assert!(!submit("n2", "signed: a, b").await.expect("another proposal").existed);
    let operator = deployment.operator("o1");
    operator.ends(&deployment.cluster, 1, DecisionState::Effective, WITHIN).await;
    assert_eq!(deployment.stdout("o1", &["decision", "show", "1", "--evidence"]), b"signed: a, b");
}

#[tokio::test(flavor = "multi_thread")]
async fn evidence_is_bounded_and_stored_only_with_a_proposal() {
    let deployment = start(Options::of(3)).await;
    let operator = deployment.operator("o1");
    let request = |target: &str, bytes: usize| SubmitEvidenceRequest {
        cluster: deployment.cluster.to_string(),
        target: target.to_owned(),
        evidence: vec![b'x'; bytes],
        ..SubmitEvidenceRequest::default()
    };
    for (request, code) in [
        (request("member:n4", 0), ErrorCode::Malformed),
        (request("member:n4", EVIDENCE_BYTES_MAX + 1), ErrorCode::Malformed),
        (request("member:n9", 1), ErrorCode::UnknownTarget),
    ] {
        let refused = operator.client.submit_evidence(request).await.expect_err("bad input");
        assert_eq!(reason(&refused), Some(code), "{refused}");
    }
    let unstored = operator.client.get_evidence(&Digest::of(b"x")).await.expect_err("not stored");
    assert_eq!(reason(&unstored), Some(ErrorCode::UnknownRecord));
    let largest = request("member:n4", EVIDENCE_BYTES_MAX);
    operator.client.submit_evidence(largest).await.expect("evidence at the limit");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_double_signer_that_the_agents_find_and_verify_is_banned_without_operators() {
    let folder = tempfile::tempdir().expect("a directory");
    let playbook = folder.path().join("ban.toml");
    let text = include_str!("../../../../deploy/playbooks/s29-malicious-peer.toml")
        .replace("\"nostream\"", "\"exec\"")
        .replace("\"pubkey\"", "\"peer\"")
        .replace("\"forged-event\"", "\"double-sign\"");
    fs::write(&playbook, text).expect("the playbook");
    let deployment = start(Options { playbooks: vec![playbook], ..Options::of(3) }).await;
    let proof = Digest::of(b"known to every program").to_string();
    fs::write(deployment.root.join("proof"), proof).expect("the proof");

    let operator = deployment.operator("o1");
    let ban = operator.ends(&deployment.cluster, 1, DecisionState::Effective, WITHIN).await;
    assert_eq!((ban.kind.as_str(), ban.target.as_str()), ("ban-peer", "peer:forger"));
    assert_eq!(banning(&deployment), MEMBERS);
}
