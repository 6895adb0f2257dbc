//! Disk space that an agent sets aside, so that it can still vote and act when its disk is full.
//!
//! The reserve is a file in the data directory. A write that finds no space is retried while the
//! reserve shrinks, and the reserve then takes back what is left. Without that file nothing here has
//! an effect.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};

const NAME: &str = "quorate.reserve";
/// The size of a full reserve.
const BYTES: u64 = 16 << 20;
/// The unit in which it grows, and the least by which it shrinks.
const STEP_BYTES: u64 = 64 << 10;
/// The space that is allocated beyond the end of the journal.
const HEADROOM_BYTES: u64 = 4 << 20;
/// How far above a written path the data directory can be.
const DEPTH_MAX: usize = 4;

/// Creates the reserve, or grows it towards its full size.
pub fn fill(data_dir: &Path) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let file =
        options.write(true).create(true).truncate(false).mode(0o600).open(data_dir.join(NAME))?;
    super::give_to_owner(&file, data_dir);
    file.lock()?;
    grow(&file)
}

/// Removes the reserve, if there is one.
pub fn remove(data_dir: &Path) {
    let _absent = std::fs::remove_file(data_dir.join(NAME)).is_err();
}

/// Calls `write`, which writes at or in `path` and can be repeated, with space from the reserve if
/// the disk is full.
pub fn with_space<T>(path: &Path, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut written = write();
    if !is_full(&written) {
        return written;
    }
    let Some(reserve) = open(path).filter(|reserve| reserve.lock().is_ok()) else { return written };
    let mut left = reserve.metadata()?.len();
    // Whatever fills the disk takes what is released, so little is released at first.
    let mut step = STEP_BYTES;
    while left > 0 && is_full(&written) {
        left = left.saturating_sub(step);
        step = step.saturating_mul(2);
        reserve.set_len(left)?;
        written = write();
    }
    let _still_full = grow(&reserve).is_err();
    written
}

/// Allocates space for a database whose writes cannot be repeated, without changing its length.
pub fn allocate_ahead(database: &Path) -> io::Result<()> {
    if open(database).is_none() {
        return Ok(());
    }
    let allocate = || {
        let file = OpenOptions::new().write(true).open(database)?;
        let bytes = file.metadata()?.len().saturating_add(HEADROOM_BYTES);
        Ok(fallocate(&file, FallocateFlags::KEEP_SIZE, 0, bytes)?)
    };
    with_space(database, allocate)
}

fn open(near: &Path) -> Option<File> {
    let mut folders = near.ancestors().take(DEPTH_MAX);
    folders.find_map(|folder| OpenOptions::new().write(true).open(folder.join(NAME)).ok())
}

fn grow(reserve: &File) -> io::Result<()> {
    let mut length = reserve.metadata()?.len();
    while length < BYTES {
        fallocate(reserve, FallocateFlags::empty(), length, STEP_BYTES)?;
        length += STEP_BYTES;
    }
    Ok(())
}

fn is_full<T>(result: &io::Result<T>) -> bool {
    let kind = result.as_ref().err().map(io::Error::kind);
    matches!(kind, Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_gets_no_more_of_the_reserve_than_it_needs_and_the_reserve_grows_back() {
        let data = tempfile::tempdir().unwrap();
        let (path, reserve) = (data.path().join("a/b.json"), data.path().join(NAME));
        let released = || reserve.metadata().map_or(0, |it| BYTES - it.len());
        // A fake of a full disk: only what the reserve has released is free.
        let write = |needed: u64| {
            with_space(&path, || match released() {
                free if free >= needed => Ok(free),
                _ => Err(ErrorKind::StorageFull.into()),
            })
        };
        assert!(is_full(&write(1)), "there is no reserve yet");
        fill(data.path()).unwrap();
        assert_eq!(write(1).unwrap(), STEP_BYTES);
        assert_eq!(write(STEP_BYTES + 1).unwrap(), 3 * STEP_BYTES);
        assert!(is_full(&write(BYTES + 1)));
        assert_eq!(released(), 0);
    }
}
