//! Starved agents beside real Redis servers, with what `init` writes and every default.

use std::thread::sleep;
use std::time::Duration;

use quorate_harness::redis::{Guarded, MEMBERS};
use quorate_harness::wait_until;
use rustix::process::{Pid, Signal, kill_process};

const WITHIN: Duration = Duration::from_secs(180);
/// Longer than a probe's timeout.
const PAUSE: Duration = Duration::from_secs(6);
/// Twice as many as the failures that make a suspicion.
const PAUSES: usize = 6;

fn signal(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).expect("a process id"), signal).expect("it runs");
}

fn signal_agents(guarded: &Guarded, sent: Signal) {
    for at in 0..MEMBERS.len() {
        signal(i32::try_from(guarded.agent_pid(at)).expect("a process id"), sent);
    }
}

#[test]
#[ignore = "needs redis-server; takes two minutes"]
fn starved_agents_accuse_nobody_and_still_restart_a_member_that_hangs() {
    let dir = tempfile::tempdir().expect("a directory");
    let guarded = Guarded::start(&quorate_tests::binary::quorate(), dir.path(), &[]);
    let deployment = &guarded.deployment;
    wait_until("all members are reported up", WITHIN, || {
        let members = &deployment.json(&["status"])["clusters"][0]["members"];
        (0..MEMBERS.len()).all(|at| members[at]["health"] == "MEMBER_STATE_UP")
    });
    let pids = || MEMBERS.map(|member| deployment.pid(member).expect("a pid file"));
    let accuses = |line: &&str| line.contains("seen") && line.contains("unreachable");
    let accusations =
        || MEMBERS.map(|member| deployment.agent_log(member).lines().filter(accuses).count());
    let (first, before) = (pids(), accusations());

    // The members stop before the agents and resume after them, as on a host that is paused as a whole.
    // So every pause finds probes under way, and their answers come only after the agents have resumed.
    for _ in 0..PAUSES {
        first.iter().for_each(|pid| signal(*pid, Signal::STOP));
        sleep(Duration::from_millis(1_100));
        signal_agents(&guarded, Signal::STOP);
        sleep(PAUSE);
        signal_agents(&guarded, Signal::CONT);
        sleep(Duration::from_millis(200));
        first.iter().for_each(|pid| signal(*pid, Signal::CONT));
        sleep(Duration::from_millis(300));
    }
    assert_eq!(accusations(), before, "{}", deployment.agent_log("n1"));
    let decision = || deployment.json(&["decision", "show", "1"]);
    assert!(decision()["state"].is_null(), "{}", decision());
    assert_eq!(pids(), first);

    // The agents stay starved: they run for a third of the time.
    guarded.freeze("n2");
    wait_until("the restart is effective", WITHIN, || {
        signal_agents(&guarded, Signal::STOP);
        sleep(Duration::from_secs(2));
        signal_agents(&guarded, Signal::CONT);
        sleep(Duration::from_secs(1));
        decision()["state"] == "DECISION_STATE_EFFECTIVE"
    });
    assert!(guarded.serves("n2"));
    assert_ne!(accusations(), before, "the logs show a real hang");
    let last = pids();
    assert_eq!([0, 1, 2].map(|at| last[at] == first[at]), [true, false, true]);
    assert!(deployment.json(&["decision", "show", "2"])["state"].is_null(), "a second restart");
}
