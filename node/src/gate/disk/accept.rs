//! Root's word that the member may start once on a disk that its gate cannot identify.
//!
//! It ends only that wait. A tombstone, a hold, a fence and a disk that was found wrong still count. The
//! agent also takes it as the acceptance of a loss that its running member shows.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Duration;

use quorate_platform::file;

use crate::config::Config;
use crate::host::{Boot, durable};

const FILE: &str = "gate.accepted";
/// The record of every acceptance, in the agent's data directory.
pub const ACCEPTED_LOG: &str = "accepted-disks.log";
/// The time for which an acceptance waits for its start. The disk may be exchanged later.
pub const ACCEPTED_FOR: Duration = Duration::from_secs(15 * 60);

/// Returns the text that accepts `directory` as it is mounted now, during this boot.
fn text(directory: Option<&Path>) -> String {
    let found = directory.and_then(|it| fs::metadata(it).ok()).map(|it| (it.dev(), it.ino()));
    let (device, inode) = found.unwrap_or_default();
    let boot = Boot::current();
    let boot = boot.as_ref().map_or("-", Boot::as_str);
    format!("quorate-accepted-disk/v1\nboot {boot}\ndirectory {device} {inode}\n")
}

/// Records that the caller accepts the member's present disk for one start, and then lets its gate know.
///
/// # Errors
/// The caller may not write to the agent's data directory.
pub fn accept_disk(config: &Config, reason: &str) -> io::Result<()> {
    let directory = config.gate.directory.as_deref();
    let entry = serde_json::json!({
        "time": jiff::Timestamp::now().to_string(),
        "uid": rustix::process::getuid().as_raw(),
        "sudoUser": std::env::var("SUDO_USER").ok(),
        "directory": directory.map(Path::to_string_lossy),
        "reason": reason,
    });
    // The folder's owner must not be able to make root append to another file.
    let no_link = rustix::fs::OFlags::NOFOLLOW.bits().cast_signed();
    let path = config.data_dir.join(ACCEPTED_LOG);
    let mut log = match file::create_private(&path) {
        Err(there) if there.kind() == io::ErrorKind::AlreadyExists => {
            OpenOptions::new().append(true).mode(0o600).custom_flags(no_link).open(&path)?
        }
        created => created?,
    };
    log.write_all(format!("{entry}\n").as_bytes())?;
    log.sync_all()?;
    durable::replace(&config.data_dir.join(FILE), text(directory).as_bytes())
}

/// Returns whether an acceptance of `directory` is waiting for its start.
pub(super) fn is_accepted(data_dir: &Path, directory: Option<&Path>) -> bool {
    let path = data_dir.join(FILE);
    let age = fs::metadata(&path).and_then(|it| it.modified()).ok().map(|at| at.elapsed());
    age.is_some_and(|age| age.unwrap_or_default() < ACCEPTED_FOR)
        && file::read_text(&path, file::TEXT_BYTES_MAX).is_ok_and(|it| it == text(directory))
}

/// Uses an acceptance up.
pub(super) fn spend(data_dir: &Path) -> io::Result<()> {
    durable::remove(&data_dir.join(FILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_acceptance_counts_only_with_this_boot_and_directory() {
        let frozen = include_str!("../../../tests/fixtures/accepted-disk-v1");
        let folder = tempfile::tempdir().unwrap();
        let counts = |stored: &str| {
            fs::write(folder.path().join(FILE), stored).unwrap();
            is_accepted(folder.path(), Some(folder.path()))
        };
        let (found, boot) = (folder.path().metadata().unwrap(), Boot::current().unwrap());
        let here = frozen.replace("2049 131074", &format!("{} {}", found.dev(), found.ino()));
        let now =
            |stored: &str| stored.replace("6f1c0e52-8a4d-4b7e-9c35-2d0a7be41f68", boot.as_str());
        assert!(counts(&now(&here)));
        assert!(!counts(&here) && !counts(&now(frozen)));
    }
}
