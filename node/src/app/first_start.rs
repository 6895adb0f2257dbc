//! Whether the own member has ever run on this host.
//!
//! A new agent leaves a marker in its data directory, and removes it at the member's first sign of
//! life, past or present. Without a marker the member has run, so an agent of an earlier release needs
//! no migration.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::reading::{ReadingNote, ReadingProblem, Source};
use quorate_member::host::{durable, supervisor};
use quorate_member::probe::Reading;
use quorate_platform::blocking;
use quorate_platform::resolve::timeout;

use crate::adapters::Adapters;
use crate::config::Config;
use crate::gate::GateState;
use crate::journal::Journal;

const MARKER: &str = "member.unstarted";
/// The longest delay of a probe by a look at the member's files.
const LOOK_MAX: Duration = Duration::from_secs(1);

/// Returns whether no agent has followed the log from this data directory.
pub(super) fn is_new_agent(config: &Config, journal: &Journal) -> bool {
    journal.pinned().is_none() && !GateState::path(&config.data_dir).exists()
}

/// The wait for the member's first sign of life.
#[derive(Clone)]
pub(super) struct FirstStart {
    marker: PathBuf,
    pid_file: Option<PathBuf>,
    adapters: Adapters,
}

impl FirstStart {
    /// Finds out whether the member has yet to run, and tells `adapters`. Call it before the agent
    /// follows the log.
    pub(super) fn begin(config: &Config, is_new: bool, adapters: &Adapters) -> Self {
        let marker = config.data_dir.join(MARKER);
        let pid_file = config.member_process.as_ref().map(|process| process.pid_file.clone());
        // Only a probe can end the wait.
        let is_probed = config.probe.own.is_some() || pid_file.is_some();
        if is_probed
            && is_new
            && let Err(error) = durable::replace(&marker, b"")
        {
            tracing::warn!(%error, "cannot record that the member has yet to start");
        }
        adapters.agent().set_unstarted(is_probed && marker.exists());
        Self { marker, pid_file, adapters: adapters.clone() }
    }

    /// Records a probe of the member. Ends the wait if it answers, if its process is gone, or if its
    /// disk shows an earlier run.
    pub(super) async fn observe(&self, reading: Reading) {
        if !self.adapters.agent().is_unstarted() {
            return;
        }
        let has_ended = self.pid_file.as_deref().and_then(supervisor::is_running) == Some(false);
        if reading != Reading::Up && !has_ended && !self.has_left_data().await {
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
        self.adapters.agent().set_unstarted(false);
    }

    /// Returns whether the member ran before this agent was installed, or lost its data directory.
    async fn has_left_data(&self) -> bool {
        let Some(reader) = self.adapters.reader() else { return false };
        if let Ok(Some(was_started)) = timeout(LOOK_MAX, reader.was_started()).await {
            return was_started;
        }
        let own = self.adapters.agent().readings().and_then(|readings| readings.own());
        own.as_ref().is_some_and(shows_data)
    }
}

/// Returns whether a stopped member's disk has data. One that cannot be read may have some.
fn shows_data(note: &ReadingNote) -> bool {
    note.source == Source::Disk && note.reading.position > Some(0)
        || note.reading.known_problem() == Some(ReadingProblem::Unreadable)
}

#[cfg(test)]
mod tests {
    use quorate_attest::reading::Reading;
    use quorate_world::{CLUSTER, World, note_signer};

    use super::*;

    #[test]
    fn only_a_disk_that_has_data_or_cannot_be_read_shows_an_earlier_run() {
        let (world, signer) = (World::new(), note_signer("agent", "n1"));
        let unreadable = format!("{}: its data may be half copied", ReadingProblem::Unreadable);
        for (source, position, problem, has_run) in [
            (Source::Disk, Some(41), None, true),
            (Source::Memory, None, Some(unreadable.as_str()), true),
            (Source::Disk, Some(0), None, false),
            (Source::Memory, None, Some(&*ReadingProblem::Pending.to_string()), false),
            // It is in its first start, and does not answer the probe yet.
            (Source::Running, Some(1), None, false),
        ] {
            let (origin, agent) = (world.history.origin().clone(), signer.vkey().name().clone());
            let names = (origin, CLUSTER.parse().unwrap(), agent);
            let mut note = ReadingNote::new(names, world.now, Reading::at(position));
            (note.source, note.reading.problem) = (source, problem.map(str::to_owned));
            assert_eq!(shows_data(&note), has_run, "{note:?}");
        }
    }
}
