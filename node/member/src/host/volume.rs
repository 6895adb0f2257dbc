//! The room on the file systems of the member's data, and whether they take writes.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_platform::proc::{self, Mount};

/// Databases allocate their logs in segments of up to this size, and so fail before the last byte is used.
const SEGMENT_BYTES: u64 = 64 << 20;
/// A start creates a few files, such as a lock and a socket.
const INODES_MIN: u64 = 8;
/// The most entries of a data directory that are examined for further file systems.
const ENTRIES_MAX: usize = 256;

/// One file system, as the owner of the data can use it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Volume {
    /// A directory of the member on it.
    pub path: PathBuf,
    /// The bytes that are still available.
    pub free_bytes: u64,
    /// Its size in bytes.
    pub total_bytes: u64,
    /// The inodes that are still available.
    pub free_inodes: u64,
    /// Zero where inodes have no limit.
    pub total_inodes: u64,
    /// Whether it is mounted read-only.
    pub is_read_only: bool,
}

impl Volume {
    /// Measures the file systems of `directory` and of the folders in it, such as a linked log. This call blocks.
    pub fn all_of(directory: &Path) -> Vec<Self> {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        let inside = entries.take(ENTRIES_MAX).map(|entry| entry.path());
        let own = directory.ancestors().find(|path| path.exists()).map(Path::to_owned);
        let mounts = proc::mounts("self").unwrap_or_default();
        let mut devices = std::collections::BTreeSet::new();
        let measure = |path: PathBuf| {
            let folder =
                path.metadata().ok().filter(|it| it.is_dir() && devices.insert(it.dev()))?;
            let (stat, path) = (rustix::fs::statvfs(&path).ok()?, path.canonicalize().ok()?);
            let free = if folder.uid() == 0 { stat.f_bfree } else { stat.f_bavail };
            let is_read_only = is_read_only(&mounts, &path);
            // A folder inside may be read-only by design, such as one of snapshots.
            if is_read_only && devices.len() > 1 {
                return None;
            }
            Some(Self {
                free_bytes: free.saturating_mul(stat.f_frsize),
                total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
                free_inodes: stat.f_favail,
                total_inodes: stat.f_files,
                is_read_only,
                path,
            })
        };
        own.into_iter().chain(inside).filter_map(measure).collect()
    }

    /// Returns whether less than 64 MiB and less than 5 % are free.
    pub fn lacks_space(&self) -> bool {
        self.free_bytes < SEGMENT_BYTES.min(self.total_bytes / 20)
    }

    /// Returns whether it has almost no inode left.
    pub const fn lacks_inodes(&self) -> bool {
        self.total_inodes > 0 && self.free_inodes < INODES_MIN
    }
}

/// Returns whether the file system of `path` is itself read-only, as after an I/O error. The flag of
/// its mount says nothing, because the agent's unit sees nearly every mount as read-only.
fn is_read_only(mounts: &[Mount], path: &Path) -> bool {
    let above = mounts.iter().filter(|mount| path.starts_with(&mount.path));
    above.max_by_key(|mount| mount.path.as_os_str().len()).is_some_and(|it| it.is_volume_read_only)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_only_view_of_a_writable_file_system_is_no_fault() {
        let mounts = "1 0 8:1 / / ro,relatime - ext4 /dev/sda1 rw,errors=remount-ro\n\
                      2 1 8:2 / /my\\040data rw,relatime shared:1 - ext4 /dev/sda2 ro\n";
        let mounts = &Vec::from_iter(mounts.lines().filter_map(|it| Mount::parse(it.as_bytes())));
        assert!(!is_read_only(mounts, Path::new("/var/lib/member")));
        assert!(is_read_only(mounts, Path::new("/my data/member")));
    }

    #[test]
    fn neither_a_small_volume_nor_a_large_one_is_full_too_early() {
        for (free, total, is_full) in
            [(0, 32, true), (30, 32, false), (60, 9_000, true), (99, 9_000, false)]
        {
            let volume =
                Volume { free_bytes: free << 20, total_bytes: total << 20, ..Volume::default() };
            assert_eq!((volume.lacks_space(), volume.lacks_inodes()), (is_full, false));
        }
    }
}
