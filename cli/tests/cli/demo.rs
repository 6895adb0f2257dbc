//! `quorate demo`: its events, its checks and its cleanup.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::{command, quorate, text};

/// Runs one demo at a time, because each is more than a dozen processes.
#[expect(clippy::disallowed_types, reason = "tests are threads, and no task owns them")]
fn exclusive() -> impl Drop {
    static DEMO: std::sync::Mutex<()> = std::sync::Mutex::new(());
    DEMO.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Returns the processes whose command line names this directory.
fn processes_of(directory: &Path) -> Vec<u32> {
    let wanted = text(directory);
    let entries = std::fs::read_dir("/proc").expect("/proc").flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(|pid| {
            std::fs::read(format!("/proc/{pid}/cmdline"))
                .is_ok_and(|line| String::from_utf8_lossy(&line).contains(wanted))
        })
        .collect()
}

#[track_caller]
fn wait_until(what: &str, holds: impl Fn() -> bool) {
    quorate_harness::wait_until(what, Duration::from_secs(120), holds);
}

/// Runs the demo with `--assert` in `kept`, and calls `on_event` while it runs.
fn run(
    kept: &Path,
    more: &[&str],
    on_event: impl FnMut(&Value),
) -> (Vec<Value>, crate::support::RunOutput) {
    let _alone = exclusive();
    let mut demo = command()
        .args(["demo", "--assert", "--json", "--port", "0", "--keep", text(kept)])
        .args(more)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the demo starts");
    let lines = BufReader::new(demo.stdout.take().expect("piped")).lines();
    let events = lines.map(|line| serde_json::from_str(&line.expect("a line")).expect("JSON"));
    let events = events.inspect(on_event).collect();
    let ran = demo.wait_with_output().expect("the demo ends").into();
    wait_until("no process is left", || processes_of(kept).is_empty());
    (events, ran)
}

fn named<'a>(events: &'a [Value], name: &str) -> Vec<&'a Value> {
    events.iter().filter(|event| event["event"] == name).collect()
}

#[test]
#[ignore = "a minute"]
fn four_coordinators_execute_the_three_decisions_in_order() {
    let directory = tempfile::tempdir().expect("a directory");
    let kept = directory.path().join("demo");
    let (events, ran) = run(&kept, &["--coordinators", "4", "--seed", "7"], |_| {});
    ran.good();
    // Each event in the order of the scenario, with the keys that programs read.
    let mut rest = events.iter();
    for expected in [
        "banner seed reader board endpoints coordinators threshold faults directory config",
        "up",
        "lie",
        "proposed proposal kind target votes",
        "vote proposal kind target votes",
        "certificate cosignedBy votes",
        "evidence leafIndex key",
        "decision number token state leafIndex",
        "suspected agent member state",
        "decision",
        "waiting proposal nextAllowed",
        "memberKilled",
        "refused",
        "leaderKilled",
        "newLeader leader term",
        "back",
        "decision",
        "healed member pid starts height peers banned",
        "refused",
        "summary leaves root cosignedBy ledgerHash decisions evidence nextAllowed restarts",
        "next commands",
    ] {
        let (name, keys) = expected.split_once(' ').unwrap_or((expected, "text"));
        let event = rest.find(|event| event["event"] == name);
        let event = event.unwrap_or_else(|| panic!("no {name} in its place: {events:#?}"));
        let mut keys = keys.split(' ').chain(["atMs", "text"]);
        assert!(keys.all(|key| !event[key].is_null()), "{expected}: {event}");
    }
    let summary = named(&events, "summary")[0];
    assert!(summary["effective"] == 3 && summary["waiting"].is_u64(), "{summary}");
    let checks = named(&events, "guarantee");
    assert!(checks.len() == 12 && checks.iter().all(|check| check["holds"] == true), "{checks:#?}");
    let (charter, log) = (kept.join("charter.leaf"), kept.join("log.txt"));
    quorate(&["log", "verify", text(&log), "--charter", text(&charter)]).good();
    // A real server refuses the demo's directory.
    let config = kept.join("coordinator-1/coordinator.toml");
    quorate(&["coordinator", "run", "--config", text(&config), "-o", "json"])
        .refused(2, "CONFIG_INVALID");
}

#[test]
#[ignore = "a minute"]
fn effects_that_the_members_do_not_show_fail_their_checks_with_exit_3() {
    let directory = tempfile::tempdir().expect("a directory");
    let kept = directory.path().join("demo");
    let (events, ran) = run(&kept, &[], |event| {
        // n3 is dead by now. Falsify its disk.
        if event["event"] == "leaderKilled" {
            let data = kept.join("member-n3/data");
            let write =
                |name, text: String| std::fs::write(data.join(name), text).expect("written");
            let settings = std::fs::read(data.join("settings")).expect("the settings");
            let mut settings: Value = serde_json::from_slice(&settings).expect("JSON");
            (settings["banned"], settings["view"]) = (json!(["member:n5"]), json!(0));
            write("settings", settings.to_string());
            write("starts", "normal\nnormal\n".to_owned());
            write("blocks", json!({ "height": 1, "producer": "n3", "hash": "fork" }).to_string());
        }
    });
    let error = ran.refused(3, "GUARANTEE_BROKEN");
    let broken = "does not hold: ban, view-change, one-survivor, single-effect, budget";
    assert_eq!(error["message"], broken, "{events:#?}");
}

#[test]
fn a_busy_port_is_named_before_anything_starts() {
    let directory = tempfile::tempdir().expect("a directory");
    let kept = directory.path().join("demo");
    let taken = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
    let port = taken.local_addr().expect("an address").port().to_string();
    let ran = quorate(&["demo", "--port", &port, "--keep", text(&kept), "-o", "json"]);
    let error = ran.refused(1, "PORT_BUSY");
    assert_eq!(error["metadata"]["port"], port);
    assert!(!kept.exists());
}

/// Sends `signal` to a demo once its agents run, and expects no process and no file to be left.
fn ends_by(signal: &str) {
    let _alone = exclusive();
    let directory = tempfile::tempdir().expect("a directory");
    let temporary = directory.path();
    let mut demo = command()
        .args(["demo", "--port", "0", "--duration", "300s"])
        .env("TMPDIR", temporary)
        .stdout(Stdio::null())
        .spawn()
        .expect("the demo starts");
    // Five members, three coordinators, five agents.
    wait_until("all processes run", || processes_of(temporary).len() >= 13);
    let killed = Command::new("kill").args([signal, &demo.id().to_string()]).status();
    assert!(killed.expect("kill runs").success());
    assert!(!demo.wait().expect("the demo ends").success());
    wait_until("no process is left", || processes_of(temporary).is_empty());
    wait_until("no file is left", || temporary.read_dir().expect("a directory").count() == 0);
}

#[test]
fn ctrl_c_leaves_neither_a_process_nor_a_file() {
    ends_by("-INT");
}

#[test]
fn sigkill_leaves_neither_a_process_nor_a_file() {
    ends_by("-KILL");
}
