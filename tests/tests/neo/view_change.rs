//! A stalled chain produces blocks again without an operator.

use std::time::Duration;

use quorate_harness::neo::{Guarded, Options, VALIDATORS};
use quorate_harness::poll;
use quorate_tests::binary;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until a decision has ended, and returns every decision as `kind target state`.
fn decisions(guarded: &Guarded) -> Vec<String> {
    let ended = poll(TIMEOUT, || {
        std::thread::sleep(Duration::from_secs(1));
        let list = guarded.json(&["decision", "list"]);
        let all = list["decisions"].as_array()?;
        all.iter().find(|one| one["executions"][0]["terminal"] == true)?;
        let line = |one: &serde_json::Value| {
            let words = ["kind", "target", "state"].map(|key| one[key].as_str().unwrap_or("?"));
            words.join(" ").replace("DECISION_STATE_", "")
        };
        Some(all.iter().map(line).collect())
    });
    let logs = || (0..VALIDATORS).map(|at| guarded.agent_log(at)).collect::<Vec<_>>().join("\n");
    ended.unwrap_or_else(|| panic!("no decision ended:\n{}", logs()))
}

fn signals(guarded: &Guarded) -> Vec<usize> {
    (0..VALIDATORS).map(|at| guarded.network.signals(at)).collect()
}

#[test]
#[ignore = "needs neo-go; about 40 s"]
fn with_one_host_lost_the_stuck_validator_is_found_behind_a_healthy_primary() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut guarded = Guarded::start(&binary::quorate(), dir.path(), Options::default());
    guarded.network.wait_for_turn_of(2);
    guarded.network.stick(&[0]);
    guarded.kill_host(3);
    let height = guarded.network.height();

    assert_eq!(decisions(&guarded), ["force-view-change member:n1 EFFECTIVE"]);
    assert!(guarded.network.height() > height);
    assert_eq!(signals(&guarded), [2, 0, 0, 0], "the fault and one restart of consensus");
}
