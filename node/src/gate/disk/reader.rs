//! A gate's readings of the disk. Each runs on its own thread for as long as it takes, so that the
//! gate can say why it waits, and judges the log only after the reading.

use std::time::{Duration, Instant};

use quorate_attest::reading::data::Start;
use quorate_member::host::simulated;
use quorate_platform::wait;
use tokio::sync::watch;

use super::local;
use super::read::Depth;
use super::report::{DiskReport, Sight};
use crate::config::Config;
use crate::gate::ask::ask_disk;

/// The time for which one decision waits for a reading.
const PATIENCE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(5);
/// The age at which an unused result no longer describes the disk.
const OUTDATED: Duration = Duration::from_secs(10);
/// The first and the longest pause between two runs of a reader that may write.
const PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));

#[derive(Debug, Default)]
struct State {
    running: Option<Depth>,
    result: Option<(Instant, DiskReport)>,
    /// The last refusal by a reader that may write, its time, and the pause that follows it.
    refusal: Option<(Instant, Duration, DiskReport)>,
}

impl State {
    fn finish(&mut self, mut report: DiskReport) {
        if self.running.take() == Some(Depth::Open) {
            report.needs_opening = false;
            let is_refusal = matches!(report.start, Start::Waits | Start::Refused)
                || matches!(report.sight, Sight::Failed(_));
            let pause = self.refusal.take().map_or(PAUSE.0, |(_, last, _)| PAUSE.1.min(last * 2));
            self.refusal = is_refusal.then(|| (Instant::now(), pause, report.clone()));
        } else if let Some((at, pause, refusal)) = &self.refusal
            && report.needs_opening
            && at.elapsed() < *pause
        {
            report = refusal.clone();
        }
        self.result = Some((Instant::now(), report));
    }
}

/// Runs one reading at a time.
#[derive(Debug, Default)]
pub(super) struct Reader(watch::Sender<State>);

impl Reader {
    /// Begins a reading by the agent, or else by this process, unless one runs or has a result.
    pub(super) fn begin(&self, config: &Config, depth: Depth, has_agent: bool) {
        let is_due = self.0.send_if_modified(|state| {
            let is_idle = state.running.is_none() && state.result.is_none();
            state.running = state.running.or(is_idle.then_some(depth));
            is_idle
        });
        if !is_due {
            return;
        }
        let (state, owned) = (self.0.clone(), config.clone());
        let spawned = simulated::detach("disk", move || {
            let report = read(&owned, depth, has_agent);
            state.send_modify(|state| state.finish(report));
        });
        if let Err(why) = spawned {
            self.0.send_modify(|state| state.finish(DiskReport::failed(config, why.to_string())));
        }
    }

    /// Forgets a result that an earlier decision has left unused for too long.
    pub(super) fn forget_outdated(&self) {
        self.0.send_modify(|state| drop(state.result.take_if(|(at, _)| at.elapsed() > OUTDATED)));
    }

    /// Returns whether a reader that may write is running.
    pub(super) fn is_opening(&self) -> bool {
        self.0.borrow().running == Some(Depth::Open)
    }

    /// Waits a moment for the reading. Returns whether it has ended.
    pub(super) fn wait(&self) -> bool {
        wait::poll(PATIENCE, POLL, || self.0.borrow().running.is_none().then_some(())).is_some()
    }

    /// Takes the result, if the reading ends in a moment.
    pub(super) fn take(&self) -> Option<DiskReport> {
        self.wait();
        let mut result = None;
        self.0.send_modify(|state| result = state.result.take());
        result.map(|(_, report)| report)
    }
}

fn read(config: &Config, depth: Depth, has_agent: bool) -> DiskReport {
    if has_agent && let Ok(report) = ask_disk(&config.data_dir, depth == Depth::Open) {
        return report;
    }
    local::read(config, depth).unwrap_or_else(|why| DiskReport::failed(config, why))
}
