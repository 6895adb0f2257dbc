//! Pauses the member, so that it cannot act between a check of its files and its end.

use std::process::Stdio;
use std::time::Duration;

use rustix::process::Signal;
use tokio::process::{Child, Command};
use tokio::time::Instant;

use super::family::Family;
use super::{Running, Supervisor, denied};
use crate::host::procfs;

/// The time that every thread gets to stop. One may be waiting for the disk.
const STOPPING: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(2);
/// It resumes its arguments when its input closes, which happens if the agent dies.
const WATCHDOG: &str = r#"read -r line; kill -CONT "$@""#;

/// The member's paused processes. Dropping it resumes those that are left.
#[derive(Debug)]
pub struct Frozen<'a> {
    family: Family<'a>,
    _watchdog: Option<Child>,
}

impl Frozen<'_> {
    /// Returns whether every thread is paused.
    pub fn holds(&self) -> bool {
        self.family.processes().iter().all(|process| is_still(*process))
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        resume(&self.family);
    }
}

impl Supervisor {
    /// Pauses `running` with its group and its descendants, and waits until none of them runs.
    pub async fn freeze(&self, running: Running) -> Result<Frozen<'_>, String> {
        let family = self.family(Some(running));
        let frozen = Frozen { _watchdog: watchdog(family.processes()), family };
        // Parents stop first. One that has called vfork(2), as shells do, cannot stop while its child is paused.
        let mut processes = frozen.family.processes().to_vec();
        processes.sort_by_key(|process| (process.start, process.pid));
        let end = Instant::now() + STOPPING;
        for process in processes {
            let signalled = frozen.family.only(process).signal(Signal::STOP);
            signalled.map_err(|failure| denied(failure).to_string())?;
            while !is_still(process) {
                if Instant::now() >= end {
                    let pid = process.pid;
                    return Err(format!(
                        "process {pid} did not pause within {STOPPING:?}; check its disk"
                    ));
                }
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(frozen)
    }

    /// Resumes a member that an interrupted action may have left paused.
    pub fn thaw(&self) {
        resume(&self.family(self.find()));
    }
}

fn is_still(process: Running) -> bool {
    !process.is_alive() || procfs::is_frozen(process.pid)
}

fn resume(family: &Family<'_>) {
    if let Err((pid, error)) = family.signal(Signal::CONT) {
        tracing::error!(pid, %error, "cannot resume the member; send it SIGCONT");
    }
}

/// Without a shell there is no watchdog, and only the agent's next start resumes the member.
fn watchdog(processes: &[Running]) -> Option<Child> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", WATCHDOG, "sh"]).args(processes.iter().map(|it| it.pid.to_string()));
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    command.process_group(0).kill_on_drop(true).spawn().ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use super::super::ProcessConfig;
    use super::*;

    fn supervisor(base: &Path, command: &[&str]) -> Supervisor {
        let config = ProcessConfig {
            command: command.iter().map(|word| (*word).to_owned()).collect(),
            pid_file: base.join("pid"),
            directory: None,
            log_file: None,
            environment: BTreeMap::new(),
            stop_grace_ms: 300,
            stable_ms: 500,
            start_ms: 2_000,
        };
        Supervisor::new(config, &base.display().to_string())
    }

    #[tokio::test]
    async fn a_wrapper_that_waits_for_its_child_in_vfork_is_frozen() {
        let base = tempfile::tempdir().unwrap();
        let (source, wrapper) = (base.path().join("wrapper.c"), base.path().join("wrapper"));
        let code = "#include <unistd.h>\n\
                    int main(void) { for (;;) if (!vfork()) { usleep(300000); _exit(0); } }";
        std::fs::write(&source, code).unwrap();
        let built = Command::new("cc").arg(&source).arg("-o").arg(&wrapper).status().await;
        assert!(built.unwrap().success());
        let supervisor = supervisor(base.path(), &[wrapper.to_str().unwrap()]);
        let running = supervisor.start().await.unwrap();
        while supervisor.family(Some(running)).processes().len() < 2 {
            tokio::time::sleep(POLL).await;
        }

        let held = supervisor.freeze(running).await.map(|frozen| frozen.holds());
        supervisor.kill(running).await.unwrap();
        assert_eq!(held, Ok(true));
    }

    #[tokio::test]
    async fn a_frozen_member_is_resumed_by_the_drop_the_watchdog_and_the_next_start() {
        let base = tempfile::tempdir().unwrap();
        let supervisor = supervisor(base.path(), &["/bin/sleep", "300"]);
        let running = supervisor.start().await.unwrap();
        let mut paused = Vec::new();

        let frozen = supervisor.freeze(running).await.unwrap();
        paused.push(procfs::is_frozen(running.pid));
        drop(frozen);
        paused.push(procfs::is_frozen(running.pid));

        let frozen = supervisor.freeze(running).await.unwrap();
        // Waiting closes its input, as the agent's death does.
        watchdog(&[running]).unwrap().wait().await.unwrap();
        paused.push(frozen.holds());

        let frozen = supervisor.freeze(running).await.unwrap();
        supervisor.thaw();
        paused.push(frozen.holds());

        supervisor.kill(running).await.unwrap();
        assert_eq!(paused, [true, false, false, false]);
    }
}
