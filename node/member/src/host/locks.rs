//! Finds a file that a running database has locked. Locks show across users, namespaces and containers.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use rustix::process::{FlockType, fcntl_getlk};

/// The levels below a data directory that are searched. etcd's locks are on the third.
const DEPTH: usize = 3;
/// The most entries that are examined in one directory.
const ENTRIES_MAX: usize = 256;
/// The most directories that are examined on one level.
const DIRECTORIES_MAX: usize = 16;

/// Returns a file below `directory` on which another process holds a write lock.
pub(crate) fn locked_file(directory: &Path) -> Option<PathBuf> {
    let mut level = vec![directory.to_owned()];
    for _ in 0..DEPTH {
        let mut below = Vec::new();
        for directory in level.iter().take(DIRECTORIES_MAX) {
            let entries = fs::read_dir(directory).into_iter().flatten().flatten();
            // Quorate's own work folders may be in use by its tools.
            let entries =
                entries.filter(|it| !it.file_name().as_encoded_bytes().starts_with(b".quorate-"));
            for entry in entries.take(ENTRIES_MAX) {
                match entry.file_type() {
                    Ok(kind) if kind.is_dir() => below.push(entry.path()),
                    Ok(kind) if kind.is_file() && is_locked(&entry.path()) => {
                        return Some(entry.path());
                    }
                    Ok(_) | Err(_) => {}
                }
            }
        }
        level = below;
    }
    None
}

/// Returns whether another process holds a write lock on the file.
///
/// Linux keeps record locks, which redb takes, and `flock` locks apart. The second kind can only be tested
/// by taking it.
#[must_use]
pub fn is_locked(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| {
        fcntl_getlk(&file, &FlockType::ReadLock.into()).is_ok_and(|lock| lock.is_some())
            || matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
    })
}
