//! The source of readings of this agent's member.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::reading::data::Replication;
use quorate_attest::reading::health::Trouble;
use quorate_attest::reading::{Reading, ReadingProblem, Role};
use quorate_proto::pb::v1::HostCheck;

use crate::host::OtherData;

/// The name under which `doctor` reports [`MemberReader::limits`].
pub(crate) const LIMIT: &str = "limit";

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
    pub(crate) const fn is_expected(&self) -> bool {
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

/// A reader of a stopped member that may change its files, as a crash recovery does.
#[async_trait]
pub trait DiskOpener: Send + Sync {
    /// Reads the disk for something that an operator asked for. [`MemberReader::read_disk`] then gives
    /// the result until the files change, and otherwise fails with [`DiskError::Pending`].
    ///
    /// Returns `false` if there is no result, because the member runs or its files are changing.
    async fn open_disk(&self) -> bool;

    /// Reads an unread disk within a few seconds, just before a decided start of its member.
    async fn open_before_start(&self);

    /// Reads an unread disk for a gate that is about to start its member.
    async fn open_at_gate(&self);

    /// Like [`MemberReader::read_disk`], but also while a start is under way.
    async fn read_at_gate(&self) -> Result<Reading, DiskError>;
}

/// The role of an adapter that reads its own member's role, history and position.
#[async_trait]
pub trait MemberReader: Send + Sync + fmt::Debug {
    /// Reads the running member. It is called once a second, so it must be cheap and write nothing.
    ///
    /// # Errors
    /// The member does not answer, or refuses the login. The text names the cause and the next step.
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String>;

    /// Looks for a cause of the system's own, while the member runs but cannot be read, does not
    /// participate or takes no writes, and its reading names none. It changes nothing.
    async fn diagnose(&self, _deadline: Duration) -> Option<Trouble> {
        None
    }

    /// Looks for a cause of the system's own for which a start of the stopped member would fail.
    async fn start_obstacle(&self, _deadline: Duration) -> Option<Trouble> {
        None
    }

    /// Looks for a cause of the system's own for which the last start has failed. It prevents no start.
    async fn explain_failed_start(&self, _deadline: Duration) -> Option<Trouble> {
        None
    }

    /// Returns the exit code with which the member answers a request to stop, if it is unusual.
    fn stop_code(&self) -> Option<u8> {
        None
    }

    /// Returns the PEM files of the certificates that the member presents.
    async fn certificates(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Returns a check for each of the system's limits that applies to this member. It changes nothing.
    async fn limits(&self, _deadline: Duration) -> Vec<HostCheck> {
        Vec::new()
    }

    /// Returns every directory in which the member's program keeps data, if it can have several.
    async fn directories(&self, _deadline: Duration) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Reads what the stopped member would start with: its role, history and position.
    ///
    /// The member may be started at any moment, and the call may be dropped. So it must neither change
    /// nor lock the member's files.
    ///
    /// # Errors
    /// The data cannot be read, or this system has no way to read it.
    async fn read_disk(&self, _deadline: Duration) -> Result<Reading, DiskError> {
        Err(DiskError::Unsupported(None))
    }

    /// Gives the same reading for a start, in a time that does not grow with the data. It need not look
    /// for damage that the member itself finds when it starts.
    ///
    /// # Errors
    /// As for [`Self::read_disk`].
    async fn identify_disk(&self, deadline: Duration) -> Result<Reading, DiskError> {
        self.read_disk(deadline).await
    }

    /// Returns how wrong data could displace a better copy. By default it does so in a quorum if the
    /// system has declarations, and otherwise not at all.
    fn replication(&self) -> Option<Replication> {
        None
    }

    /// Returns the reader that may write, if only such a one can tell a stopped member's position.
    fn disk_opener(&self) -> Option<&dyn DiskOpener> {
        None
    }

    /// Returns whether the member has ever been started on its data, where [`Self::read_disk`] cannot
    /// tell: new data has a position too, or the disk gives none.
    async fn was_started(&self) -> Option<bool> {
        None
    }

    /// Reads the role, history and position with which the member would start on the data in `folder`.
    /// It changes nothing there.
    async fn read_copy(&self, _folder: &Path, _deadline: Duration) -> Result<Reading, String> {
        Err("this system cannot read a copy of its data".to_owned())
    }

    /// Checks that the member, with its present settings, would load the data in a backup. `files` has
    /// each relative path with the time of its last write, in seconds since 1970.
    ///
    /// # Errors
    /// The member would ignore that data. The text names the setting and the next step.
    async fn check_files(&self, _files: &BTreeMap<PathBuf, u64>) -> Result<(), String> {
        Ok(())
    }

    /// Returns the files with which a validator signs and remembers what it has signed. They outlast
    /// every replacement of its data.
    ///
    /// # Errors
    /// They are lost or outdated, so a start could sign twice. The text names the next step.
    async fn signing_files(&self, _deadline: Duration) -> Result<Vec<PathBuf>, String> {
        Ok(Vec::new())
    }

    /// Returns the further directories whose contents are replaced together with the main one's.
    async fn other_data(&self) -> Result<Vec<OtherData>, String> {
        Ok(Vec::new())
    }

    /// Returns whether the running member may hold data that its files lack, as a system does that
    /// saves only from time to time.
    async fn has_unsaved_data(&self, _deadline: Duration) -> bool {
        false
    }

    /// Reads what the member would come back with, if that may be less than it has acknowledged. `stops`
    /// says that a process which still runs would be stopped first. It changes nothing.
    async fn read_unsaved(&self, _stops: bool, _deadline: Duration) -> Option<Unsaved> {
        None
    }

    /// Takes note that the member fails its probe, or else that its agent ends in order.
    async fn note_end(&self, _of_agent: bool) {}

    /// Returns the time between two readings of the running member, if a second is too short.
    fn interval(&self) -> Option<Duration> {
        None
    }

    /// Returns the role in which the member starts whatever its data, if its settings alone decide that.
    async fn configured_role(&self) -> Option<Role> {
        None
    }
}
