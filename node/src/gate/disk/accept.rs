//! Root's word that the member may start once on a disk that its gate cannot identify.
//!
//! It ends only that wait. A tombstone, a hold, a fence and a disk that was found wrong still count. The
//! agent also takes it as the acceptance of a loss that its running member shows.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Duration;

use quorate_member::host::Boot;
use quorate_platform::file;
use quorate_platform::state_file::{Body, Forget, Format, Header};

use crate::config::Config;

/// A boot, and the device and inode of a directory.
type Mounted = (Option<Boot>, (u64, u64));

const FILE: Format<Mounted, Forget> = Format::new(
    "gate.accepted",
    Header::Checked("quorate-accepted-disk", 1..=1),
    Body::BORSH,
    "run `quorate agent accept-disk` again",
);
/// The record of every acceptance, in the agent's data directory.
pub const ACCEPTED_LOG: &str = "accepted-disks.log";
/// The time for which an acceptance waits for its start. The disk may be exchanged later.
pub const ACCEPTED_FOR: Duration = Duration::from_mins(15);

/// Identifies `directory` as it is mounted now, during this boot.
fn mounted(directory: Option<&Path>) -> Mounted {
    let found = directory.and_then(|it| fs::metadata(it).ok()).map(|it| (it.dev(), it.ino()));
    (Boot::current(), found.unwrap_or_default())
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
    // The record is durable before the acceptance exists, so no start rests on one that is not recorded.
    log.write_all(format!("{entry}\n").as_bytes())?;
    log.sync_all()?;
    FILE.inside(&config.data_dir).write(&mounted(directory))
}

/// Returns whether an acceptance of `directory` is waiting for its start.
pub(super) fn is_accepted(data_dir: &Path, directory: Option<&Path>) -> bool {
    let file = FILE.inside(data_dir);
    let age = fs::metadata(file.path()).and_then(|it| it.modified()).ok().map(|at| at.elapsed());
    age.is_some_and(|age| age.unwrap_or_default() < ACCEPTED_FOR)
        && file.read() == Some(mounted(directory))
}

/// Uses an acceptance up.
pub(super) fn spend(data_dir: &Path) -> io::Result<()> {
    FILE.inside(data_dir).remove()
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    use super::*;

    #[test]
    fn the_frozen_acceptance_counts_only_with_this_boot_and_directory() {
        let (earlier, elsewhere) = assert_frozen(
            &FILE,
            include_bytes!("../../../tests/fixtures/state-files/accepted-disk-v1"),
        );
        assert_eq!(elsewhere, (2049, 131_074));
        let folder = tempfile::tempdir().unwrap();
        let counts = |stored: Mounted| {
            FILE.inside(folder.path()).write(&stored).unwrap();
            is_accepted(folder.path(), Some(folder.path()))
        };
        let found = folder.path().metadata().unwrap();
        let here = (found.dev(), found.ino());
        assert!(counts((Boot::current(), here)));
        assert!(!counts((earlier, here)) && !counts((Boot::current(), elsewhere)));
    }
}
