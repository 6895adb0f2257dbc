//! The check of the member's disk before a normal start (*known-data*).
//!
//! The gate opens only on a disk that it has identified: by a reading, or by its own marker if the
//! system has no reader. The agent reads the disk, because a gate may run as root or in the member's
//! container. A gate reads it only if no agent answers.

mod accept;
mod follow;
mod local;
mod read;
mod reader;
mod report;
mod restart;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_attest::history::ClusterHistory;
use quorate_attest::mutant;
use quorate_attest::reading::data::{DiskClass, Start};

pub use self::accept::{ACCEPTED_FOR, ACCEPTED_LOG, accept_disk};
pub(crate) use self::follow::follow_disk;
pub(super) use self::local::as_owner;
pub use self::local::read_disk_for_root;
pub(super) use self::read::{Depth, READ_STOPPED_MAX, read_for_gate, read_stopped};
use self::reader::Reader;
pub(super) use self::report::DiskReport;
use self::report::Sight;
pub use self::report::{Awaited, WrongData};
pub use self::restart::refuses_restart;
pub(crate) use self::restart::{is_restart_futile, restart_condition};
use super::judge::not_readmitted_disk;
use super::launch::join_only;
use super::refusal::Refusal;
use crate::action::{DiskError, Permits};
use crate::config::Config;
use crate::host::Place;
use crate::host::launch::Launch;
use crate::host::own_disk::OwnDisk;

/// The data directory, and the log's record of the cluster.
pub(super) type Disk<'a> = (&'a Place, Option<&'a ClusterHistory>);

/// One gate's check of its member's disk.
#[derive(Debug)]
pub(super) struct DiskGuard {
    config: Config,
    /// The start that is due. It has no program if the gate cannot see the command, and is absent if
    /// the gate is only asked.
    pub(super) launch: Option<Launch>,
    reader: Reader,
    /// Whether this gate has refused the disk while no decision held the slot.
    has_refused: AtomicBool,
    /// Whether the agent answered when the disk was last read.
    has_agent: AtomicBool,
}

impl DiskGuard {
    pub(super) fn new(config: &Config) -> Self {
        let (launch, reader, has_refused, has_agent) = Default::default();
        Self { config: config.clone(), launch, reader, has_refused, has_agent }
    }

    /// Has the disk read. If that takes longer than a moment, the report says so and the reading goes on.
    pub(super) fn read(&self, has_agent: bool) -> DiskReport {
        self.has_agent.store(has_agent, Ordering::Relaxed);
        let remembered = || DiskReport::remembered(&self.config, DiskError::Pending);
        if !has_agent && remembered().sight == Sight::Unchecked {
            return remembered();
        }
        self.reader.begin(&self.config, Depth::Look, has_agent);
        let mut report = self.reader.take().unwrap_or_else(remembered);
        // Only a reading ends a finding.
        report.needs_opening &= report.start != Start::Allowed || !self.is_accepted();
        report
    }

    /// Begins the reading that may write. It needs the lock of starts, so the caller must not hold that.
    pub(super) fn open(&self) {
        self.reader.begin(&self.config, Depth::Open, self.has_agent.load(Ordering::Relaxed));
    }

    /// Refuses while that reading runs. Call it before each decision.
    pub(super) fn check_idle(&self) -> Result<(), Refusal> {
        self.reader.forget_outdated();
        if self.reader.is_opening() && !self.reader.wait() {
            return Err(self.being_read());
        }
        Ok(())
    }

    /// Applies the rules to `report`. Returns a warning if the member starts on a disk that is not intact.
    pub(super) fn judge(
        &self,
        report: DiskReport,
        disk: Disk<'_>,
        is_slot_taken: impl Fn() -> bool,
    ) -> Result<Option<String>, Refusal> {
        let DiskReport { class, start, ref fact, has_mark, .. } = report;
        let member = self.config.member.clone();
        let awaited = match start {
            Start::Allowed => return self.identify(&report, disk),
            // An executor starts a new gate once the data is ready. An earlier one must not run ahead.
            Start::Decided if self.has_refused.load(Ordering::Relaxed) && is_slot_taken() => {
                Awaited::Outcome
            }
            Start::Decided => return self.identify(&report, disk),
            Start::Joins if class == DiskClass::Emptied && self.would_found() => Awaited::Rejoin,
            // Only the agent knows whether an earlier start has used up the evidence.
            Start::Joins
                if !self.has_agent.load(Ordering::Relaxed)
                    && !mutant::is("joins-without-agent") =>
            {
                Awaited::Cluster
            }
            Start::Joins => {
                let joins = fact.as_ref().map(|fact| format!("{member} must catch up: {fact}"));
                return Ok(self.identify(&report, disk)?.or(joins));
            }
            Start::Waits | Start::Refused if report.sight == Sight::Pending => Awaited::Reading,
            Start::Waits if mutant::is("gate-opens-on-lost-data") => return Ok(None),
            Start::Waits => Awaited::Cluster,
            Start::Refused if mutant::is("gate-opens-on-foreign-data") => return Ok(None),
            Start::Refused => Awaited::Vote,
        };
        self.has_refused.fetch_or(!is_slot_taken(), Ordering::Relaxed);
        let fact = fact.clone().unwrap_or_default();
        Err(Refusal::Data(WrongData { member, class, fact, awaited, has_mark }))
    }

    /// Refuses a disk that nothing has identified. Returns a warning if root has accepted it.
    fn identify(&self, report: &DiskReport, disk: Disk<'_>) -> Result<Option<String>, Refusal> {
        let (place, standing) = (disk.0, disk.1.map(|cluster| &cluster.standing));
        let readmission = standing.and_then(|it| it.readmitted.get(&self.config.member));
        let has_dead_disks =
            standing.is_some_and(|it| !it.dead_members.is_empty() || !it.readmitted.is_empty());
        let own = OwnDisk::load(&self.config.data_dir, readmission);
        let is_marked_as_own = own.map(|own| own.is_at(place));
        let unidentified = match &report.sight {
            // A dead member's disk may read as intact, and its declaration need not have named it.
            Sight::Read
                if has_dead_disks && own.is_some_and(|own| own.has_other_marker_than(place)) =>
            {
                let fact = "its data directory has the marker of another disk than its last one";
                Some(self.unread(Awaited::Identity, fact.to_owned()))
            }
            Sight::Read | Sight::Decided => None,
            Sight::Pending => Some(self.being_read()),
            Sight::Failed(why) => {
                Some(self.unread(Awaited::Identity, format!("its disk cannot be read: {why}")))
            }
            Sight::NoReader | Sight::Unchecked => {
                let is_other = is_marked_as_own == Some(false)
                    && (report.sight == Sight::NoReader || !self.has_reader())
                    && !mutant::is("marker-identifies-nothing");
                let fact = "its data directory is empty, or lacks the marker of the disk on which it last ran";
                is_other.then(|| self.unread(Awaited::Identity, fact.to_owned()))
            }
        };
        // Without the marker of its readmission, a disk may be the one from before it, which is dead.
        if let Some(readmitted) = readmission.filter(|_| place.is_unmarked()) {
            let is_own = match report.sight {
                Sight::Pending | Sight::Failed(_) => return unidentified.map_or(Ok(None), Err),
                Sight::Decided => true,
                Sight::Read => {
                    report.is_current && !own.is_some_and(|own| own.has_other_ids_than(place))
                }
                Sight::NoReader | Sight::Unchecked => is_marked_as_own == Some(true),
            };
            if !is_own && !mutant::is("unmarked-disk-is-readmitted") {
                return Err(not_readmitted_disk(&self.config.member, readmitted));
            }
        }
        match unidentified {
            Some(_) if self.is_accepted() => Ok(Some(format!(
                "{} starts on a disk that was not identified, but accepted by hand; see {ACCEPTED_LOG}",
                self.config.member
            ))),
            Some(refusal) if !mutant::is("unread-disk-starts") => Err(refusal),
            Some(_) | None => Ok(None),
        }
    }

    /// Ends an acceptance, which is for one start.
    pub(super) fn spend_acceptance(&self) -> io::Result<()> {
        accept::spend(&self.config.data_dir)
    }

    fn is_accepted(&self) -> bool {
        accept::is_accepted(&self.config.data_dir, self.config.gate.directory.as_deref())
    }

    fn has_reader(&self) -> bool {
        self.config.adapters(&Permits::default()).is_ok_and(|all| all.reader().is_some())
    }

    fn being_read(&self) -> Refusal {
        self.unread(Awaited::Reading, "its disk has not been identified yet".to_owned())
    }

    fn unread(&self, awaited: Awaited, fact: String) -> Refusal {
        let (member, class) = (self.config.member.clone(), DiskClass::Unread);
        Refusal::Data(WrongData { member, class, fact, awaited, has_mark: true })
    }

    fn would_found(&self) -> bool {
        let launch = self.launch.clone().filter(|launch| launch.program().is_some());
        launch.is_some_and(|launch| join_only(&self.config, launch).is_err())
    }
}
