//! A member's startup: the time from the opening of its gate to its first answer.

use std::time::Duration;

use quorate_platform::pace;
use quorate_platform::wait::Wait;
use tokio::sync::watch;
use tokio::time::Instant;

use super::service::Manager;
use super::status::Status;
use crate::host::procfs::Running;
use crate::host::{patience, procfs};

/// The time for the checks at both ends of a stability window.
const LAST_CHECKS: Duration = Duration::from_secs(10);

/// Tells a run that is still starting from one that hangs. Clones share their state.
#[derive(Debug, Clone)]
pub struct Startup {
    /// The longest startup on an idle host: `start_ms`.
    pub limit: Duration,
    answered: watch::Sender<Option<Instant>>,
    /// When the process was last seen waiting at its gate.
    gated: watch::Sender<Option<Instant>>,
}

impl Startup {
    /// Allows each start `limit_ms` until its first answer.
    pub fn new(limit_ms: u64) -> Self {
        Self {
            limit: Duration::from_millis(limit_ms),
            answered: watch::Sender::new(None),
            gated: watch::Sender::new(None),
        }
    }

    /// Records that the member of `manager` has just answered, which ends its startup.
    pub fn note_answer(&self, manager: &Manager) {
        let Manager::Commands(commands) = manager else { return self.mark_answered() };
        // A run that was first seen when it hangs would seem new. So they are asked, once for each run.
        if commands.unchanged_since().is_none_or(|since| self.has_not_answered_since(since)) {
            let (startup, commands) = (self.clone(), commands.clone());
            drop(quorate_platform::task::spawn(async move {
                if commands.state().await.is_ok() {
                    startup.mark_answered();
                }
            }));
        }
    }

    fn mark_answered(&self) {
        self.answered.send_replace(Some(Instant::now()));
    }

    fn has_not_answered_since(&self, since: Instant) -> bool {
        self.answered.borrow().is_none_or(|at| at < since)
    }

    /// Returns whether the manager is still starting the member, or its run is younger than both the
    /// limit and the member's last answer.
    pub fn lasts(&self, status: &Status) -> bool {
        match status {
            Status::Unit(state) if state.active == "activating" && state.job != 0 => true,
            Status::Process { .. } | Status::Unit(_) => {
                status.pid().and_then(procfs::alive).is_some_and(|it| self.lasts_for(it))
            }
            Status::Commands { since, .. } => {
                status.run().is_some()
                    && self.has_not_answered_since(*since)
                    && since.elapsed() < patience::for_process(self.limit, None)
            }
        }
    }

    /// The time at its gate does not count, or a member would seem to hang right after a long wait.
    fn lasts_for(&self, running: Running) -> bool {
        if running.is_at_gate() && procfs::stat(running.pid).is_some_and(|stat| !stat.is_paused) {
            self.gated.send_replace(Some(Instant::now()));
            return true;
        }
        let opened = self.gated.borrow().map_or(Duration::MAX, |at| at.elapsed());
        let silence = self.answered.borrow().map_or(Duration::MAX, |at| at.elapsed());
        let limit = || patience::for_process(self.limit, Some(running.pid));
        running.age().map(|age| age.min(opened)).is_some_and(|age| age < silence && age < limit())
    }
}

/// The wait for a new process's first answer, which load extends.
#[derive(Debug)]
pub struct StartWait {
    began: Instant,
    limit: Duration,
    /// The longest wait that leaves time for the stability window.
    longest: Duration,
    /// The start of the newest check.
    checked: Instant,
}

impl StartWait {
    /// Begins a wait of `limit`, which a window of `stable` is to follow within `deadline`.
    pub fn new(limit: Duration, stable: Duration, deadline: Duration) -> Self {
        let longest = deadline.saturating_sub(stable + LAST_CHECKS).max(limit).min(deadline);
        Self { began: Instant::now(), limit, longest, checked: Instant::now() }
    }

    /// Returns the end of the wait, after a check of the process `pid`.
    fn end(&self, pid: Option<i32>) -> Instant {
        // A check from before a pause of the agent does not describe the present.
        if pace::paused_since(self.checked) {
            return self.began + self.longest;
        }
        self.began + patience::for_process(self.limit, pid).min(self.longest)
    }

    /// Pauses before the next check. Returns `false` if the wait is over.
    pub async fn again(&mut self, pid: Option<i32>, pause: Duration) -> bool {
        let goes_on = Wait::until(self.end(pid), pause).again().await;
        self.checked = Instant::now();
        goes_on
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_at_a_gate_is_no_hang() {
        // The fake gate is a script that waits for the end of its input.
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("gate"), "read line").unwrap();
        for (arguments, lasts) in [(["gate", "--"], true), (["-c", "read line"], false)] {
            let mut command = std::process::Command::new("sh");
            command.args(arguments).current_dir(folder.path());
            let mut child = command.stdin(std::process::Stdio::piped()).spawn().unwrap();
            let running = procfs::alive(i32::try_from(child.id()).unwrap()).unwrap();
            while procfs::command_line(running.pid).first().is_none_or(|word| word != "sh") {
                std::thread::yield_now();
            }
            let startup = Startup::new(10_000);
            // An earlier answer ends the startup of any process that is not at its gate.
            std::thread::sleep(Duration::from_millis(200));
            startup.mark_answered();
            let found = startup.lasts_for(running);
            child.wait().unwrap();
            assert_eq!(found, lasts, "{arguments:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_start_gets_its_limit_and_load_never_takes_the_stability_window() {
        let seconds = Duration::from_secs;
        for (deadline, idle, longest) in [(120, 10, 80), (40, 10, 10), (4, 4, 4)] {
            let mut wait = StartWait::new(seconds(10), seconds(30), seconds(deadline));
            while wait.again(None, seconds(3)).await {}
            assert_eq!((wait.began.elapsed(), wait.longest), (seconds(idle), seconds(longest)));
        }
    }
}
