//! The process's configuration, clock, disk, network and readiness.

pub mod clock;
pub mod config;
pub mod environment;

use tokio::sync::watch;

/// Whether this process serves; false again as soon as it stops.
#[derive(Debug, Clone)]
pub struct Readiness {
    pub(crate) ready: watch::Sender<bool>,
}

impl Readiness {
    pub(crate) fn new() -> Self {
        Self { ready: watch::Sender::new(false) }
    }

    /// Returns whether it serves now.
    pub fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    /// Waits until it serves.
    pub async fn wait(&self) {
        // The sender lives in self: the channel cannot close meanwhile.
        drop(self.ready.subscribe().wait_for(|ready| *ready).await);
    }
}
