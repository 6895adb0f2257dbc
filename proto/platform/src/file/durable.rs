//! Durable replacement and removal of a daemon's small files, from any thread and on a full disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, PoisonError};

use quorate_attest::failpoint::Failpoint::{FileRenamed, FileToRename};

use crate::file::{self, Replace, reserve};

/// The files that this process is replacing.
#[expect(clippy::disallowed_types, reason = "blocking callers on any thread share it")]
static BUSY: std::sync::Mutex<Vec<PathBuf>> = std::sync::Mutex::new(Vec::new());
static FREED: Condvar = Condvar::new();

/// The right to replace a file. Its writers share one temporary name, so they must take turns.
struct Turn<'a>(&'a Path);

impl<'a> Turn<'a> {
    fn wait(path: &'a Path) -> Self {
        let busy = BUSY.lock().unwrap_or_else(PoisonError::into_inner);
        let free = FREED.wait_while(busy, |busy| busy.iter().any(|it| it == path));
        free.unwrap_or_else(PoisonError::into_inner).push(path.to_owned());
        Self(path)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        BUSY.lock().unwrap_or_else(PoisonError::into_inner).retain(|it| it != self.0);
        FREED.notify_all();
    }
}

/// Atomically replaces `path` with `bytes`, readable by its owner alone. Durable on return.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let _turn = Turn::wait(path);
    let options = Replace::PRIVATE.failpoints(FileToRename, FileRenamed);
    reserve::with_space(path, || file::replace(path, bytes, options))
}

/// Removes the file at `path`, if there is one, so that it is gone after a crash too.
pub fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| file::sync_directory(file::parent(path))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_writers_of_one_file_all_succeed_and_leave_it_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = &directory.path().join("gate.held");
        std::thread::scope(|scope| {
            for writer in 0..4 {
                scope.spawn(move || {
                    for _ in 0..25 {
                        replace(path, &[writer; 64]).unwrap();
                        assert_eq!(file::read(path, 64).unwrap().len(), 64);
                    }
                });
            }
        });
    }
}
