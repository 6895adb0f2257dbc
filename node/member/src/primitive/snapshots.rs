//! The part of a cluster's adapter that makes consistent copies for backups.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;

/// A system's own snapshots. Its adapter also restores them, for the whole cluster at once.
#[async_trait]
pub trait Snapshots: Send + Sync + fmt::Debug {
    /// Writes a consistent copy of the running member's data into the empty `folder`.
    async fn snapshot(&self, folder: &Path, deadline: Duration) -> Result<(), String>;

    /// Reads all data of the copy in `folder`, and returns its position and facts such as its hash.
    async fn inspect(&self, folder: &Path) -> Result<(u64, BTreeMap<String, String>), String>;
}
