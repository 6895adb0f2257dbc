//! Playbook files.

use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_node::playbook::{Playbook, PlaybookRefused};

use crate::failure::{Failure, LocalReason};
use crate::files;

/// Reads a playbook, with its bytes.
///
/// # Errors
/// The file cannot be read, or is invalid.
pub fn read(path: &Path) -> Result<(Playbook, String), Failure> {
    let parsed = Playbook::from_file(files::read_bytes(path)?);
    parsed.map_err(|why| Failure::file(path, why))?.map_err(|why| refused(path, &why))
}

/// Reads a playbook in the form that `charter` pins, if the two differ only in white space.
///
/// # Errors
/// As [`read`].
pub fn read_for(path: &Path, charter: Option<&Charter>) -> Result<Playbook, Failure> {
    let (playbook, text) = read(path)?;
    let is_pinned = |it: &Playbook| charter.is_some_and(|charter| it.check_pinned(charter).is_ok());
    Ok(Playbook::normalised(&text).filter(is_pinned).unwrap_or(playbook))
}

/// Converts a refusal to a failure with its location as metadata.
pub fn refused(path: &Path, why: &PlaybookRefused) -> Failure {
    Failure::local(LocalReason::VerificationFailed, format!("{}: {why}", path.display()))
        .with("path", path.display())
        .with("line", why.at.line)
        .with("key", &why.at.key)
        .with("value", &why.at.value)
        .help("quorate help playbook")
}
