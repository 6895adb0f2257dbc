//! Detects that the reader of standard output has gone, without writing to it.

use std::future::pending;
use std::io;
use std::os::fd::AsFd as _;

use quorate_ops::failure::{Failure, LocalReason};
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;

/// Resolves when the pipe, socket or terminal at standard output is closed; never for a file.
pub(crate) async fn closed() {
    // Unchecked, so that it stays in blocking mode and may be other than a pipe. It is never written.
    let stdout =
        io::stdout().as_fd().try_clone_to_owned().and_then(Sender::from_owned_fd_unchecked);
    if let Ok(stdout) = stdout {
        while let Ok(ready) = stdout.ready(Interest::WRITABLE).await {
            if ready.is_write_closed() {
                return;
            }
            // Clears the readiness, so that the next wait ends only at a change.
            drop(stdout.try_io(|| Err::<(), _>(io::ErrorKind::WouldBlock.into())));
        }
    }
    pending().await
}

/// Returns whether standard output is closed now, for commands that run without an async runtime.
pub(crate) fn is_closed() -> bool {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let look = async { tokio::time::timeout(std::time::Duration::from_millis(5), closed()).await };
    runtime.is_ok_and(|runtime| runtime.block_on(look).is_ok())
}

/// Builds the failure for a wait whose reader has gone. It is not a success, because the outcome is
/// unknown.
pub(crate) fn wait_abandoned() -> Failure {
    let message = "standard output was closed, so the wait ended; the submitted request continues";
    Failure::local(LocalReason::Interrupted, message)
}
