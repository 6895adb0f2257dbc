//! The liveness check and status line that a service manager gets.

use quorate_attest::id::{ClusterId, KeyName};
use quorate_member::host::clock::Clock;
use tokio::sync::watch;

use super::Running;
use crate::config::Config;
use crate::journal::{JournalHandle, WeakJournal};
use crate::log::trust::View;

/// A handle that checks whether a running agent still responds. It does not delay the agent's end.
#[derive(Clone)]
pub struct Pulse {
    name: KeyName,
    cluster: ClusterId,
    journal: WeakJournal,
    view: watch::Receiver<View>,
    clock: Clock,
}

impl Pulse {
    pub(super) fn new(
        config: &Config,
        journal: &JournalHandle,
        view: watch::Receiver<View>,
        clock: Clock,
    ) -> Self {
        let (name, cluster) = (config.name.clone(), config.cluster.clone());
        Self { name, cluster, journal: journal.downgrade(), view, clock }
    }

    /// Waits until the journal's thread has handled a request, and returns one line of status. It
    /// needs neither a coordinator nor the member, and does not return while that thread hangs.
    pub async fn check(self) -> String {
        let Some(journal) = self.journal.upgrade() else { return "stopping".to_owned() };
        if let Err(closed) = journal.with(|_| ()).await {
            return closed.to_string();
        }
        let view = self.view.borrow().clone();
        let Some(history) = view.history() else {
            return "waiting for the coordinators".to_owned();
        };
        let state = if view.alarm().is_some() {
            "two heads contradict each other; see `quorate status`".to_owned()
        } else if let Some(slot) = view.order_for(&self.cluster, &self.name) {
            format!("executing decision {}: {} {}", slot.token, slot.kind, slot.target)
        } else if view.is_fresh(self.clock.now()) {
            "following the log".to_owned()
        } else {
            "no fresh head from the coordinators".to_owned()
        };
        format!("{state}, log size {}", history.size())
    }
}

impl Running {
    /// Returns a handle for liveness checks.
    #[must_use]
    pub fn pulse(&self) -> Pulse {
        self.pulse.clone()
    }
}
