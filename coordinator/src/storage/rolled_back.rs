//! The file `rolled-back`, which keeps a coordinator from starting on a disk that failed the rollback check.
//!
//! The only peer that knew better may be down at the next start. Only the file's presence counts;
//! its text tells the operator what was found.

use std::{
    fmt::Display,
    io,
    path::{Path, PathBuf},
};

use quorate_attest::mutant;
use quorate_platform::file::{self, Replace};

pub(super) const FILE: &str = "rolled-back";

/// Returns the path of the file.
#[must_use]
pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(FILE)
}

/// Saves a finding. A failure is only logged, because the coordinator stops in either case.
pub(crate) fn save(data_dir: &Path, finding: &dyn Display) {
    let (path, text) = (path(data_dir), format!("{finding}\n"));
    if let Err(error) = file::replace(&path, text.as_bytes(), Replace::DURABLE) {
        tracing::error!(%error, ?path, "cannot record the rollback; keep this coordinator stopped");
    }
}

/// Fails with the saved finding, if there is one.
pub(crate) fn check(data_dir: &Path) -> io::Result<()> {
    let path = path(data_dir);
    if !path.exists() || mutant::is("rollback-forgotten") {
        return Ok(());
    }
    let text = file::read(&path, file::TEXT_BYTES_MAX)?;
    Err(io::Error::other(String::from_utf8_lossy(&text).trim_end().to_owned()))
}
