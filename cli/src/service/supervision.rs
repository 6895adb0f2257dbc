//! Reports readiness, status and liveness to systemd (`sd_notify(3)`).
//!
//! Neither readiness nor the watchdog depends on a quorum. Otherwise the first of three hosts could
//! not finish booting, and a lost quorum would make systemd kill the survivors.

use std::path::Path;
use std::time::Duration;

use quorate_attest::terminal;
use quorate_platform::{blocking, file};
use sd_notify::NotifyState;

/// The longest time between two checks, and so the greatest age of the status line.
const CHECK_EVERY: Duration = Duration::from_secs(5);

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
    loop {
        let directory = data_dir.to_owned();
        // As a task, so that it also needs a free worker thread.
        let checked = unless_hung("its tasks do", every, tokio::spawn(check())).await;
        let write = blocking::run(move || file::check_writable(&directory));
        if let (Ok(status), Ok(written)) =
            (checked, unless_hung("its disk does", every, write).await)
        {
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

/// Awaits `work`, and says what hangs if it takes longer than `limit`.
async fn unless_hung<T>(what: &str, limit: Duration, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    if let Ok(done) = tokio::time::timeout(limit, &mut work).await {
        return done;
    }
    let status = format!("stalled: {what} not respond, so the watchdog is not fed");
    tracing::warn!("{status}");
    notify_systemd(&[NotifyState::Status(&status)]);
    work.await
}

/// Sends `states` to systemd, if it listens.
pub(crate) fn notify_systemd(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd; check NOTIFY_SOCKET");
    }
}
