//! Detects that the reader of standard output has gone, without writing to it.

use std::future::pending;
use std::io;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::failure::{Failure, LocalReason};

/// Resolves when the pipe, socket or terminal at standard output is closed; never for a file.
pub(crate) async fn closed() {
    let interest = Interest::WRITABLE | Interest::ERROR;
    if let Ok(stdout) = AsyncFd::with_interest(io::stdout(), interest) {
        while let Ok(mut event) = stdout.ready(interest).await {
            if event.ready().is_error() || event.ready().is_write_closed() {
                return;
            }
            event.clear_ready();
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

/// The failure of a wait that lost its reader. It is no success, because the outcome is unknown.
pub(crate) fn wait_abandoned() -> Failure {
    let message = "standard output was closed, so the wait ended; what was sent goes on";
    Failure::local(LocalReason::Interrupted, message)
}
