//! Follows the work of a member that is unwell, from one sample of its processes and files to the next.
//!
//! A member that replays its log or compacts its store can be as silent as one that hangs, and a restart would make
//! it begin again. So about once a second the agent samples the member's process, every process that locks a file
//! in the data directory, their descendants, their open files, and a bounded part of that directory.

use std::path::PathBuf;
use std::time::Duration;

use quorate_member::host::activity::Sample;
use quorate_member::host::patience;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// A sample that takes longer is itself waiting for the member's disk.
const SAMPLE_MAX: Duration = Duration::from_secs(1);
/// A thread must wait in this many samples in a row, because a write to a log also waits for a moment.
const WAITS_MIN: u32 = 3;

/// The places to look at.
pub(super) struct Subject {
    pub(super) main: Option<i32>,
    pub(super) directory: Option<PathBuf>,
    pub(super) agent_dir: PathBuf,
    /// The time since the member last passed its probe, and the ports of that probe.
    pub(super) silence: Duration,
    pub(super) ports: Vec<u16>,
}

/// The results of the samples so far.
#[derive(Default)]
pub(super) struct Work {
    pending: JoinSet<(Sample, bool, bool)>,
    last: Option<Sample>,
    waits: u32,
    waited: Option<Instant>,
    worked: Option<Instant>,
    pub(super) is_paused: bool,
    pub(super) listens_elsewhere: bool,
    pub(super) exhausted_limit: Option<usize>,
}

impl Work {
    /// Takes a sample. A stalled disk blocks at most one thread.
    pub(super) async fn sample(&mut self, subject: Subject) {
        // A simulated member has no process to sample.
        if self.pending.is_empty() && quorate_member::host::simulated::machine().is_none() {
            let last = self.last.take();
            self.pending.spawn_blocking(move || {
                let Subject { main, directory, agent_dir, silence, ports } = subject;
                let sample = Sample::take(main, directory.as_deref(), &agent_dir);
                let has_worked = last.is_some_and(|last| sample.has_worked_since(&last));
                let listens_elsewhere = sample.listens_elsewhere(silence, &ports);
                (sample, has_worked, listens_elsewhere)
            });
        }
        let taken = patience::timeout(SAMPLE_MAX, self.pending.join_next()).await;
        // A sample that has not come back counts as a wait, because it hangs on the same disk as the member.
        self.waits = self.waits.saturating_add(1);
        if let Ok(Some(Ok((sample, has_worked, listens_elsewhere)))) = taken {
            if !sample.is_waiting {
                self.waits = 0;
            }
            self.worked = has_worked.then(Instant::now).or(self.worked);
            (self.is_paused, self.listens_elsewhere) = (sample.is_paused, listens_elsewhere);
            self.exhausted_limit = sample.exhausted_limit;
            self.last = Some(sample);
        }
        self.waited = (self.waits >= WAITS_MIN).then(Instant::now).or(self.waited);
    }

    /// Returns whether the member was busy within `span`. Every member that answers also writes, so for
    /// one that is not silent only a wait counts.
    pub(super) fn was_busy(&self, span: Duration, is_silent: bool) -> bool {
        let last = self.waited.max(self.worked.filter(|_| is_silent));
        !self.is_paused && last.is_some_and(|at| at.elapsed() < span)
    }
}
