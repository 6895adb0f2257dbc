//! The manifest of a member's backup. Its digest names the backup and covers the archive's digest,
//! so a vote on it fixes the data, its age and its position.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_attest::reading::Reading;
use quorate_member::host::clock::Clock;
use serde::{Deserialize, Serialize};

use super::BackupError;
use super::fall::Fall;

/// The value of a manifest's `format`.
pub(super) const FORMAT: &str = "quorate-member-backup/v2";
/// The format without deployment, sequence, role and history.
const FORMAT_1: &str = "quorate-member-backup/v1";
/// The ending of an archive's name.
pub(super) const ARCHIVE: &str = ".tar.zst";
/// The difference between two hosts' clocks that counts as none.
const SKEW_MS: u64 = 60_000;

/// The description of one backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The format and its version.
    pub format: String,
    /// The guarded cluster.
    pub cluster: String,
    /// The member whose data it holds.
    pub member: String,
    /// The time at which the copy began, in milliseconds since 1970.
    pub created_ms: u64,
    /// The lowest revision or height that the data may have.
    pub position: Option<u64>,
    /// The highest one: a member may take writes during the copy.
    pub position_max: Option<u64>,
    /// The version of the member's program.
    pub version: Option<String>,
    /// The archive's name in the cluster's folder of the store.
    pub archive: String,
    /// The archive's SHA-256.
    pub archive_digest: String,
    /// The archive's length.
    pub archive_bytes: u64,
    /// The total length of the files in it.
    pub data_bytes: u64,
    /// The number of files and folders in it.
    pub entries: u64,
    /// The guarded system's own measurements of the data, such as etcd's key count and hash.
    pub facts: BTreeMap<String, String>,
    /// The origin of the first charter of the deployment that took it. Version 1 names none.
    pub deployment: Option<String>,
    /// Its number in the store, above that of every earlier backup; 0 in version 1.
    #[serde(default)]
    pub sequence: u64,
    /// The member's role: `writer`, `follower` or `none`.
    pub role: Option<String>,
    /// The identity of the data's history.
    pub history: Option<String>,
    /// The histories from which it descends, each with the last position that they share.
    #[serde(default)]
    pub forks: Vec<String>,
    /// The number of the newest decision that may have discarded data; 0 if there is none.
    #[serde(default)]
    pub decision: u64,
    /// The targets of the links whose contents the archive holds as plain files or folders, by path.
    #[serde(default)]
    pub links: BTreeMap<String, String>,
}

/// A backup in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// The digest of the stored manifest, by which a proposal names the backup.
    pub digest: Digest,
    /// The manifest.
    pub manifest: Manifest,
    /// Whether it was read back whole, and passed whatever check its agent had.
    pub is_intact: bool,
    /// The time of the last test restore that checked its contents, in milliseconds since 1970.
    pub verified_ms: Option<u64>,
    pub(super) held: Option<Fall>,
    /// The deployment that has taken over a backup of version 1.
    pub(super) adopted_by: Option<String>,
}

impl Manifest {
    /// Parses the stored manifest that must have `digest`.
    pub(super) fn parse(bytes: &[u8], digest: &Digest) -> Result<Self, BackupError> {
        #[derive(Deserialize)]
        struct Header {
            format: String,
        }
        let corrupt = |why: String| BackupError::Corrupt(format!("its manifest {why}"));
        let found = Digest::of(bytes);
        if found != *digest {
            return Err(corrupt(format!("has the digest {found}")));
        }
        let unreadable = |error: serde_json::Error| corrupt(format!("cannot be parsed: {error}"));
        let Header { format } = serde_json::from_slice(bytes).map_err(unreadable)?;
        if format != FORMAT && format != FORMAT_1 {
            return Err(BackupError::Failed(format!(
                "backup {digest} has the format {format:?}, and this version reads {FORMAT}; \
                 upgrade quorate on this host"
            )));
        }
        let manifest: Self = serde_json::from_slice(bytes).map_err(unreadable)?;
        if !manifest.archive.ends_with(ARCHIVE) || manifest.archive.contains('/') {
            return Err(corrupt(format!("names the archive {:?}", manifest.archive)));
        }
        Ok(manifest)
    }

    /// Returns a position that the member had reached: the data's, or else its own after the copy.
    pub(crate) fn known_position(&self) -> Option<u64> {
        self.position.or(self.position_max)
    }

    /// Returns the role, the history and the lowest position of the data.
    pub(super) fn reading(&self) -> Reading {
        let mut reading = Reading::at(self.position);
        reading.role = self.role.as_ref().and_then(|role| role.parse().ok());
        reading.history = self.history.as_ref().and_then(|history| history.parse().ok());
        reading.forks = self.forks.iter().filter_map(|fork| fork.parse().ok()).collect();
        reading
    }
}

impl Backup {
    pub(super) const fn new(digest: Digest, manifest: Manifest) -> Self {
        Self { digest, manifest, is_intact: false, verified_ms: None, held: None, adopted_by: None }
    }

    /// Returns the deployment to which it belongs; `None` for version 1, until one adopts it. The name
    /// is empty for adapters that were built without a charter.
    #[must_use]
    pub fn deployment(&self) -> Option<&str> {
        if self.manifest.format == FORMAT_1 {
            return self.adopted_by.as_deref();
        }
        Some(self.manifest.deployment.as_deref().unwrap_or_default())
    }

    /// Returns whether it is kept because the data fell afterwards, or may have.
    #[must_use]
    pub const fn is_held(&self) -> bool {
        self.held.is_some()
    }

    /// Returns the role, the history and the lowest position of the data, as far as they are recorded.
    pub(crate) fn reading(&self) -> Reading {
        self.manifest.reading()
    }

    /// Returns the time since the copy began; `None` if it is dated in this host's future.
    pub(crate) fn known_age(&self) -> Option<Duration> {
        known_since(self.manifest.created_ms)
    }

    /// Returns the time since the copy began, by this host's clock; zero for a future date.
    #[must_use]
    pub fn age(&self) -> Duration {
        since(self.manifest.created_ms)
    }

    pub(crate) fn summary(&self) -> String {
        let Manifest { member, position, data_bytes, .. } = &self.manifest;
        let position = position.map_or_else(|| "unknown".to_owned(), |it| it.to_string());
        let when = self.known_age().map_or_else(
            || "at a date in this host's future".to_owned(),
            |age| format!("{} ago", spoken(age)),
        );
        format!("taken of {member} {when}, position {position}, {data_bytes} bytes")
    }

    /// Returns the words that follow "the backup is".
    pub(crate) fn spoken_age(&self) -> String {
        self.known_age().map_or_else(
            || "dated in the future, so its age is unknown".to_owned(),
            |age| format!("{} old", spoken(age)),
        )
    }
}

/// Returns this host's time in milliseconds since 1970.
pub(super) fn now_ms() -> u64 {
    Clock::system().now().get()
}

/// Returns the time that has passed since `ms`.
pub(super) fn since(ms: u64) -> Duration {
    Duration::from_millis(now_ms().saturating_sub(ms))
}

/// Returns the time that has passed since `ms`; `None` if that is further ahead than clocks differ.
pub(super) fn known_since(ms: u64) -> Option<Duration> {
    (ms <= now_ms().saturating_add(SKEW_MS)).then(|| since(ms))
}

pub(super) fn spoken(span: Duration) -> String {
    humantime::format_duration(Duration::from_secs(span.as_secs())).to_string()
}
