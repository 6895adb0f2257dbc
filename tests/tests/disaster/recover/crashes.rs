//! `recover` is killed at each of its failpoints, and run again.

use std::fs;

use quorate_harness::process::isolated;
use quorate_tests::binary;
use quorate_tests::scenario::{copy_folder, restore_folder};
use quorate_tests::working_copy::WorkingCopy;
use serde_json::json;

use super::{Console, REFUSED, config};

/// Runs a command until it reaches `point` for the `time`-th time. Returns whether it was killed.
fn is_killed(console: &Console, line: &str, point: &str, time: u32) -> bool {
    let orders = tempfile::tempdir().expect("a directory");
    fs::write(orders.path().join("order"), format!("{point} kill {time}")).expect("an order");
    let output = isolated(binary::quorate())
        .args(console.words(line))
        .env("QUORATE_CONFIG", "/dev/null")
        .env("QUORATE_FAILPOINTS", orders.path())
        .output()
        .expect("quorate runs");
    let is_obeyed = orders.path().join("obeyed").exists();
    assert_ne!(output.status.success(), is_obeyed, "{point} {time}: {output:?}");
    is_obeyed
}

/// Kills the command each time it reaches one of `points`, always from the same state, and then
/// calls `finish`. Returns the number of kills.
fn kill_everywhere(console: &Console, line: &str, points: &[&str], finish: impl Fn(&str)) -> u32 {
    let saved = tempfile::tempdir().expect("a directory");
    let folders = ["coordinator-1/data", "agent-n1/data"];
    folders.iter().for_each(|name| copy_folder(&console.path(name), &saved.path().join(name)));
    let restore = || {
        folders.iter().for_each(|it| restore_folder(&saved.path().join(it), &console.path(it)));
    };
    let mut kills = 0;
    for point in points {
        let before = kills;
        while is_killed(console, line, point, kills - before + 1) {
            kills += 1;
            finish(point);
            restore();
        }
        assert!(kills > before, "{point} is never reached");
        restore();
    }
    kills
}

fn collect_line() -> String {
    format!("recover collect {} --agent-config @agent-n1/agent.toml --out @c1", config(1))
}

/// Returns the `host.state` of the coordinator, after comparing it with the agent's.
fn host_state(console: &Console) -> String {
    let [coordinator, agent] = ["coordinator-1", "agent-n1"].map(|name| {
        fs::read_to_string(console.path(name).join("data/host.state")).expect("a file")
    });
    assert_eq!(coordinator, agent);
    coordinator
}

#[test]
fn collect_and_abort_are_killed_at_each_step_and_run_again() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    let collect = collect_line();
    kill_everywhere(&console, &collect, &["RecoverySuspended", "RecoveryCollected"], |_| {
        let collected = console.json(&collect);
        assert_eq!(collected["certified"], 103);
        let suspension = collected["suspension"].as_str().expect("a nonce");
        assert!(host_state(&console).contains(&format!("suspended\nsuspension {suspension}")));
    });
    console.json(&collect);
    let abort = format!("recover abort {}", config(1));
    kill_everywhere(&console, &abort, &["RecoveryEnded"], |_| {
        console.json(&abort);
        assert!(host_state(&console).contains("state resumed"));
    });
}

#[test]
#[ignore = "starts a coordinator after each of fifteen kills: about a minute"]
fn apply_is_killed_at_each_step_and_run_again() {
    let copy = WorkingCopy::new();
    let console = Console::of_released(&copy);
    console.json(&collect_line());
    console.signed_plan("@c1", "plan");
    let signatures = fs::read(console.path("coordinator-1/data/sign_once.redb")).expect("a store");
    let apply = format!("recover apply @plan {}", config(1));
    let points =
        ["RecoveryBuilt", "RecoveryStaged", "RecoveryMoved", "RecoveryInstalled", "RecoveryEnded"];
    let kills = kill_everywhere(&console, &apply, &points, |point| {
        // The daemon runs throughout, and must not open a half-replaced store.
        let coordinator = copy.start(binary::quorate(), "coordinator", "1");
        if !matches!(point, "RecoveryBuilt" | "RecoveryEnded") {
            console.fails(0, &format!("recover abort {}", config(1)), REFUSED, "interrupted");
        }
        assert_eq!(console.json(&apply)["repeated"], point != "RecoveryBuilt");
        assert!(host_state(&console).contains("state retired"));
        let old = console.path("coordinator-1/data/incarnation-1");
        assert!(fs::read(old.join("sign_once.redb")).expect("the old store") == signatures);
        assert!(["raft.redb", "leaves.redb", "heads"].iter().all(|name| old.join(name).exists()));
        let verified = console.json("recover verify @plan --wait=60s");
        let expected = (&json!(105), &json!(["kv/n2", "kv/n3"]));
        assert_eq!(
            (&verified["size"], &verified["tombstones"]),
            expected,
            "{}",
            coordinator.log_tail()
        );
    });
    assert_eq!(kills, 15);
}
