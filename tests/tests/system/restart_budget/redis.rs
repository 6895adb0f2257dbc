//! Restarts of real, daemonizing Redis servers, configured by `init` and ordered through the command
//! line. Only the stability window is shorter than the default.

use std::time::Duration;

use quorate_harness::deployment::is_probe_confirmed;
use quorate_harness::redis::{Guarded, MEMBERS};
use quorate_harness::wait_until;

const WITHIN: Duration = Duration::from_secs(120);

fn start(dir: &tempfile::TempDir) -> Guarded {
    let window = "QUORATE__MEMBER_PROCESS__STABLE_MS=1000";
    let guarded = Guarded::start(&quorate_tests::binary::quorate(), dir.path(), &[window]);
    // `--all` begins with the members whose agents have not yet reported them up.
    wait_until("all members are reported up", WITHIN, || {
        let members = &guarded.deployment.json(&["status"])["clusters"][0]["members"];
        (0..MEMBERS.len()).all(|at| members[at]["health"] == "MEMBER_STATE_UP")
    });
    guarded
}

/// Runs `quorate restart` with `words`, and returns its exit code and its messages.
fn restart(guarded: &Guarded, words: &str) -> (Option<i32>, String) {
    let words: Vec<&str> = ["restart", "--confirm"].into_iter().chain(words.split(' ')).collect();
    let output = guarded.deployment.quorate(&words);
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
#[ignore = "needs redis-server"]
fn a_rolling_restart_stops_at_a_failure_keeps_the_floor_and_can_be_resumed() {
    let dir = tempfile::tempdir().expect("a directory");
    let guarded = start(&dir);
    let pids = || MEMBERS.map(|member| guarded.deployment.pid(member));
    let first = pids();
    let (code, said) = restart(&guarded, "n1 n9 --reason typo");
    assert_eq!((code, pids()), (Some(2), first), "{said}");

    let config = std::fs::read_to_string(guarded.config("n2")).expect("its configuration");
    std::fs::write(guarded.config("n2"), "no-such-directive\n").expect("a broken configuration");
    let (code, said) = restart(&guarded, "--all --reason upgrade");
    assert_eq!(code, Some(3), "{said}");
    assert!(said.contains("stopped at n2; restarted before it: n1\n"), "{said}");
    assert!(guarded.serves("n1") && pids()[0] != first[0], "n1 was restarted");
    let (code, refused) = restart(&guarded, "n3 --reason upgrade --expires 3s");
    assert_eq!((code, pids()[2]), (Some(3), first[2]), "n2 is down, so n3 stays: {refused}");

    std::fs::write(guarded.config("n2"), config).expect("its configuration");
    let advice = said.lines().find_map(|line| line.trim().strip_prefix("quorate restart "));
    let (code, said) = restart(&guarded, advice.expect("the command that continues"));
    assert_eq!(code, Some(0), "{said}");
    for (at, member) in MEMBERS.into_iter().enumerate() {
        assert!(guarded.serves(member) && pids()[at] != first[at], "{member}: {said}");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_frozen_server_is_replaced_without_an_operator() {
    let dir = tempfile::tempdir().expect("a directory");
    let guarded = start(&dir);
    let frozen = guarded.deployment.pid("n2").expect("a pid file");
    for member in MEMBERS {
        let folder = guarded.deployment.path(&format!("agent-{member}"));
        wait_until("the agent has seen n2 up", WITHIN, || is_probe_confirmed(&folder, "n2"));
    }
    guarded.freeze("n2");
    let decision = || guarded.deployment.json(&["decision", "show", "1"]);
    let is_effective = || decision()["state"] == "DECISION_STATE_EFFECTIVE";
    wait_until("the restart is effective", WITHIN, is_effective);
    assert!(guarded.serves("n2"));
    assert_ne!(guarded.deployment.pid("n2"), Some(frozen));
}
