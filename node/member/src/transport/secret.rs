//! Secrets of guarded systems: one line in a file of mode 0600, wiped from memory after use.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use quorate_platform::{file, key_file};
use zeroize::Zeroizing;

/// Reads the secret in `path`, without the line end.
pub fn read(path: &Path) -> Result<Zeroizing<String>, String> {
    let bytes = read_file(path)?;
    let mode = fs::metadata(path).map_err(|e| e.to_string())?.mode() & 0o777;
    key_file::check_secret_mode(mode)?;
    // A member's own commands may read the same file, so it is not decoded like one that only Quorate reads.
    let text = std::str::from_utf8(&bytes).map_err(|_| "it is not UTF-8; save it as plain text")?;
    let secret = text.trim_start_matches('\u{feff}').trim_end();
    if secret.is_empty() {
        return Err("it is empty; write the secret into it".into());
    }
    Ok(Zeroizing::new(secret.to_owned()))
}

/// Reads a regular file of bounded size.
pub(super) fn read_file(path: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
    let unreadable =
        |error| format!("{error}; check the path and that the agent's user can read it");
    let metadata = fs::metadata(path).map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > file::PEM_BYTES_MAX {
        return Err("it is not a regular file of at most 4 MiB; check the path".into());
    }
    file::read(path, file::PEM_BYTES_MAX).map(Zeroizing::new).map_err(unreadable)
}
