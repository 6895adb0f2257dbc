//! The check of the member's disk before a normal start (*known-data*).
//!
//! The agent reads the disk, because a gate may run as root or in the member's container. A gate
//! reads it only if no agent answers.

mod read;
mod report;
mod restart;

use std::os::unix::fs::MetadataExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_attest::mutant;
use quorate_attest::reading::data::{DiskClass, Replication, Start};

pub(super) use self::read::{READ_STOPPED_MAX, open_for_gate, read_for_gate, read_stopped};
pub(super) use self::report::DiskReport;
pub use self::report::{Awaited, WrongData};
pub use self::restart::refuses_restart;
pub(crate) use self::restart::{is_restart_futile, restart_condition};
use super::ask::{AskFailed, ask_disk, ask_standing, ask_to_open_disk, within_time};
use super::launch::join_only;
use crate::config::Config;
use crate::host::launch::Launch;
use crate::reading::check_disk;
use crate::systems::system_file;

/// The longest wait for an agent that alone can read the disk. At a boot, the gate may be the quicker one.
const AGENT_MAX: Duration = Duration::from_secs(10);
const AGENT_POLL: Duration = Duration::from_millis(100);

/// One gate's check of its member's disk.
#[derive(Debug)]
pub(super) struct DiskGuard {
    config: Config,
    /// The start that is due. It has no program if the gate cannot see the command, and is absent if
    /// the gate is only asked.
    pub(super) launch: Option<Launch>,
    /// Whether this gate has refused the disk while no decision held the slot.
    has_refused: AtomicBool,
    /// Whether this gate has waited for its agent in vain.
    has_missed_agent: AtomicBool,
}

impl DiskGuard {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            config: config.clone(),
            launch: None,
            has_refused: AtomicBool::new(false),
            has_missed_agent: AtomicBool::new(false),
        }
    }

    /// Has the disk read. Returns `None` if there is nothing to compare it with, as under an older agent.
    pub(super) fn read(&self, has_agent: bool) -> Option<DiskReport> {
        let Config { data_dir, cluster, .. } = &self.config;
        let began = Instant::now();
        let report = if has_agent && let Ok(report) = ask_disk(data_dir) {
            Some(report?)
        } else {
            let known = check_disk(data_dir, cluster, None).known;
            if !known.has_run() || known.replication == Replication::Unguarded {
                return None;
            }
            self.read_here().map(|report| self.unwatched(report))
        };
        Some(match report {
            Some(report) if began.elapsed() < read::READ_MAX => report,
            Some(late) => self.unless_empty(late),
            None => {
                let remembered = check_disk(data_dir, cluster, None);
                let report =
                    DiskReport::of(&remembered, &Err("no agent answered".to_owned().into()));
                self.unless_empty(self.unwatched(report))
            }
        })
    }

    /// Has the agent run the reader that may write, once that agent answers. This call blocks.
    pub(super) fn open(&self) {
        let (data_dir, began) = (&self.config.data_dir, Instant::now());
        while matches!(ask_standing(data_dir), Err(AskFailed::Silent(_))) {
            if began.elapsed() >= AGENT_MAX {
                return self.has_missed_agent.store(true, Ordering::Relaxed);
            }
            std::thread::sleep(AGENT_POLL);
        }
        ask_to_open_disk(data_dir);
    }

    /// Makes a join wait for the agent, which alone knows whether a start has used up its evidence.
    /// An unread disk of a system file waits for it briefly.
    fn unwatched(&self, mut report: DiskReport) -> DiskReport {
        report.needs_opening |= report.class == DiskClass::Unread
            && self.config.adapter.contains_key(system_file::NAME)
            && !self.has_missed_agent.load(Ordering::Relaxed);
        // A start that would found a cluster gets a more useful refusal.
        if report.start == Start::Joins
            && !(report.class == DiskClass::Emptied && self.would_found())
            && !mutant::is("joins-without-agent")
        {
            report.start = Start::Waits;
        }
        report
    }

    fn read_here(&self) -> Option<DiskReport> {
        // Root must neither run the agent's commands nor leave it files that it cannot read.
        let user = rustix::process::geteuid().as_raw();
        let is_owner = std::fs::metadata(&self.config.data_dir).is_ok_and(|it| it.uid() == user);
        if !is_owner || mutant::is("gate-reads-only-by-agent") {
            return None;
        }
        let config = self.config.clone();
        within_time(move || read::read_without_agent(&config)).ok()
    }

    /// Makes an empty directory wait for a reading that finishes. The listing has no deadline.
    fn unless_empty(&self, report: DiskReport) -> DiskReport {
        // A report has no fact if there was nothing to check.
        let is_unchecked = report.class == DiskClass::Unread && report.fact.is_some();
        let Config { data_dir, cluster, gate, .. } = &self.config;
        if !is_unchecked
            || !read::is_empty(gate)
            || check_disk(data_dir, cluster, None).known.admits(DiskClass::Emptied)
            || mutant::is("unread-empty-directory-starts")
        {
            return report;
        }
        let fact = Some("its data directory is empty, and its cluster has run".to_owned());
        DiskReport { class: DiskClass::Emptied, start: Start::Waits, fact, ..report }
    }

    /// Applies the rules to `report`. Returns a warning if the member starts on a disk that is not intact.
    pub(super) fn judge(
        &self,
        report: DiskReport,
        is_slot_taken: impl Fn() -> bool,
    ) -> Result<Option<String>, WrongData> {
        let DiskReport { class, start, fact, has_mark, .. } = report;
        let member = self.config.member.clone();
        let awaited = match start {
            Start::Allowed => return Ok(fact.map(|fact| format!("{member} starts, but {fact}"))),
            // An executor starts a new gate once the data is ready. An earlier one must not run ahead.
            Start::Decided if self.has_refused.load(Ordering::Relaxed) && is_slot_taken() => {
                Awaited::Outcome
            }
            Start::Decided => return Ok(None),
            Start::Joins if class == DiskClass::Emptied && self.would_found() => Awaited::Rejoin,
            Start::Joins => return Ok(fact.map(|fact| format!("{member} must catch up: {fact}"))),
            Start::Waits if mutant::is("gate-opens-on-lost-data") => return Ok(None),
            Start::Waits => Awaited::Cluster,
            Start::Refused if mutant::is("gate-opens-on-foreign-data") => return Ok(None),
            Start::Refused => Awaited::Vote,
        };
        self.has_refused.fetch_or(!is_slot_taken(), Ordering::Relaxed);
        Err(WrongData { member, class, fact: fact.unwrap_or_default(), awaited, has_mark })
    }

    fn would_found(&self) -> bool {
        let launch = self.launch.clone().filter(|launch| launch.program().is_some());
        launch.is_some_and(|launch| join_only(&self.config, launch).is_err())
    }
}
