//! A declaration with a lagging survivor, through the command line: the loss is shown and voted on,
//! nothing is decided while the preflight fails, and harm is called harm in every view.

use std::fs;
use std::process::Output;

use quorate_proto::pb::v1::AgentState;
use quorate_tests::deployment::{Adapter, Deployment, Options, SafetyWaits};
use quorate_tests::process::write_executable;
use quorate_tests::scenario::WITHIN;
use quorate_tests::{settings, wait};
use serde_json::Value;

/// A FAKE store behind the `exec` adapter. Files set its position and fail its precondition; starting
/// alone empties it.
const FAKE_STORE: &str = r#"#!/bin/sh
call=$(cat)
cd "$(dirname "$0")"
position=$(cat position-MEMBER)
keys=30
[ -e emptied ] && keys=0
case "$call" in
*'"call":"position"'*) printf '{"position":%s}' "$position" ;;
*'"call":"prepare"'*)
  room='"held":true,"fact":"enough"'
  [ -e full ] && room='"held":false,"fact":"the disk is full\u001b[2J"'
  printf '{"witness":{"keys":"%s"},"changes":["keys"],"position":%s,' "$keys" "$position"
  printf '"warnings":["leases are lost"],"preconditions":[{"name":"room",%s}]}' "$room" ;;
*'"call":"execute"'*) touch emptied; echo '{"answer":"applied"}' ;;
*'"call":"rollback"'*) rm emptied; echo '{"answer":"applied"}' ;;
*'"call":"verify"'*)
  verdict='"effect":"effective"'
  [ -e emptied ] && verdict='"effect":"harmful","difference":"30 keys became 0\u001b[2J"'
  printf '{%s,"witness":{"keys":"%s"}}' "$verdict" "$keys" ;;
*) echo '{"signals":{}}' ;;
esac
"#;

fn set_position(deployment: &Deployment, member: &str, position: u64) {
    let (new, path) =
        (deployment.root.join("new"), deployment.root.join(format!("position-{member}")));
    fs::write(&new, position.to_string()).and_then(|()| fs::rename(new, path)).expect("written");
}

async fn start() -> Deployment {
    let holds = SafetyWaits::Short { grace_ms: 1_000 };
    let mut deployment = Options { adapter: Adapter::Counted, holds, ..Options::of(3) }.build();
    for (member, position) in [("n1", 100), ("n2", 140), ("n3", 139)] {
        set_position(&deployment, member, position);
        let program = deployment.root.join(format!("store-{member}"));
        write_executable(&program, &FAKE_STORE.replace("MEMBER", member));
        settings::edit(&deployment.agents[member].folder.join("agent.toml"), |table| {
            table.insert("automation".to_owned(), "off".into());
            let exec = settings::sub(settings::sub(table, "adapter"), "exec");
            exec.insert("command".to_owned(), vec![program.display().to_string()].into());
            exec.insert("kinds".to_owned(), vec!["declare-dead"].into());
            exec.insert("position".to_owned(), true.into());
        });
    }
    deployment.start().await;
    deployment
}

/// Waits until every coordinator knows the members' positions, and `n2`'s agent to be in `state`.
async fn positions_known(deployment: &Deployment, state: AgentState) {
    wait::until(&format!("every position is known, and n2 is {state:?}"), WITHIN, async || {
        let statuses = deployment.statuses().await;
        let knows =
            statuses.values().filter_map(|status| status.clusters.first()).filter(|cluster| {
                let positions = cluster.members.iter().map(|member| member.position);
                positions.eq([100, 140, 139].map(Some)) && cluster.members[1].agent_state() == state
            });
        (knows.count() == 3).then_some(())
    })
    .await;
}

/// Returns the exit code, and standard output and error together.
fn seen(output: &Output) -> (Option<i32>, String) {
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(!text.contains('\u{1b}'), "a control character reaches the terminal: {text:?}");
    (output.status.code(), text)
}

#[track_caller]
fn expect(output: &Output, code: i32, parts: &[&str]) {
    let (found, text) = seen(output);
    assert!(
        found == Some(code) && parts.iter().all(|part| text.contains(part)),
        "{found:?}: {text}"
    );
}

fn json(deployment: &Deployment, words: &[&str]) -> Value {
    serde_json::from_slice(&deployment.stdout("o1", &[words, &["-o", "json"]].concat()))
        .expect("JSON")
}

fn declare(deployment: &Deployment, survivor: &str, more: &[&str]) -> Output {
    let others = ["n1", "n2", "n3"].into_iter().filter(|member| *member != survivor);
    let dead: Vec<String> = others.map(|member| format!("--dead={member}=attest:off")).collect();
    let words = ["proposal", "create", "declare-dead", "--survivor", survivor, "--reason", "fire"];
    deployment.quorate("o1", &[&words[..], &[dead[0].as_str(), dead[1].as_str()], more].concat())
}

/// Opens the declaration with the proposer's vote, and returns its id and accepted loss.
async fn open(deployment: &Deployment) -> (String, Value) {
    let confirm = format!("--confirm={}", deployment.cluster);
    let opened = wait::until("the number of answering members holds still", WITHIN, async || {
        let status = json(deployment, &["status"]);
        let members = status["clusters"][0]["members"].as_array().expect("members");
        let up = members.iter().filter(|member| member["health"] == "MEMBER_STATE_UP").count();
        let answering = format!("--expect-answering={up}");
        let more = [confirm.as_str(), &answering, "--approve", "-o", "json"];
        let output = declare(deployment, "n1", &more);
        if seen(&output).1.contains("EXPECTATION_FAILED") {
            return None;
        }
        expect(&output, 0, &[]);
        serde_json::from_slice::<Value>(&output.stdout).ok()
    })
    .await;
    let proposal = &opened["proposal"];
    assert_eq!(proposal["tally"]["operatorsHave"], 1, "{opened}");
    let params = proposal["params"].as_array().expect("parameters");
    let accepted = params.iter().find(|param| param["key"] == "accept-loss").expect("a loss");
    (proposal["id"].as_str().expect("an id").to_owned(), accepted["values"][0].clone())
}

async fn shown_with(deployment: &Deployment, id: &str, parts: &[&str]) {
    wait::until(&format!("`proposal show` says {parts:?}"), WITHIN, async || {
        let (_, text) = seen(&deployment.quorate("o1", &["proposal", "show", id]));
        parts.iter().all(|part| text.contains(part)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it waits for silence, replication and three starts: about a minute"]
async fn expected_data_loss_is_shown_approved_and_rechecked_and_harm_is_reported() {
    let mut deployment = start().await;
    let confirm = format!("--confirm={}", deployment.cluster);
    let approve_and_wait = |deployment: &Deployment, id: &str| {
        deployment.quorate("o2", &["vote", "approve", id, &confirm, "--wait=90s"])
    };
    positions_known(&deployment, AgentState::Live).await;
    for member in ["n2", "n3"] {
        deployment.agents.get_mut(member).expect("an agent").process.kill();
        deployment.members.get_mut(member).expect("a member").kill();
    }
    // The restarted leader has forgotten them, so it can only learn the positions by replication.
    let leader = deployment.leader().await;
    deployment.kill_coordinators(&[leader]);
    deployment.coordinators.get_mut(&leader).expect("the leader").process.start();
    expect(&declare(&deployment, "n2", &["--dry-run"]), 7, &["no preflight by agent n2"]);
    positions_known(&deployment, AgentState::Silent).await;

    let behind = "What is kept is 40 behind";
    expect(&declare(&deployment, "n1", &[]), 6, &[behind, "warning: leases are lost"]);
    let cost = ["n2 (attested: off), n3 (attested: off)", "up to 40, and what no reading shows"];
    expect(&declare(&deployment, "n1", &["--approve"]), 6, &cost);
    expect(
        &declare(&deployment, "n1", &["--accept-loss=39"]),
        7,
        &["give --accept-loss 40+unknown"],
    );
    assert_eq!(json(&deployment, &["proposal", "list"])["proposals"], Value::Array(Vec::new()));

    // The survivor falls further behind after its preflight has passed.
    let (id, accepted) = open(&deployment).await;
    assert_eq!(accepted, "40+unknown");
    shown_with(&deployment, &id, &["passed", behind]).await;
    let asked = deployment.quorate("o2", &["vote", "approve", &id]);
    expect(&asked, 6, &["survivor       n1", cost[0], cost[1], "n2 at 140 ("]);
    let asked = deployment.quorate("o2", &["vote", "approve", &id, "-o", "json"]);
    let refusal: Value = serde_json::from_slice(&asked.stderr).expect("only JSON");
    let said = refusal["error"]["metadata"]["cost"].as_str().expect("the cost");
    assert!(said.starts_with("survivor n1; dead n2") && said.contains(behind), "{said}");
    set_position(&deployment, "n1", 90);
    let refused = "the data loss would be 50+unknown, and the proposal accepts 40+unknown";
    expect(&approve_and_wait(&deployment, &id), 3, &[behind, "left", refused]);
    expect(&deployment.quorate("o1", &["decision", "show", "1"]), 0, &["no effect", refused]);
    assert!(!deployment.root.join("emptied").exists());

    // All the votes decide nothing while a precondition fails.
    fs::write(deployment.root.join("full"), "").expect("written");
    let (id, accepted) = open(&deployment).await;
    assert_eq!(accepted, "50+unknown");
    let full = r"room: the disk is full\u{1b}[2J";
    shown_with(&deployment, &id, &[full]).await;
    expect(&deployment.quorate("o3", &["vote", "approve", &id, &confirm]), 0, &[full]);
    expect(
        &deployment.quorate("o2", &["vote", "approve", &id, &confirm, "--wait=3s"]),
        9,
        &["rule preflight"],
    );
    fs::remove_file(deployment.root.join("full")).expect("removed");
    shown_with(&deployment, &id, &["decided"]).await;

    let harm = ["harmful, rolled back", r"30 keys became 0\u{1b}[2J"];
    expect(&deployment.quorate("o1", &["decision", "show", "2", "--wait=90s"]), 3, &harm);
    for words in [&["decision", "show", "2"][..], &["decision", "list"], &["status"]] {
        expect(&deployment.quorate("o1", words), 0, &harm);
    }
    for (number, is_rollback) in [("2", false), ("3", true)] {
        let shown = json(&deployment, &["decision", "show", number]);
        assert_eq!(shown["state"], "DECISION_STATE_HARMFUL", "{shown}");
        assert_eq!((&shown["outcome"], &shown["rollback"]), (&harm[0].into(), &is_rollback.into()));
    }
}
