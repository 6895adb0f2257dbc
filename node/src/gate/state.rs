//! `gate.state`: the agent's last verified state, so that the gate can decide without the agent.
//!
//! The gate verifies the file again: the head must be cosigned by k coordinators of the charter in
//! force, belong to the pinned charter's log, and have the root of the stored history. Facts that
//! only the history holds, such as who is dead, are as safe as the journal in the same directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::charter::Version;
use quorate_attest::id::{ClusterId, KeyName, MemberId};
use quorate_attest::log_time::{CosignTime, LogTime};
use quorate_attest::mutant;
use quorate_attest::reading::data::Era;
use quorate_member::host::Boot;
use quorate_platform::state_file::{Body, Format, Header, Refuse};
use thiserror::Error;

use crate::journal::Pinned;
use crate::log::trust::{Anchor, Testimony, Trust, TrustRefused, View};

/// Its version is that of the history's layout.
const FILE: Format<GateState, Refuse> = Format::new(
    "gate.state",
    Header::Checked("quorate-gate-state", 1..=Version::LATEST.number()),
    Body::BORSH,
    "restart its agent, which writes the file again",
)
.up_to(64 << 20);

/// The contents of `gate.state`.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct GateState {
    /// The guarded cluster.
    pub cluster: ClusterId,
    /// The member whose gate reads it.
    pub member: MemberId,
    /// The newest verified head and the history below it.
    pub pinned: Pinned,
    /// Two heads that contradict each other, if there are such.
    pub alarm: Option<[Vec<u8>; 2]>,
    /// The log time of the leaf with which this agent saw its member tombstoned.
    pub dead_since: Option<LogTime>,
    /// The boot of this host in which enough coordinators last answered.
    pub heard: Option<Boot>,
}

/// The reason why no log state is known.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum NotKnown {
    /// The agent never wrote one.
    #[error("there is no {path}: the agent has not verified any state yet")]
    Missing {
        /// The expected path.
        path: PathBuf,
    },
    /// It cannot be read, or a newer program wrote it.
    #[error(transparent)]
    Unreadable(io::Error),
    #[error(transparent)]
    Damaged(io::Error),
    /// It was written for another member.
    #[error("{path} belongs to {found}, not to {wanted}")]
    Other {
        path: PathBuf,
        /// Whose it is.
        found: String,
        /// Whose it should be.
        wanted: String,
    },
    /// It failed verification against the pinned charter.
    #[error("the state in {path} failed verification: {source}")]
    Refused { path: PathBuf, source: Arc<TrustRefused> },
    /// A coordinator signed later than now: this clock, or that one, is wrong.
    #[error("{name} cosigned the head at {}, which this host's clock has not reached", time.utc())]
    Future { name: KeyName, time: CosignTime },
}

impl Clone for NotKnown {
    fn clone(&self) -> Self {
        match self {
            Self::Missing { path } => Self::Missing { path: path.clone() },
            Self::Unreadable(why) => Self::Unreadable(copy_error(why)),
            Self::Damaged(why) => Self::Damaged(copy_error(why)),
            Self::Other { path, found, wanted } => {
                Self::Other { path: path.clone(), found: found.clone(), wanted: wanted.clone() }
            }
            Self::Refused { path, source } => {
                Self::Refused { path: path.clone(), source: source.clone() }
            }
            Self::Future { name, time } => Self::Future { name: name.clone(), time: *time },
        }
    }
}

/// Returns an error of the same kind and text.
pub(super) fn copy_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

/// Verified state, with facts that the log does not hold.
#[derive(Debug, Clone)]
pub struct Known {
    /// The view of the verified log.
    pub view: View,
    /// Since when this agent knows that its member is tombstoned.
    pub dead_since: Option<LogTime>,
    /// Whether the coordinators have answered since this host booted.
    pub is_heard: bool,
    /// The newest decision on the member's data after which it has participated on this host.
    pub era: Era,
}

impl Known {
    /// Refuses a head that was cosigned after `now`.
    pub(super) fn check_dates(&self, now: LogTime) -> Result<(), NotKnown> {
        let Some((history, head)) = self.view.history().zip(self.view.head()) else {
            return Ok(());
        };
        let mut latest = now.saturating_add(history.charter().skew).to_cosign_time();
        if mutant::is("gate-believes-dates-ahead") {
            latest = CosignTime::MAX;
        }
        let ahead = head.cosigned().iter().find(|(_, time)| **time > latest);
        ahead.map_or(Ok(()), |(name, time)| {
            Err(NotKnown::Future { name: name.clone(), time: *time })
        })
    }
}

impl GateState {
    /// Returns its path in an agent's data directory.
    #[must_use]
    pub fn path(data_dir: &Path) -> PathBuf {
        FILE.inside(data_dir).path().to_owned()
    }

    /// Writes it atomically and durably.
    ///
    /// # Errors
    /// The disk fails, or it exceeds the size limit for reading.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        FILE.at(path).write_as(self.pinned.version().number(), self)
    }

    /// Leaves what a journal has `pinned` in the file at `path`, unless that holds as much. Call it
    /// before the journal is replaced: the new one remembers what it finds there.
    pub fn keep(
        path: &Path,
        cluster: &ClusterId,
        member: &MemberId,
        pinned: &Pinned,
    ) -> io::Result<()> {
        let newest = |pinned: &Pinned| Testimony::of_stored(pinned).ok().map(|it| it.newest());
        let before = Self::read(path, cluster, member).ok();
        if before.as_ref().and_then(|state| newest(&state.pinned)) >= newest(pinned) {
            return Ok(());
        }
        let (cluster, member, pinned) = (cluster.clone(), member.clone(), pinned.clone());
        let (alarm, dead_since) = before.map(|it| (it.alarm, it.dead_since)).unwrap_or_default();
        Self { cluster, member, pinned, alarm, dead_since, heard: None }.write(path)
    }

    /// Reads the state of `member` as it was written.
    pub fn read(path: &Path, cluster: &ClusterId, member: &MemberId) -> Result<Self, NotKnown> {
        let state = Self::read_any(path)?;
        if state.cluster != *cluster || state.member != *member {
            return Err(NotKnown::Other {
                path: path.to_owned(),
                found: format!("{}/{}", state.cluster, state.member),
                wanted: format!("{cluster}/{member}"),
            });
        }
        Ok(state)
    }

    /// Reads the state of any member as it was written.
    pub fn read_any(path: &Path) -> Result<Self, NotKnown> {
        match FILE.at(path).read() {
            Ok(state) => state.ok_or_else(|| NotKnown::Missing { path: path.to_owned() }),
            Err(why) if why.kind() == io::ErrorKind::InvalidData => Err(NotKnown::Damaged(why)),
            Err(why) => Err(NotKnown::Unreadable(why)),
        }
    }

    /// Verifies it against the pinned charter, except for its age.
    pub fn verify(self, path: &Path, anchor: Anchor, now: LogTime) -> Result<Known, NotKnown> {
        let refused =
            |source| NotKnown::Refused { path: path.to_owned(), source: Arc::new(source) };
        let mut trust = Trust::resume(anchor, &self.pinned).map_err(refused)?;
        if let Some(heads) = self.alarm {
            trust = trust.alarmed(heads);
        }
        let is_heard = self.heard.is_some() && self.heard == Boot::current();
        let (view, dead_since) = (trust.view(), self.dead_since);
        let known = Known { view, dead_since, is_heard, era: Era::default() };
        known.check_dates(now).map(|()| known)
    }
}
