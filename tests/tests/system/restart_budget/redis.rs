//! Restarts of real, daemonizing Redis servers, configured by `init` and ordered through the command
//! line. Only the stability window is shorter than the default. Each is judged by the writes that the
//! primary and both replicas have acknowledged (*last-copy*).

use std::time::Duration;

use quorate_harness::deployment::is_probe_confirmed;
use quorate_harness::redis::{Guarded, MEMBERS};
use quorate_harness::{ports, wait_until};

const WITHIN: Duration = Duration::from_secs(120);

fn start(dir: &tempfile::TempDir) -> Guarded {
    let window = "QUORATE__MEMBER_PROCESS__STABLE_MS=1000";
    let guarded = Guarded::replicated(&quorate_tests::binary::quorate(), dir.path(), &[window]);
    // `--all` begins with the members whose agents have not yet reported them up.
    wait_until("all members are reported up", WITHIN, || {
        let members = &guarded.deployment.json(&["status"])["clusters"][0]["members"];
        (0..MEMBERS.len()).all(|at| members[at]["health"] == "MEMBER_STATE_UP")
    });
    guarded
}

/// Writes 100 keys under `prefix`, which both replicas confirm.
fn write(guarded: &Guarded, prefix: &str) {
    let is_linked = || guarded.ask(0, "info replication").matches("state=online").count() == 2;
    wait_until("both replicas follow", WITHIN, is_linked);
    let writes = Vec::from_iter((0..100).map(|at| format!("set {prefix}/{at} x"))).join("\n");
    let answers = guarded.ask(0, &format!("{writes}\nwait 2 60000\n"));
    assert_eq!(answers, format!("{}2", "OK\n".repeat(100)));
}

/// Waits until each of the members at these indices holds `count` keys.
fn await_keys(guarded: &Guarded, members: &[usize], count: usize) {
    let holds = |at: &usize| guarded.ask(*at, "dbsize") == count.to_string();
    wait_until("the members hold the acknowledged writes", WITHIN, || members.iter().all(holds));
}

/// Runs an `agent` command on the host of n1, and returns whether it succeeded and its messages.
fn on_primary(guarded: &Guarded, words: &[&str]) -> (bool, String) {
    let config = guarded.deployment.agent_config("n1").display().to_string();
    let output = guarded.deployment.quorate(&[&["agent"], words, &["--config", &config]].concat());
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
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
    write(&guarded, "first");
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
    await_keys(&guarded, &[0, 1, 2], 100);
}

#[test]
#[ignore = "needs redis-server"]
fn a_frozen_server_is_replaced_without_an_operator() {
    let dir = tempfile::tempdir().expect("a directory");
    let guarded = start(&dir);
    write(&guarded, "first");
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
    await_keys(&guarded, &[0, 1, 2], 100);
}

#[test]
#[ignore = "needs redis-server"]
fn a_crashed_primary_is_not_started_behind_its_replicas_and_a_promotion_keeps_every_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let guarded = start(&dir);
    write(&guarded, "saved");
    assert_eq!(guarded.ask(0, "save"), "OK");
    write(&guarded, "unsaved");
    guarded.kill("n1");
    wait_until("n1 has ended", WITHIN, || !guarded.serves("n1"));
    // No agent need have read the last writes yet.
    let (has_started, said) = on_primary(&guarded, &["start-member"]);
    assert!(!has_started && said.contains("promote n"), "{said}");
    wait_until("status names the loss", WITHIN, || {
        guarded.deployment.json(&["status"]).to_string().contains("would-lose-data")
    });
    let (code, said) = restart(&guarded, "n1 --reason crashed");
    assert!(code != Some(0) && said.contains("--accept-loss"), "{said}");
    await_keys(&guarded, &[1, 2], 200);

    let follow = format!("replicaof 127.0.0.1 {}\n", guarded.port(1));
    let config = std::fs::read_to_string(guarded.config("n1")).expect("its configuration");
    assert_eq!(guarded.ask(1, "replicaof no one"), "OK");
    assert_eq!(guarded.ask(2, &follow), "OK");
    std::fs::write(guarded.config("n1"), config + &follow).expect("its configuration");
    let (has_started, said) = on_primary(&guarded, &["start-member"]);
    assert!(has_started, "{said}");
    await_keys(&guarded, &[0, 1, 2], 200);
    wait_until("status names the `replicaof` that n2 has kept", WITHIN, || {
        guarded.deployment.json(&["status"]).to_string().contains("starts-as-replica")
    });
}

#[test]
#[ignore = "needs redis-server"]
fn a_server_that_would_not_save_is_not_stopped() {
    let dir = tempfile::tempdir().expect("a directory");
    let guarded = start(&dir);
    write(&guarded, "unsaved");
    assert_eq!(guarded.ask(0, "config set save \"\""), "OK");
    let first = guarded.deployment.pid("n1");
    let (code, said) = restart(&guarded, "n1 --reason upgrade");
    assert!(code != Some(0) && said.contains("--accept-loss"), "{said}");

    let nowhere = format!("replicaof {}", ports::address().to_string().replace(':', " "));
    for replica in [1, 2] {
        assert_eq!(guarded.ask(replica, &nowhere), "OK");
    }
    assert_eq!(guarded.ask(0, "set alone x"), "OK");
    let (is_held, said) = on_primary(&guarded, &["hold", "--reason", "upgrade"]);
    assert!(!is_held && said.contains("would not save"), "{said}");
    assert_eq!(guarded.deployment.pid("n1"), first);
    await_keys(&guarded, &[0], 101);
}
