//! A deployment of the released version runs on, and is then amended to the newest rules.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::charter::Version;
use quorate_tests::process::Process;
use quorate_tests::{binary, settings, wait};

use quorate_tests::working_copy::WorkingCopy;

const WITHIN: Duration = Duration::from_secs(60);

/// Answers the prompt of an irreversible action. No member runs in these tests.
const CONFIRM: [&str; 3] = ["--confirm=kv", "--expect-answering", "0"];

/// Names a `quorate` built from the released commit.
const RELEASED_BINARY: &str = "QUORATE_RELEASED_BINARY";
/// Gives the newest rules version of that program.
const RELEASED_RULES: &str = "QUORATE_RELEASED_RULES";

async fn start_coordinators(copy: &WorkingCopy) -> [Process; 3] {
    let running = ["1", "2", "3"].map(|id| copy.start(binary::quorate(), "coordinator", id));
    let has_leader = || copy.run("ana", &["charter", "next"]).status.success();
    wait::until_true("a leader", WITHIN, has_leader).await;
    running
}

/// Re-admits n2 on an empty directory with all three operators. Returns its running agent.
async fn readmit_n2(copy: &WorkingCopy, agent_program: PathBuf) -> Process {
    let directory = copy.file("new-volume");
    fs::create_dir(&directory).expect("a directory");
    settings::edit(&copy.path("agent-n2/agent.toml"), |table| {
        let gate = settings::sub(table, "gate");
        gate.insert("directory".to_owned(), directory.clone().into());
        gate.insert("host".to_owned(), "host2".into());
    });
    let agent = copy.start(agent_program, "agent", "n2");
    let directory = format!("directory={directory}");
    let mut create = vec!["proposal", "create", "readmit", "member:n2", "--reason", "a new volume"];
    create.extend(["--param", "member=n2", "--param", "host=host2", "--param", &directory]);
    create.extend(CONFIRM);
    create.extend(["-o", "json"]);
    let opened: serde_json::Value =
        serde_json::from_str(&copy.stdout("ana", &create)).expect("JSON");
    let id = opened["proposal"]["id"].as_str().expect("the proposal's id");
    for operator in ["ana", "ben", "chen"] {
        copy.stdout(operator, &[&["vote", "approve", id], &CONFIRM[..]].concat());
    }
    let shown = copy.stdout("ana", &["decision", "show", "2", "--wait"]);
    assert!(shown.contains("effective"), "{shown}\n{}", agent.log_tail());
    agent
}

/// Writes the amendment to the newest rules, signed by all operators, and returns its path.
pub(crate) fn signed_upgrade(copy: &WorkingCopy) -> String {
    let note = copy.file("upgrade.note");
    fs::write(&note, copy.stdout("ana", &["charter", "next", "--upgrade"])).expect("the text");
    for operator in ["ana", "ben", "chen"] {
        let key = copy.file(&format!("operators/{operator}/key.pem"));
        let signed = copy.stdout(operator, &["charter", "sign", "--key", &key, &note]);
        fs::write(&note, signed).expect("the note");
    }
    note
}

/// Submits an amendment, and returns the error if it is refused.
pub(crate) fn amend(copy: &WorkingCopy, note: &str) -> Result<(), String> {
    let confirm = format!("--confirm={}", copy.charter.origin.network);
    let output = copy.run("ana", &["charter", "amend", "--note", note, &confirm]);
    output
        .status
        .success()
        .then_some(())
        .ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

pub(crate) async fn replays_equal(copy: &WorkingCopy) {
    let export = copy.file("now.export");
    wait::until_true("a replay equal to every coordinator's ledger", WITHIN, || {
        fs::write(&export, copy.run("ana", &["log", "export"]).stdout).expect("the export");
        copy.run("ana", &["log", "replay", &export]).status.success()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_deployment_keeps_deciding_and_is_upgraded_by_amendment() {
    let copy = WorkingCopy::new();
    let coordinators = start_coordinators(&copy).await;
    let n2 = readmit_n2(&copy, binary::quorate()).await;

    let (proof, charter) = (copy.file("2.tlog-proof"), copy.file("charter.leaf"));
    fs::write(&proof, copy.stdout("ana", &["decision", "certificate", "2"])).expect("a file");
    let shown = copy.stdout("ana", &["log", "verify", &proof, "--charter", &charter]);
    assert!(shown.contains("readmit"), "{shown}");

    // n1's agent last reported under the released program. n3 is tombstoned and not asked.
    let note = signed_upgrade(&copy);
    let refusal = amend(&copy, &note).expect_err("n1 has not reported support");
    assert!(refusal.contains("agent/n1") && !refusal.contains("agent/n3"), "{refusal}");
    let n1 = copy.start(binary::quorate(), "agent", "n1");
    wait::until_true("the amendment", WITHIN, || amend(&copy, &note).is_ok()).await;
    let state = copy.path("agent-n2/data/gate.state");
    let is_v4 =
        || fs::read(&state).is_ok_and(|bytes| bytes.starts_with(b"quorate-gate-state/v4\n"));
    wait::until_true("a gate state of version 4", WITHIN, is_v4).await;

    drop((coordinators, n1, n2));
    fs::remove_file(&state).expect("the gate state");
    let _coordinators = start_coordinators(&copy).await;
    let _n2 = copy.start(binary::quorate(), "agent", "n2");
    wait::until_true("the agent resumes from its upgraded journal", WITHIN, is_v4).await;
    replays_equal(&copy).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released program in QUORATE_RELEASED_BINARY"]
async fn released_agents_work_with_these_coordinators() {
    let released = PathBuf::from(std::env::var_os(RELEASED_BINARY).expect(RELEASED_BINARY));
    let copy = WorkingCopy::new();
    let _coordinators = start_coordinators(&copy).await;
    let mut n1 = copy.start(released.clone(), "agent", "n1");
    let _n2 = readmit_n2(&copy, released).await;
    let note = signed_upgrade(&copy);
    if std::env::var(RELEASED_RULES).expect(RELEASED_RULES) == Version::LATEST.to_string() {
        wait::until_true("the amendment", WITHIN, || amend(&copy, &note).is_ok()).await;
        let header = format!("quorate-gate-state/v{}\n", Version::LATEST);
        let state = copy.path("agent-n1/data/gate.state");
        let is_new = || fs::read(&state).is_ok_and(|bytes| bytes.starts_with(header.as_bytes()));
        wait::until_true("the released agent follows the amendment", WITHIN, is_new).await;
    } else {
        let refusal = amend(&copy, &note).expect_err("released agents lack the newest rules");
        assert!(refusal.contains("agent/n1") && refusal.contains("agent/n2"), "{refusal}");
    }
    replays_equal(&copy).await;
    assert!(n1.is_running(), "{}", n1.log_tail());
}
