//! The process that stays behind as the member's parent. Only a parent learns the exit status, by
//! which the agent tells a stop from a crash. The agent cannot be that parent, because it may restart.
//!
//! On a socket, the parent sends one byte when it is ready, reads a [`Request`], and sends a [`Reply`].
//! The asker does not yield between the last two, so a cancelled start cannot take effect later. That wait
//! has no time limit: a start that a stalled disk holds up may still succeed, so no second one may begin.
//! If the asker is killed while the log's disk stalls, the parent gives up, because a successor may ask again.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};

use super::{Launched, ProcessConfig, Running, Supervisor};

/// The pause between two looks at a member that has outlived its parent.
const POLL: Duration = Duration::from_secs(1);

static IS_ENABLED: AtomicBool = AtomicBool::new(false);

#[derive(Serialize, Deserialize)]
struct Request {
    config: ProcessConfig,
    marker: String,
}

#[derive(Serialize, Deserialize)]
struct Reply {
    pid: i32,
    start: u64,
    pid_file_error: Option<String>,
}

/// Gives each member that this program starts a parent of its own. The program must call
/// [`run_member_parent`] for its arguments `agent member-parent`.
pub fn enable_member_parents() {
    IS_ENABLED.store(true, SeqCst);
}

/// Starts the requested member, and waits for its end. Returns whether its start has not failed.
pub async fn run_member_parent() -> io::Result<bool> {
    serve(UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?)).await
}

async fn serve(mut socket: UnixStream) -> io::Result<bool> {
    socket.write_all(b"+")?;
    let Request { config, marker } = receive(&socket)?;
    let supervisor = Supervisor { marker, ..Supervisor::new(config, "") };
    let command = supervisor.command()?;
    if !asker_waits(&socket)? {
        return Ok(false);
    }
    let (Launched { running, pid_file }, reaper) = supervisor.launch(command)?;
    let pid_file_error = pid_file.err().map(|error| error.to_string());
    // The member needs its parent even if the asker has been killed.
    drop(send(&socket, &Reply { pid: running.pid, start: running.start, pid_file_error }));
    reaper.await.map_err(io::Error::other)?;
    Ok(supervisor.start_has_not_failed())
}

/// The asker sends nothing after its request, so a read returns only if the asker has ended.
fn asker_waits(mut socket: &UnixStream) -> io::Result<bool> {
    socket.set_nonblocking(true)?;
    let waits = socket.read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
    socket.set_nonblocking(false)?;
    Ok(waits)
}

fn send(mut socket: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    socket.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}

fn receive<T: DeserializeOwned>(socket: &UnixStream) -> io::Result<T> {
    let mut line = String::new();
    BufReader::new(socket).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

/// A parent that waits for its request. If it is dropped, it ends and starts nothing.
pub(super) struct Parent {
    process: Child,
    socket: UnixStream,
}

impl Parent {
    /// Starts a parent, if this program can have one.
    pub(super) async fn ready() -> Option<Self> {
        if !IS_ENABLED.load(SeqCst) {
            return None;
        }
        let warn = |error: &_| tracing::warn!(%error, "cannot start a parent for the member");
        Self::spawn().await.inspect_err(warn).ok()
    }

    async fn spawn() -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        // This name works even after an upgrade has replaced the program's file.
        let process = Command::new("/proc/self/exe")
            .arg0("quorate")
            .args(["agent", "member-parent"])
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        ours.set_nonblocking(true)?;
        let mut ours = tokio::net::UnixStream::from_std(ours)?;
        ours.read_u8().await?;
        let socket = ours.into_std()?;
        socket.set_nonblocking(false)?;
        Ok(Self { process, socket })
    }

    /// Asks the parent to start the member. Returns `None` if that has failed and no new process runs.
    pub(super) fn launch(mut self, supervisor: &Supervisor) -> Option<Launched> {
        let before = supervisor.find();
        let Supervisor { config, marker, .. } = supervisor.clone();
        let reply =
            send(&self.socket, &Request { config, marker }).and_then(|()| receive(&self.socket));
        let launched = match reply {
            Ok(Reply { pid, start, pid_file_error }) => Launched {
                running: Running { pid, start },
                pid_file: pid_file_error.map_or(Ok(()), |error| Err(io::Error::other(error))),
            },
            Err(error) => {
                tracing::warn!(%error, "the member's parent has not confirmed the start");
                // It must not start the member later, but it may have done so already.
                drop(self.process.start_kill());
                let running = supervisor.find().filter(|found| Some(*found) != before)?;
                Launched { running, pid_file: Ok(()) }
            }
        };
        let (supervisor, running) = (supervisor.clone(), launched.running);
        supervisor.launched.store(running.pid, SeqCst);
        quorate_platform::task::spawn(async move {
            if !self.process.wait().await.is_ok_and(|status| status.success()) {
                // A member outlives a parent that was killed.
                while running.is_alive() {
                    tokio::time::sleep(POLL).await;
                }
                supervisor.note_failed_start(running.pid);
            }
        });
        Some(launched)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_start_that_its_log_holds_up_happens_only_if_the_asker_still_waits() {
        for waits in [true, false] {
            let directory = tempfile::tempdir().unwrap();
            let (log, pid_file) = (directory.path().join("log"), directory.path().join("pid"));
            // Opening a named pipe blocks until it has a reader, like a file on a stalled disk.
            assert!(std::process::Command::new("mkfifo").arg(&log).status().unwrap().success());
            let config =
                serde_json::json!({ "command": ["true"], "pid_file": pid_file, "log_file": log });
            let request = Request {
                config: serde_json::from_value(config).unwrap(),
                marker: format!("QUORATE_TEST={}", directory.path().display()),
            };
            let (mut ours, theirs) = UnixStream::pair().unwrap();
            let asker = std::thread::spawn(move || {
                ours.read_exact(&mut [0]).unwrap();
                send(&ours, &request).unwrap();
                std::thread::sleep(Duration::from_millis(100));
                if !waits {
                    ours.shutdown(std::net::Shutdown::Both).unwrap();
                }
                (ours, std::fs::File::open(log).unwrap())
            });
            assert_eq!(serve(theirs).await.unwrap(), waits);
            assert_eq!(pid_file.exists(), waits);
            asker.join().unwrap();
        }
    }
}
