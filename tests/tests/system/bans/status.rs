//! Bans in `status`, with real coordinators and agents. The ban list is a FAKE shell program.

use quorate_proto::pb::v1::DecisionState;
use quorate_tests::deployment::{Adapter, Deployment, Options};
use quorate_tests::process::write_executable;
use quorate_tests::scenario::WITHIN;
use quorate_tests::{settings, wait};
use toml::Value;

use super::{approve, execute, propose};

/// Lists one target. While the file `$0.harms` exists, it reports a ban as harmful, and while
/// `$0.doubts` does, as inconclusive.
const PROGRAM: &str = r#"#!/bin/sh
call=$(cat)
listed=false free=true effect=effective
[ -e "$0.banned" ] && listed=true free=false
[ -e "$0.banned" ] && [ -e "$0.harms" ] && effect=harmful
[ -e "$0.banned" ] && [ -e "$0.doubts" ] && effect=inconclusive
held=$free lifts=false
case "$call" in *'"kind":"unban-peer"'*) held=$listed lifts=true ;; esac
case "$call" in
*'"call":"prepare"'*)
  printf '{"witness":{"listed":"%s"},"changes":["listed"],' $listed
  printf '"preconditions":[{"name":"changes","held":%s}]}' $held ;;
*'"call":"execute"'*)
  if $lifts; then rm -f "$0.banned"; else touch "$0.banned"; fi
  echo '{"answer":"applied"}' ;;
*'"call":"rollback"'*) rm -f "$0.banned"; echo '{"answer":"applied"}' ;;
*'"call":"verify"'*) printf '{"effect":"%s","witness":{"listed":"%s"}}' $effect $listed ;;
*) printf '{"signals":{"listed":"%s"}}' $listed ;;
esac
"#;

pub(super) const BAN: [&str; 4] = ["ban-peer", "peer:x", "--param", "ttl-ms=3600000"];
const NOTHING: &str = "no remediation in effect";

pub(super) async fn start(options: Options) -> Deployment {
    let mut deployment = Options { adapter: Adapter::Counted, members: 4, ..options }.build();
    for member in ["n1", "n2", "n3", "n4"] {
        let program = deployment.root.join(format!("program-{member}"));
        write_executable(&program, PROGRAM);
        let program = program.display().to_string();
        settings::edit(&deployment.agents[member].folder.join("agent.toml"), |table| {
            let words = |words: &[&str]| Value::Array(words.iter().map(|&it| it.into()).collect());
            let exec = settings::sub(settings::sub(table, "adapter"), "exec");
            exec.insert("command".to_owned(), words(&[program.as_str()]));
            exec.insert("kinds".to_owned(), words(&["ban-peer", "unban-peer"]));
        });
    }
    deployment.start().await;
    deployment
}

fn status(deployment: &Deployment, format: &str) -> String {
    String::from_utf8_lossy(&deployment.stdout("o1", &["status", "-o", format])).into_owned()
}

async fn until_status_has(deployment: &Deployment, text: &str) {
    wait::until_true(text, WITHIN, || status(deployment, "table").contains(text)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_a_ban_with_its_end_until_it_is_lifted() {
    let deployment = start(Options::of(3)).await;
    execute(&deployment, 1, &BAN).await;
    until_status_has(&deployment, "peer:x is banned by decision 1; it ends ").await;
    let page = status(&deployment, "table");
    assert!(!page.contains(NOTHING) && page.contains("create unban-peer peer:x"), "{page}");
    let json: serde_json::Value = serde_json::from_str(&status(&deployment, "json")).expect("JSON");
    let ban = &json["readings"][0]["bans"][0];
    assert!(ban["target"] == "peer:x" && ban["until"].is_string(), "{json}");
    assert!(json.get("restrictions").is_none(), "released programs know only its two states");

    execute(&deployment, 2, &["unban-peer", "peer:x"]).await;
    until_status_has(&deployment, NOTHING).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_no_ban_that_was_rolled_back() {
    let deployment = start(Options::of(3)).await;
    std::fs::write(deployment.root.join("program-n1.harms"), "").expect("written");
    approve(&deployment, &propose(&deployment, &[&BAN[..], &["--executor", "n1"]].concat()));
    let operator = deployment.operator("o1");
    let rollback = operator.ends(&deployment.cluster, 2, DecisionState::Harmful, WITHIN).await;
    assert!(rollback.rollback, "{rollback:?}");
    until_status_has(&deployment, NOTHING).await;
}
