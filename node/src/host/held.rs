//! `gate.held` and `gate.lock`, which enforce a hold while the agent does not answer.
//!
//! The file exists from before the stop is confirmed until nothing depends on it. A gate takes the
//! lock in shared mode before it looks for the file, and keeps it until exec. The agent confirms a
//! stop only if it can take the lock exclusively, so a gate that saw no hold cannot start the
//! member afterwards.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use quorate_platform::state_file::{AssumeSafe, Body, Format, Found, Header};

use super::hold::Hold;

const FILE: Format<Hold, AssumeSafe> = Format::new(
    "gate.held",
    Header::Checked("quorate-hold", 2..=2),
    Body::Text(Hold::lines, Hold::parse_lines),
    "the member counts as held; run `quorate agent hold`, then `quorate agent release`",
);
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

/// Reads the file.
pub(crate) fn read(data_dir: &Path) -> io::Result<HeldFile> {
    Ok(match FILE.inside(data_dir).read()? {
        Found::Missing => HeldFile::None,
        Found::Intact(hold) => HeldFile::Held(hold),
        Found::Damaged => HeldFile::Unreadable,
    })
}

/// Writes it, durably.
pub(crate) fn write(data_dir: &Path, hold: &Hold) -> io::Result<()> {
    FILE.inside(data_dir).write(hold)
}

/// Takes it away, durably.
pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
    FILE.inside(data_dir).remove()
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

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/hold-v2");
        assert_frozen(&FILE, frozen);
        assert_upgrades(
            &FILE,
            include_bytes!("../../../tests/fixtures/released/agent-n3/data/gate.held"),
            frozen,
        );
    }
}
