//! The check of the member's disk before a normal start (*known-data*).
//!
//! The gate opens only on a disk that it has identified: by a reading, or by its own marker if the
//! system has no reader. The agent reads the disk, because a gate may run as root or in the member's
//! container. A gate reads it only if no agent answers.
//!
//! A reading that is late or has failed identifies nothing, so the gate stays closed. With a time limit instead, a
//! member would start on another cluster's data whenever its disk is slow. Root can end that wait (`accept`), so a
//! broken reader is no dead end.

mod accept;
mod follow;
mod judge;
mod local;
mod read;
mod reader;
mod report;
mod restart;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_attest::history::Readmitted;
use quorate_attest::reading::data::{DiskClass, Start};
use quorate_member::host::Place;
use quorate_member::host::launch::Launch;
use quorate_member::primitive::DiskError;

pub use self::accept::{ACCEPTED_FOR, ACCEPTED_LOG, accept_disk};
pub(crate) use self::follow::follow_disk;
pub(super) use self::judge::DiskFacts;
pub(super) use self::local::as_owner;
pub use self::local::read_disk_for_root;
pub(super) use self::read::{Depth, READ_STOPPED_MAX, read_for_gate, read_stopped};
use self::reader::Reader;
pub(super) use self::report::DiskReport;
use self::report::Sight;
pub use self::report::{Awaited, WrongData};
pub use self::restart::refuses_restart;
pub(crate) use self::restart::{is_restart_futile, restart_condition};
use super::launch::join_only;
use super::refusal::Refusal;
use crate::action::Permits;
use crate::config::Config;
use crate::state::own_disk::OwnDisk;

/// The data directory, and the member's newest readmission.
type Disk<'a> = (&'a Place, Option<&'a Readmitted>);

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
}

impl DiskGuard {
    pub(super) fn new(config: &Config) -> Self {
        let (launch, reader, has_refused) = Default::default();
        Self { config: config.clone(), launch, reader, has_refused }
    }

    /// Has the disk read. If that takes longer than a moment, the report says so and the reading goes on.
    pub(super) fn read(
        &self,
        has_agent: bool,
        disk: Disk<'_>,
        is_slot_taken: impl FnOnce() -> bool,
    ) -> DiskFacts {
        let remembered = || DiskReport::remembered(&self.config, DiskError::Pending);
        let unchecked = (!has_agent).then(remembered).filter(|it| it.sight == Sight::Unchecked);
        let report = unchecked.unwrap_or_else(|| {
            self.reader.begin(&self.config, Depth::Look, has_agent);
            self.reader.take().unwrap_or_else(remembered)
        });
        // Only a finding needs the slot, and looking it up verifies `gate.state` once more.
        let is_slot_taken = report.start != Start::Allowed && is_slot_taken();
        DiskFacts { has_agent, is_slot_taken, ..self.facts(report, disk) }
    }

    /// Adds to `report` what this host's files say of the disk.
    pub(super) fn facts(
        &self,
        mut report: DiskReport,
        (place, readmission): Disk<'_>,
    ) -> DiskFacts {
        let Config { member, data_dir, gate, .. } = &self.config;
        let own = OwnDisk::load(data_dir, readmission);
        let is_own = own.is_some_and(|own| own.is_at(place));
        let is_accepted = accept::is_accepted(data_dir, gate.directory.as_deref());
        // Only a reading ends a finding.
        report.needs_opening &= report.start != Start::Allowed || !is_accepted;
        let is_emptied = report.start == Start::Joins && report.class == DiskClass::Emptied;
        // The adapters are built only if the answer matters.
        let is_unchecked_other = report.sight == Sight::Unchecked && own.is_some() && !is_own;
        DiskFacts {
            member: member.clone(),
            own,
            is_own,
            goes_by_marker: report.sight == Sight::NoReader
                || is_unchecked_other && !self.has_reader(),
            is_accepted,
            has_agent: true,
            would_found: is_emptied && self.would_found(),
            is_slot_taken: false,
            was_refused: self.has_refused.load(Ordering::Relaxed),
            report,
        }
    }

    /// Remembers that the gate has refused a start, if that was for the finding on this `disk`.
    pub(super) fn note_refusal(&self, disk: &DiskFacts) {
        let is_undecided = disk.awaited().is_some() && !disk.is_slot_taken;
        self.has_refused.fetch_or(is_undecided, Ordering::Relaxed);
    }

    /// Begins the reading that may write. It needs the lock of starts, so the caller must not hold that.
    pub(super) fn open(&self, has_agent: bool) {
        self.reader.begin(&self.config, Depth::Open, has_agent);
    }

    /// Refuses while that reading runs. Call it before each decision.
    pub(super) fn check_idle(&self) -> Result<(), Refusal> {
        self.reader.forget_outdated();
        if self.reader.is_opening() && !self.reader.wait() {
            return Err(judge::being_read(&self.config.member));
        }
        Ok(())
    }

    /// Ends an acceptance, which is for one start.
    pub(super) fn spend_acceptance(&self) -> io::Result<()> {
        accept::spend(&self.config.data_dir)
    }

    fn has_reader(&self) -> bool {
        self.config.adapters(&Permits::default()).is_ok_and(|all| all.reader().is_some())
    }

    fn would_found(&self) -> bool {
        let launch = self.launch.clone().filter(|launch| launch.program().is_some());
        launch.is_some_and(|launch| join_only(&self.config, launch).is_err())
    }
}
