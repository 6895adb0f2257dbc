//! The disk quota, which rejects new work before the disk is full.
//!
//! A full disk is a fault that stops the replica. The quota rejects *new* work at the configured
//! size or, without one, at 80 % of the volume. The rest is left for votes, reports, claims,
//! abandons and snapshots. With a configured size, the volume's last [`HEADROOM_BYTES`] still stay
//! free. In an emergency an operator can delete the 16 MiB ballast file to make room for one start.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::disk::{Disk, StoreFile};

/// The share of the volume that may be in use before new work is refused, in percent.
pub(crate) const VOLUME_PERCENT_MAX: u64 = 80;
/// The bytes that stay free on the volume even with a configured quota.
pub(crate) const HEADROOM_BYTES: u64 = 256 << 20;
/// The size of the ballast file in bytes.
pub(crate) const BALLAST_BYTES: u64 = 16 << 20;
/// The name of the ballast file inside the data directory.
pub const BALLAST_FILE: &str = "ballast";

/// The store's size and quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreUsage {
    /// Bytes of the three files.
    pub used: u64,
    /// The configured limit, or what the volume can still provide.
    pub quota: u64,
}

impl StoreUsage {
    /// Returns whether new proposals are to be refused with `STORE_QUOTA`.
    pub fn is_exceeded(&self) -> bool {
        self.used >= self.quota
    }
}

/// The volume that holds the files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Volume {
    used: u64,
    /// Without blocks that only root may take.
    free: u64,
}

/// Measures the files of one store against its quota. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Quota {
    directory: Option<PathBuf>,
    configured: Option<u64>,
}

impl Quota {
    /// Creates a quota of `configured` bytes, or else of [`VOLUME_PERCENT_MAX`] of the volume. A
    /// simulated disk has no volume.
    pub fn new(disk: &Disk, configured: Option<u64>) -> Self {
        Self { directory: disk.directory().map(Path::to_owned), configured }
    }

    /// Measures the files.
    pub fn measure(&self) -> io::Result<StoreUsage> {
        let Some(directory) = &self.directory else {
            return Ok(usage_of(0, self.configured, None));
        };
        let mut used = 0;
        for file in StoreFile::ALL {
            used += fs::metadata(directory.join(file.file_name()))?.len();
        }
        let volume = statvfs(directory)?;
        let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
        let volume = Volume {
            used: bytes(volume.f_blocks.saturating_sub(volume.f_bfree)),
            free: bytes(volume.f_bavail),
        };
        Ok(usage_of(used, self.configured, Some(volume)))
    }

    /// Recreates a missing ballast file, unless the quota is exceeded.
    ///
    /// # Errors
    /// An I/O error. The coordinator can start without ballast.
    pub(crate) fn restore_ballast(&self) -> io::Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        if directory.join(BALLAST_FILE).try_exists()? || self.measure()?.is_exceeded() {
            return Ok(());
        }
        create_ballast(directory)
    }
}

/// Computes the quota: the files' size plus what they may still take of the volume.
fn usage_of(used: u64, configured: Option<u64>, volume: Option<Volume>) -> StoreUsage {
    let given = |left: u64| used.saturating_add(left);
    let quota = match (configured, volume) {
        (Some(bytes), Some(volume)) => bytes.min(given(volume.free.saturating_sub(HEADROOM_BYTES))),
        (None, Some(volume)) => {
            let limit = (volume.used.saturating_add(volume.free)) / 100 * VOLUME_PERCENT_MAX;
            given(limit.saturating_sub(volume.used))
        }
        (configured, None) => configured.unwrap_or(u64::MAX),
    };
    StoreUsage { used, quota }
}

/// Creates the ballast; real blocks, not a hole.
pub(crate) fn create_ballast(directory: &Path) -> io::Result<()> {
    let path = directory.join(BALLAST_FILE);
    let file = OpenOptions::new().write(true).create_new(true).open(&path)?;
    let filled = fallocate(&file, FallocateFlags::empty(), 0, BALLAST_BYTES)
        .map_err(io::Error::from)
        .or_else(|_| fill(&file));
    if let Err(refused) = filled {
        // Half a ballast would pass for a whole one at the next start.
        fs::remove_file(&path)?;
        return Err(refused);
    }
    file.sync_all()
}

/// For file systems that cannot reserve blocks.
fn fill(mut file: &File) -> io::Result<()> {
    let block = [0xa5_u8; 64 << 10];
    for _ in 0..BALLAST_BYTES / (block.len() as u64) {
        file.write_all(&block)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn a_configured_quota_replaces_the_default_share_but_keeps_the_headroom() {
        let full = Some(Volume { used: 95 * GIB, free: 5 * GIB });
        assert_eq!(usage_of(GIB, Some(2 * GIB), full).quota, 2 * GIB);
        assert!(!usage_of(GIB, Some(2 * GIB), full).is_exceeded());
        assert!(usage_of(2 * GIB, Some(2 * GIB), full).is_exceeded());
        let fuller = Some(Volume { used: 99 * GIB, free: HEADROOM_BYTES + 7 });
        assert_eq!(usage_of(GIB, Some(2 * GIB), fuller).quota, GIB + 7);
        let last = Some(Volume { used: 99 * GIB, free: HEADROOM_BYTES });
        assert!(usage_of(GIB, Some(2 * GIB), last).is_exceeded());
        assert_eq!(usage_of(GIB, None, None).quota, u64::MAX);
    }

    #[test]
    fn the_default_quota_counts_all_usage_of_the_volume() {
        let at = |used| Some(Volume { used: used * GIB, free: (1000 - used) * GIB });
        assert_eq!(usage_of(GIB, None, at(500)).quota, 301 * GIB);
        assert!(!usage_of(GIB, None, at(799)).is_exceeded());
        assert!(usage_of(GIB, None, at(800)).is_exceeded());
        assert!(usage_of(GIB, None, at(801)).is_exceeded());
    }

    #[test]
    fn the_ballast_takes_real_blocks_and_is_put_back() {
        use std::os::unix::fs::MetadataExt;
        let directory = tempfile::tempdir().unwrap();
        create_ballast(directory.path()).unwrap();
        let path = directory.path().join(BALLAST_FILE);
        let metadata = fs::metadata(&path).unwrap();
        assert_eq!(metadata.len(), BALLAST_BYTES);
        assert!(metadata.blocks() * 512 >= BALLAST_BYTES);
        // An operator deletes it; with room again the next start puts it back.
        fs::remove_file(&path).unwrap();
        for file in StoreFile::ALL {
            fs::write(directory.path().join(file.file_name()), b"x").unwrap();
        }
        let disk = Disk::from(directory.path());
        Quota::new(&disk, Some(2)).restore_ballast().unwrap();
        assert!(!path.exists(), "no room: the ballast stays away");
        Quota::new(&disk, Some(4)).restore_ballast().unwrap();
        assert!(path.exists());
    }
}
