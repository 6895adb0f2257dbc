//! The third release: its Rust program, its system files and its declaration without a wait.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use quorate_attest::agent_statement::Answer;
use quorate_attest::reading::{Cause, ServiceState};
use quorate_node::action::{Execution, Measure, Witness};
use quorate_node::execute::report::Outcome;
use quorate_tests::working_copy::{WorkingCopy, fixture, ledger_hash};
use quorate_tests::{binary, manual, settings, wait};

use super::program_3;

const WITHIN: Duration = Duration::from_secs(120);
/// Is set in the process whose `SSH_AUTH_SOCK` names the fake agent.
const HAS_FAKE_AGENT: &str = "QUORATE_TEST_FAKE_SSH_AGENT";

fn frozen(name: &str) -> PathBuf {
    fixture("..").join(name)
}

#[test]
fn its_system_files_are_accepted() {
    for (name, port) in [("consul", 8_500), ("galera", 3_306), ("mongodb", 27_017)] {
        let path = frozen(&format!("systems-1/{name}.toml")).display().to_string();
        assert_eq!(program_3::system_file(&path).expect(name), (Some(port), true));
    }
}

#[test]
fn its_false_alarm_and_declaration_without_a_wait_replay_to_the_same_hash() {
    let file = |name: &str| frozen("no-wait-1").join(name).display().to_string();
    let (export, charter) = (file("log.export"), file("charter.leaf"));
    for signed in [&export, &file("declaration.tlog-proof")] {
        drop(binary::stdout_of(&["log", "verify", signed, "--charter", &charter], None));
    }
    let hash = ledger_hash(&frozen("no-wait-1/replay.json"));
    drop(binary::stdout_of(
        &["log", "replay", &export, "--charter", &charter, "--against", &hash],
        None,
    ));
}

#[test]
fn its_witness_of_a_skipped_wait_gives_the_same_note() {
    let record = fs::read_to_string(frozen("no-wait-1/record.json")).expect("the record");
    let grounds = "2 hosts attested to stay off until the survivor has started";
    let witness = Witness::default().with("no-wait", Measure::Value(grounds.to_owned()));
    let execution = Execution { answer: Answer::Applied, detail: String::new() };
    let notes = Outcome::measured(&execution, &witness, None, None).told.notes;
    let note = format!("{:?}", notes.last().expect("a note"));
    manual::assert_has(&record, &[witness.text().lines().last().expect("a line"), &note]);
}

#[test]
fn its_program_judges_a_cluster() {
    for (answers, state, cause, command) in [
        ([true, true, true], ServiceState::Serving, None, ""),
        ([true, true, false], ServiceState::Degraded, Some(Cause::MemberMissing), "quorate status"),
        (
            [true, false, false],
            ServiceState::NotServing,
            Some(Cause::QuorumLost),
            "quorate declare-dead kv",
        ),
    ] {
        let verdict = program_3::verdict(&answers).expect("a verdict");
        assert_eq!(verdict, (state, cause, command.to_owned()));
    }
}

#[test]
fn its_program_tells_the_refusals_of_a_gate_apart() {
    let member = "n1".parse().expect("a member");
    for (why, label) in [
        ("another host has replaced this one, so its gate stays closed for good", "replaced"),
        ("the charter does not list this host's key", "unlisted"),
        ("the log was restored, and operators have not settled what it lost: a ban", "unsettled"),
        ("decision 1 declared it dead", "dead"),
    ] {
        assert_eq!(program_3::label(&program_3::refusal(&member, why)), label);
    }
}

#[test]
fn its_program_signs_with_a_file_and_catches_the_refusal_of_its_own_key() {
    let copy = WorkingCopy::of(&frozen("released-3"));
    let signed = program_3::sign(&copy.path("operators/ana/key.pem"), copy.charter.clone());
    let founding = settings::read_charter(&copy.path("charter.leaf"));
    assert!(founding.lines.contains(&signed.expect("a signature").lines[0]));
    let refused = program_3::sign_locked(&copy.charter.agent[0].key, copy.charter.clone());
    assert!(refused.expect_err("a refusal").message.starts_with("the key is locked"));
}

/// A FAKE `ssh-agent` that lists the key `blob`, and then refuses to sign.
fn list_and_refuse(listener: &UnixListener, blob: &[u8]) {
    let framed = |bytes: &[u8]| {
        [&u32::try_from(bytes.len()).expect("a length").to_be_bytes()[..], bytes].concat()
    };
    let one_identity = [&[12, 0, 0, 0, 1][..], &framed(blob), &framed(b"")].concat();
    let failure = vec![5];
    for answer in [one_identity, failure] {
        let (mut stream, _) = listener.accept().expect("a connection");
        let mut length = [0; 4];
        stream.read_exact(&mut length).expect("a length");
        stream.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize]).expect("a request");
        stream.write_all(&framed(&answer)).expect("the answer");
    }
}

#[test]
fn its_program_catches_the_refusal_of_ssh_agent() {
    let key = frozen("ssh-agent-key/key.pem");
    if std::env::var_os(HAS_FAKE_AGENT).is_some() {
        let charter = settings::read_charter(&frozen("released-3/charter.leaf")).statement;
        let refusal = program_3::sign(&key, charter).expect_err("a refusal");
        assert_eq!(refusal.reason, "SSH_AGENT_FAILED");
        assert!(refusal.message.ends_with("the agent refused"), "{refusal}");
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("agent.sock");
    let listener = UnixListener::bind(&socket).expect("a socket");
    let line = fs::read_to_string(&key).expect("the key");
    let blob = Base64::decode_vec(line.split(' ').nth(1).expect("a blob")).expect("base64");
    std::thread::spawn(move || list_and_refuse(&listener, &blob));
    // A process with threads cannot safely change its environment, so this test runs itself again.
    let mut again = Command::new(std::env::current_exe().expect("this program"));
    again.arg("its_program_catches_the_refusal_of_ssh_agent");
    let output = again.env("SSH_AUTH_SOCK", &socket).env(HAS_FAKE_AGENT, "1").output();
    manual::assert_has(&manual::transcript(&output.expect("it runs")), &[" 1 passed; 0 failed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn its_program_finds_the_declaration_that_an_outage_needs() {
    let signals = tempfile::tempdir().expect("a folder");
    let signal = |name: &str| signals.path().join(name);
    let variable = format!("SIGNALS='{}'", signals.path().display());
    let scripts = ["disaster/system_file/site", "system/released/outage"];
    let site = tokio::task::spawn_blocking(move || manual::run_script(&scripts, &variable, "10m"));
    wait::until_true("a cluster", WITHIN, || signal("prod").exists() || site.is_finished()).await;

    let session = program_3::connect(&signal("prod/config.toml"), "ana").expect("a session");
    let cluster = "kv".parse().expect("a cluster");
    let is_started = async || program_3::is_started(&session, &cluster).await.ok()?.then_some(());
    wait::until("the cluster serves", WITHIN, is_started).await;
    assert_eq!(program_3::due_declaration(&session).await.expect("an answer"), None);

    fs::write(signal("lose"), "").expect("a signal");
    let due = async || program_3::due_declaration(&session).await.ok()?;
    assert_eq!(
        wait::until("a declaration is due", WITHIN, due).await,
        ["--survivor=n1", "--dead=n2=attest:stays-off", "--dead=n3=attest:stays-off"]
    );
    let advised = async || program_3::advised_declaration(&session).await.ok()?;
    let (survivor, arguments) = wait::until("a declaration is advised", WITHIN, advised).await;
    assert_eq!(survivor, "n1");
    manual::assert_has(
        &arguments.join(" "),
        &["declare-dead", "--survivor n1", "--dead n2=attest:"],
    );
    fs::write(signal("end"), "").expect("a signal");
    site.await.expect("the script passes");
}
