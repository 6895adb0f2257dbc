//! `gate.held` and `gate.lock`, which enforce a hold while the agent does not answer.
//!
//! The file exists from before the stop is confirmed until nothing depends on it. A gate takes the
//! lock in shared mode before it looks for the file, and keeps it until exec. The agent confirms a
//! stop only if it can take the lock exclusively, so a gate that saw no hold cannot start the
//! member afterwards.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use quorate_platform::file;

use super::durable;
use super::hold::Hold;

/// More than a hold's text has.
const BYTES_MAX: u64 = 16 << 10;
/// The file that is locked while a reader runs the member's program on its data.
const READING_LOCK: &str = "reading.lock";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HeldFile {
    /// Nothing holds the member.
    None,
    /// This hold does.
    Held(Hold),
    /// Something does that cannot be read.
    Unreadable,
}

fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("gate.held")
}

/// Reads the file.
pub(crate) fn read(data_dir: &Path) -> io::Result<HeldFile> {
    let Some(bytes) = file::read_optional(path(data_dir), BYTES_MAX)? else {
        return Ok(HeldFile::None);
    };
    let hold = std::str::from_utf8(&bytes).ok().and_then(Hold::parse);
    Ok(hold.map_or(HeldFile::Unreadable, HeldFile::Held))
}

/// Writes it, durably.
pub(crate) fn write(data_dir: &Path, hold: &Hold) -> io::Result<()> {
    durable::replace(&path(data_dir), hold.text().as_bytes())
}

/// Takes it away, durably.
pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
    durable::remove(&path(data_dir))
}

pub(crate) fn lock_path(data_dir: &Path) -> PathBuf {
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
pub(crate) fn starting(data_dir: &Path) -> io::Result<Starting> {
    let file = lock_file(data_dir)?;
    file.lock_shared()?;
    Ok(Starting(file))
}

/// Whether no gate is between its look for a hold and its member's command.
pub(crate) fn nobody_starts(data_dir: &Path) -> io::Result<bool> {
    Ok(exclude_starts(data_dir)?.is_some())
}

/// Makes every gate wait while the result lives. Returns `None` if a start is under way.
pub(crate) fn exclude_starts(data_dir: &Path) -> io::Result<Option<File>> {
    let file = lock_file(data_dir)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(failure)) => Err(failure),
    }
}

/// Says, while the result lives, that a reader runs the member's program. The caller excludes starts.
pub(crate) fn reading(data_dir: &Path) -> io::Result<File> {
    let file = open_lock(&data_dir.join(READING_LOCK))?;
    file.lock()?;
    Ok(file)
}

/// Returns whether such a reader runs, in any process.
pub(crate) fn is_being_read(data_dir: &Path) -> bool {
    File::open(data_dir.join(READING_LOCK))
        .is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}
