//! Whether the own member has ever run on this host.
//!
//! A new agent leaves a marker in its data directory, and removes it at the member's first sign of
//! life. Without a marker the member has run, so an agent of an earlier release needs no migration.

use std::io;
use std::path::PathBuf;

use quorate_proto::blocking;

use crate::config::Config;
use crate::gate::GateState;
use crate::host::{durable, supervisor};
use crate::journal::Journal;
use crate::probe::Reading;
use crate::toolkit::agent_state::AgentState;

const MARKER: &str = "member.unstarted";

/// The wait for the member's first sign of life.
#[derive(Clone)]
pub(super) struct FirstStart {
    marker: PathBuf,
    pid_file: Option<PathBuf>,
    agent: AgentState,
}

impl FirstStart {
    /// Finds out whether the member has yet to run, and tells `agent`. Call it before the agent
    /// follows the log.
    pub(super) fn begin(config: &Config, journal: &Journal, agent: &AgentState) -> Self {
        let marker = config.data_dir.join(MARKER);
        let pid_file = config.member_process.as_ref().map(|process| process.pid_file.clone());
        // Only a probe can end the wait.
        let is_probed = config.probe.own.is_some() || pid_file.is_some();
        let is_new = journal.pinned().is_none() && !GateState::path(&config.data_dir).exists();
        if is_probed
            && is_new
            && let Err(error) = durable::replace(&marker, b"")
        {
            tracing::warn!(%error, "cannot record that the member has yet to start");
        }
        agent.set_unstarted(is_probed && marker.exists());
        Self { marker, pid_file, agent: agent.clone() }
    }

    /// Ends the wait if the member answers, or if it was started and its process is gone.
    pub(super) async fn observe(&self, reading: Reading) {
        if !self.agent.is_unstarted() {
            return;
        }
        let has_ended = self.pid_file.as_deref().and_then(supervisor::is_running) == Some(false);
        if reading != Reading::Up && !has_ended {
            return;
        }
        let marker = self.marker.clone();
        let remove = move || -> io::Result<()> {
            std::fs::remove_file(&marker)?;
            marker.parent().map_or(Ok(()), |folder| std::fs::File::open(folder)?.sync_all())
        };
        if let Ok(Err(error)) = blocking::run(remove).await {
            tracing::warn!(%error, path = %self.marker.display(), "the member has run; remove this file");
        }
        self.agent.set_unstarted(false);
    }
}
