//! `gate.lock` and `reading.lock`, which keep a member's start apart from a confirmed stop and from a
//! reader of its disk.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

/// The file that is locked while a reader runs the member's program on its data.
const READING_LOCK: &str = "reading.lock";

/// Returns the file that a gate locks during a start.
pub fn lock_path(data_dir: &Path) -> PathBuf {
    data_dir.join("gate.lock")
}

fn lock_file(data_dir: &Path) -> io::Result<File> {
    open_lock(&lock_path(data_dir))
}

fn open_lock(path: &Path) -> io::Result<File> {
    match quorate_platform::file::create_private(path) {
        Err(there) if there.kind() == io::ErrorKind::AlreadyExists => {
            fs::OpenOptions::new().write(true).open(path)
        }
        created => created,
    }
}

/// The lock of a start in progress, released on drop or exec.
#[derive(Debug)]
pub struct Starting(#[expect(dead_code, reason = "it holds the lock")] File);

/// Takes the lock as a gate.
pub fn starting(data_dir: &Path) -> io::Result<Starting> {
    let file = lock_file(data_dir)?;
    file.lock_shared()?;
    Ok(Starting(file))
}

/// Whether no gate is between its look for a hold and its member's command.
pub fn nobody_starts(data_dir: &Path) -> io::Result<bool> {
    Ok(exclude_starts(data_dir)?.is_some())
}

/// Makes every gate wait while the result lives. Returns `None` if a start is under way.
pub fn exclude_starts(data_dir: &Path) -> io::Result<Option<File>> {
    let file = lock_file(data_dir)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(failure)) => Err(failure),
    }
}

/// Says, while the result lives, that a reader runs the member's program. The caller excludes starts.
pub fn reading(data_dir: &Path) -> io::Result<File> {
    let file = open_lock(&data_dir.join(READING_LOCK))?;
    file.lock()?;
    Ok(file)
}

/// Returns whether such a reader runs, in any process.
pub fn is_being_read(data_dir: &Path) -> bool {
    File::open(data_dir.join(READING_LOCK))
        .is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}
