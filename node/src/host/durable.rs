//! Durable replacement of the agent's and the gate's small files.

use std::io;
use std::path::Path;

use quorate_attest::failpoint::Failpoint::{FileRenamed, FileToRename};
use quorate_proto::file::{self, Replace};

use super::reserve;

/// Checks that `directory` accepts a new file, if only with space from the reserve.
pub(crate) fn check_writable(directory: &Path) -> io::Result<()> {
    reserve::with_space(directory, || file::check_writable(directory))
}

/// Atomically replaces `path` with `bytes`, readable by its owner alone. Durable on return.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let options = Replace::PRIVATE.failpoints(FileToRename, FileRenamed);
    reserve::with_space(path, || file::replace(path, bytes, options))
}
