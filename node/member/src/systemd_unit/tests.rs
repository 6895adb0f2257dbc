//! The ending of a unit, from the properties that systemd shows after each event.

use super::{LastExit, State};
use crate::host::last_run::Ending::{Crashed, NotEnded, Stopped, Unknown};

const STARTED: u64 = 1_000;

#[test]
fn a_stop_job_is_told_from_a_crash() {
    // The endings are those of the run that has answered, and of a later one.
    for (event, restart, active, result, job, pid, endings) in [
        ("running", "no", "active", "success", 0, 7, [NotEnded; 2]),
        ("stop", "no", "inactive", "success", 0, 0, [Stopped; 2]),
        ("slow stop", "no", "deactivating", "success", 5, 7, [Stopped; 2]),
        ("stop that times out", "no", "failed", "timeout", 0, 0, [Stopped, Unknown]),
        ("stop with exit 1", "on-failure", "failed", "exit-code", 0, 0, [Stopped, Crashed]),
        ("exit 1", "no", "failed", "exit-code", 0, 0, [Crashed; 2]),
        ("listed exit", "always", "failed", "exit-code", 0, 0, [Crashed; 2]),
        ("exit 1", "on-abnormal", "failed", "exit-code", 0, 0, [Crashed; 2]),
        ("SIGKILL", "no", "failed", "signal", 0, 0, [Crashed; 2]),
        ("SIGKILL", "on-failure", "activating", "signal", 0, 0, [NotEnded; 2]),
        ("start limit", "always", "failed", "start-limit-hit", 0, 0, [Crashed; 2]),
        ("crash loop", "always", "failed", "exit-code", 0, 0, [Unknown, Crashed]),
        ("closed gate", "always", "inactive", "exec-condition", 0, 0, [Unknown; 2]),
        ("unloaded", "no", "inactive", "success", 0, 0, [Stopped; 2]),
    ] {
        let restarts = if event == "crash loop" { 5 } else { 0 };
        let started = if event == "unloaded" { 0 } else { STARTED };
        let state = State { active: active.into(), job, pid, started, restarts };
        let exit = LastExit {
            result: Some(result.into()),
            restart: Some(restart.into()),
            prevents_restart: event == "listed exit",
        };
        for (answered, expected) in [STARTED + 1, STARTED - 1].into_iter().zip(endings) {
            assert_eq!(exit.ending(&state, Some(answered)), expected, "{event}, Restart={restart}");
        }
        if started == 0 {
            assert_eq!(exit.ending(&state, None), Unknown, "it has not run since the boot");
        }
    }
}
