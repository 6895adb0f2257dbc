//! Durable replacement of the agent's and the gate's small files.

use std::io;
use std::path::Path;

use quorate_attest::failpoint::Failpoint::{FileRenamed, FileToRename};
use quorate_proto::file::{self, Replace};

/// Atomically replaces `path` with `bytes`, readable by its owner alone. Durable on return.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    file::replace(path, bytes, Replace::PRIVATE.failpoints(FileToRename, FileRenamed))
}
