//! Durable changes of the files that the agent and the gate write, other than their state files.

use std::io;
use std::path::Path;

use quorate_platform::file;
pub use quorate_platform::file::durable::{remove, replace};

use super::reserve;

/// Checks that `directory` accepts a new file, if only with space from the reserve.
pub fn check_writable(directory: &Path) -> io::Result<()> {
    reserve::with_space(directory, || file::check_writable(directory))
}

/// Treats the removal or move of something that does not exist as done.
pub fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
