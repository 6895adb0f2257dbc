//! `gate.state`: the agent's last verified state, so that the gate can decide without the agent.
//!
//! The gate verifies the file again: the head must be cosigned by k coordinators of the charter in
//! force, belong to the pinned charter's log, and have the root of the stored history. Facts that
//! only the history holds, such as who is dead, are as safe as the journal in the same directory.

use std::path::{Path, PathBuf};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::charter::Version;
use quorate_attest::id::{ClusterId, Digest, KeyName, MemberId};
use quorate_attest::log_time::{CosignTime, LogTime};
use quorate_attest::mutant;
use quorate_attest::reading::data::Era;
use quorate_platform::file;
use thiserror::Error;

use crate::host::{Boot, durable};
use crate::journal::Pinned;
use crate::log::trust::{Anchor, Testimony, Trust, TrustRefused, View};

/// The start of the first line, which ends with the version of the history's layout. The digest of
/// the rest is the second line.
const HEADER: &str = "quorate-gate-state/v";
/// The newest format that is read.
const VERSION_MAX: u32 = Version::LATEST.number();
/// The largest file that is written or read.
const BYTES_MAX: u64 = 64 << 20;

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
    #[error("{path} cannot be read: {source}")]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{path} is empty or damaged; restart its agent, which writes the file again")]
    Damaged { path: PathBuf },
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
    Refused { path: PathBuf, source: Box<TrustRefused> },
    /// A coordinator signed later than now: this clock, or that one, is wrong.
    #[error("{name} cosigned the head at {}, which this host's clock has not reached", time.utc())]
    Future { name: KeyName, time: CosignTime },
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

/// Returns the format in the first line, if a newer program wrote the file.
fn newer_version(bytes: &[u8]) -> Option<u32> {
    let line = bytes.strip_prefix(HEADER.as_bytes())?.split(|byte| *byte == b'\n').next()?;
    std::str::from_utf8(line).ok()?.parse().ok().filter(|version| *version > VERSION_MAX)
}

impl GateState {
    /// Returns its path in an agent's data directory.
    #[must_use]
    pub fn path(data_dir: &Path) -> PathBuf {
        data_dir.join("gate.state")
    }

    /// Writes it atomically and durably.
    ///
    /// # Errors
    /// The disk fails, or it exceeds the size limit for reading.
    pub fn write(&self, path: &Path) -> std::io::Result<()> {
        let body = borsh::to_vec(self)?;
        let mut bytes = format!("{HEADER}{}\n", self.pinned.version()).into_bytes();
        bytes.extend(format!("{}\n", Digest::of(&body)).as_bytes());
        bytes.extend(body);
        if bytes.len() as u64 > BYTES_MAX {
            return Err(std::io::Error::other(format!("it has {} bytes", bytes.len())));
        }
        durable::replace(path, &bytes)
    }

    /// Leaves what a journal has `pinned` in the file at `path`, unless that holds as much. Call it
    /// before the journal is replaced: the new one remembers what it finds there.
    pub fn keep(
        path: &Path,
        cluster: &ClusterId,
        member: &MemberId,
        pinned: &Pinned,
    ) -> std::io::Result<()> {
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
        let file = || path.to_owned();
        let bytes = file::read_optional(path, BYTES_MAX)
            .map_err(|source| NotKnown::Unreadable { path: file(), source })?
            .ok_or_else(|| NotKnown::Missing { path: file() })?;
        if let Some(version) = newer_version(&bytes) {
            let why = format!(
                "it has format {version}, and this program reads up to {VERSION_MAX}; start the \
                 version of quorate that wrote it"
            );
            let source = std::io::Error::new(std::io::ErrorKind::Unsupported, why);
            return Err(NotKnown::Unreadable { path: file(), source });
        }
        let damaged = || NotKnown::Damaged { path: file() };
        let after = |version| bytes.strip_prefix(format!("{HEADER}{version}\n").as_bytes());
        let rest = (1..=VERSION_MAX).find_map(after).ok_or_else(damaged)?;
        let end = rest.iter().position(|byte| *byte == b'\n').ok_or_else(damaged)?;
        let (digest, body) = (&rest[..end], &rest[end + 1..]);
        if digest != Digest::of(body).to_string().as_bytes() {
            return Err(damaged());
        }
        borsh::from_slice(body).map_err(|_| damaged())
    }

    /// Verifies it against the pinned charter, except for its age.
    pub fn verify(self, path: &Path, anchor: Anchor, now: LogTime) -> Result<Known, NotKnown> {
        let refused =
            |source| NotKnown::Refused { path: path.to_owned(), source: Box::new(source) };
        let mut trust = Trust::resume(anchor, &self.pinned).map_err(refused)?;
        if let Some(heads) = self.alarm {
            trust = trust.alarmed(heads);
        }
        let view = trust.view();
        if let (Some(history), Some(head)) = (view.history(), view.head()) {
            let mut latest = now.saturating_add(history.charter().skew).to_cosign_time();
            if mutant::is("gate-believes-dates-ahead") {
                latest = CosignTime::MAX;
            }
            if let Some((name, time)) = head.cosigned().iter().find(|(_, time)| **time > latest) {
                return Err(NotKnown::Future { name: name.clone(), time: *time });
            }
        }
        let is_heard = self.heard.is_some() && self.heard == Boot::current();
        Ok(Known { view, dead_since: self.dead_since, is_heard, era: Era::default() })
    }
}
