//! Reports readiness, status and liveness to systemd (`sd_notify(3)`).
//!
//! Neither readiness nor the watchdog depends on a quorum. Otherwise the first of three hosts could
//! not finish booting, and a lost quorum would make systemd kill the survivors.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use quorate_attest::terminal;
use quorate_platform::{blocking, file};
use sd_notify::NotifyState;

/// The longest time between two checks, and so the greatest age of the status line.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// It names both causes, because tasks also wait for the disk.
const STALLED: &str = "stalled: its tasks or its disk do not respond, so the watchdog is not fed";

/// Reports readiness, then runs `check` and a write to `data_dir` periodically.
///
/// `check` returns the status line. The watchdog is fed only after both have returned. A write that
/// fails promptly still counts, because a restart frees no disk space.
pub(super) async fn report<F>(data_dir: &Path, check: impl Fn() -> F) -> !
where
    F: Future<Output = String> + Send + 'static,
{
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        std::future::pending::<!>().await;
    }
    let every = sd_notify::watchdog_enabled().map_or(CHECK_EVERY, |it| CHECK_EVERY.min(it / 4));
    notify_systemd(&[NotifyState::Ready]);
    let beats = watch_beats(2 * every, || {
        notify_systemd(&[NotifyState::Status(STALLED)]);
        tracing::warn!("{STALLED}");
    });
    loop {
        let directory = data_dir.to_owned();
        // As a task, so that it also needs a free worker thread.
        let checked = tokio::spawn(check()).await;
        let written = blocking::run(move || file::check_writable(&directory)).await;
        let _unwatched = beats.send(());
        if let (Ok(status), Ok(written)) = (checked, written) {
            let status = match written {
                Ok(()) => status,
                Err(why) => format!("cannot write {}: {why}; {status}", data_dir.display()),
            };
            // Escaped, because a line break would begin another message.
            notify_systemd(&[
                NotifyState::Watchdog,
                NotifyState::Status(&terminal::escape(&status)),
            ]);
        }
        tokio::time::sleep(every).await;
    }
}

/// Reports a step that may take long, and gives it a whole watchdog period.
pub(super) fn step(status: &str) {
    notify_systemd(&[NotifyState::Watchdog, NotifyState::Status(status)]);
}

/// Reports that the process is shutting down.
pub(super) fn stopping() {
    notify_systemd(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Calls `stalled` once whenever no beat comes within `limit`, until their sender is dropped.
///
/// It has its own thread, because the runtime's timers stop while all workers are blocked, and a
/// host with one core has only one worker.
fn watch_beats(limit: Duration, stalled: impl Fn() + Send + 'static) -> Sender<()> {
    let (beats, heard) = mpsc::channel();
    let watch = move || {
        let mut beat = Ok(());
        while beat.is_ok() {
            beat = heard.recv_timeout(limit).or_else(|why| {
                if why == RecvTimeoutError::Timeout {
                    stalled();
                }
                heard.recv()
            });
        }
    };
    if let Err(error) = std::thread::Builder::new().name("stalls".to_owned()).spawn(watch) {
        tracing::warn!(%error, "the status line will not name a stall; the watchdog still works");
    }
    beats
}

/// Sends `states` to systemd, if it listens.
pub(crate) fn notify_systemd(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd; check NOTIFY_SOCKET");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stall_is_named_once_without_a_runtime() {
        let (named, stalls) = mpsc::channel();
        let beats = watch_beats(Duration::from_millis(10), move || named.send(()).unwrap());
        stalls.recv().unwrap();
        beats.send(()).unwrap();
        stalls.recv().unwrap();
        drop(beats);
        assert!(stalls.recv().is_err(), "the thread ends, and names nothing twice");
    }
}
