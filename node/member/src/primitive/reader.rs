//! The source of readings of this agent's member.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::reading::data::Replication;
use quorate_attest::reading::health::Trouble;
use quorate_attest::reading::{Reading, ReadingProblem};
use quorate_proto::pb::v1::{HostCheck, MemberDescription};

use crate::probe::Probe;

/// The name under which `doctor` reports [`MemberReader::limits`].
pub const LIMIT: &str = "limit";

/// The reason why a member's disk gives no reading.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// The system's data cannot be read from a disk at all, perhaps with the cause.
    #[error("this system's data cannot be read while it is stopped{}", detail(.0.as_deref()))]
    Unsupported(Option<String>),
    /// The disk can be read only once the member has stopped, perhaps with what remains of it.
    #[error("the running member holds its data{}", detail(.0.as_deref()))]
    InUse(Option<String>),
    /// Only a reader that may write can read it, and that awaits a request.
    #[error("{}", ReadingProblem::Pending)]
    Pending,
    /// The reading failed. The text names the cause and the next step.
    #[error("{0}")]
    Failed(String),
}

impl DiskError {
    /// Returns whether it says nothing about the disk, because no reading was possible.
    pub const fn is_expected(&self) -> bool {
        matches!(self, Self::Unsupported(_) | Self::InUse(_))
    }
}

impl From<String> for DiskError {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

impl From<DiskError> for String {
    fn from(error: DiskError) -> Self {
        error.to_string()
    }
}

fn detail(text: Option<&str>) -> String {
    text.map(|text| format!(": {text}")).unwrap_or_default()
}

/// A member that would come back with less than it has acknowledged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unsaved {
    /// The data with which it would come back. Its followers copy a writer's, a follower fetches the
    /// rest again, and a member without a role goes on without it.
    pub kept: Reading,
    /// Whether it still runs.
    pub is_running: bool,
    /// The data that it holds, if the reader knows that better than the agent's last reading.
    pub held: Option<Reading>,
    /// Readings of the other members, taken just now. Their agents' may lack the last writes.
    pub others: BTreeMap<MemberId, Reading>,
    /// The reason, as a clause.
    pub cause: String,
    /// The step that keeps the data, as an imperative clause.
    pub cure: String,
}

/// The data that a reading of a disk is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskRead<'a> {
    /// The member's own, with any damage in it.
    Whole,
    /// The member's own, also while a start is under way, in a time that does not grow with the data. The
    /// reading need not look for damage that the member itself finds when it starts.
    ForStart,
    /// The member's own, for a procedure that holds its [lock](crate::host::disk_lock). It may change the files.
    Held,
    /// A backup, of which only each relative path is known, with the time of its last write in seconds since 1970.
    /// The reading is empty. It fails if the member, with its present settings, would ignore that data.
    Listing(&'a BTreeMap<PathBuf, u64>),
    /// A copy in this folder.
    Copy(&'a Path),
    /// Any data. The reading has only a role, if the member's settings alone decide that.
    AnyData,
}

impl DiskRead<'_> {
    /// Returns whether it is about the member's own data.
    #[must_use]
    pub const fn is_own(self) -> bool {
        matches!(self, Self::Whole | Self::ForStart)
    }
}

/// The occasion for a reading that may change a stopped member's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Opening {
    /// An operator has asked for something that needs it.
    Requested,
    /// A decided start follows within a few seconds.
    BeforeStart,
    /// A gate is about to start the member.
    AtGate,
}

/// The state for which a cause is sought.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Symptom {
    /// The member runs but cannot be read, does not participate or takes no writes, and its reading names no cause.
    Unwell,
    /// The member is stopped. A cause is one for which its start would fail.
    Stopped,
    /// The member's last start has failed. A cause prevents no start.
    FailedStart,
}

/// A group of the member's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileGroup {
    /// Every directory in which its program keeps data, if it can have several.
    Data,
    /// The directories whose disks it needs, for a member without a gate to name one.
    Disks,
    /// The PEM files of the certificates that it presents.
    Certificates,
    /// The files with which a validator signs and remembers what it has signed. They outlast every
    /// replacement of its data.
    Signing,
}

/// The moment at which the member would be left with only its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cutoff {
    /// Its next start. A process that still runs goes on running.
    Start,
    /// A stop of a process that still runs, and the start after it.
    Stop,
    /// A copy of the running member's files. Only the presence of a result counts.
    Copy,
}

/// The ways in which systems' readers differ.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReaderStyle {
    /// The time between two readings of the running member, if a second is too short.
    pub interval: Option<Duration>,
    /// The exit code with which the member answers a request to stop, if it is unusual.
    pub stop_code: Option<u8>,
    /// How wrong data could displace a better copy. By default it does so in a quorum if the system has
    /// declarations, and otherwise not at all.
    pub replication: Option<Replication>,
    /// Whether only [`MemberReader::open_disk`] can tell a stopped member's position.
    pub opens_disk: bool,
}

/// The primitives that read this agent's member. Only [`open_disk`](Self::open_disk) and [`DiskRead::Held`]
/// may change its files.
#[async_trait]
pub trait MemberReader: Send + Sync + fmt::Debug {
    /// Returns how this reader differs from others.
    fn style(&self) -> ReaderStyle {
        ReaderStyle::default()
    }

    /// Returns whether a reading of a participating member shows that `probe` passes, because it asks the same
    /// server in the same way. The probe is then not sent as well.
    fn covers(&self, _probe: &Probe) -> bool {
        false
    }

    /// Reads the running member. It is called once a second, so it must be cheap.
    ///
    /// # Errors
    /// The member does not answer, or refuses the login. The text names the cause and the next step.
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String>;

    /// Reads what the stopped member would start with on the data `of`: its role, history and position.
    ///
    /// The call may be dropped. Except for [`DiskRead::Held`], the member may be started at any moment, so the
    /// call must not lock its files either.
    ///
    /// # Errors
    /// The data cannot be read, or this system has no way to read it.
    async fn read_disk(
        &self,
        _of: DiskRead<'_>,
        _deadline: Duration,
    ) -> Result<Reading, DiskError> {
        Err(DiskError::Unsupported(None))
    }

    /// Reads a stopped member in a way that may change its files, as a crash recovery does.
    /// [`Self::read_disk`] then gives the result until the files change, and otherwise fails with
    /// [`DiskError::Pending`].
    ///
    /// Returns `false` if a request has no result, because the member runs or its files are changing.
    async fn open_disk(&self, _occasion: Opening) -> bool {
        false
    }

    /// Reads what the member would come back with, if that may be less than it has acknowledged.
    async fn read_unsaved(&self, _cutoff: Cutoff, _deadline: Duration) -> Option<Unsaved> {
        None
    }

    /// Returns whether the member has ever been started on its data, where [`Self::read_disk`] cannot
    /// tell: new data has a position too, or the disk gives none.
    async fn was_started(&self) -> Option<bool> {
        None
    }

    /// Looks for a cause of the system's own.
    async fn diagnose(&self, _symptom: Symptom, _deadline: Duration) -> Option<Trouble> {
        None
    }

    /// Asks the running member for its version and the size of its data. Without an answer, the agent
    /// takes the version from the cluster's view, and adds the files up.
    async fn describe(&self, _deadline: Duration) -> Option<MemberDescription> {
        None
    }

    /// Returns a check for each of the system's limits that applies to this member.
    async fn limits(&self, _deadline: Duration) -> Vec<HostCheck> {
        Vec::new()
    }

    /// Returns the paths of a group of the member's files.
    ///
    /// # Errors
    /// Signing files are lost or outdated, so a start could sign twice. The text names the next step.
    async fn files(&self, _group: FileGroup, _deadline: Duration) -> Result<Vec<PathBuf>, String> {
        Ok(Vec::new())
    }

    /// Takes note that the member fails its probe, or else that its agent ends in order.
    async fn note_end(&self, _of_agent: bool) {}
}
