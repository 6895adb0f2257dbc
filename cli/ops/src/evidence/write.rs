//! Writing and reading of evidence files. A recovery is complete once its file has been read back
//! and verified.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use quorate_attest::log_time::LogTime;

use super::check::{Checked, Trust, check};
use super::file::{FILE_BYTES_MAX, File};
use crate::failure::Failure;

/// The next step for a file that cannot be written, read or verified.
const REMEDY: &str =
    "free some space, fix the permissions, or choose another path with --out FILE; then try again";

/// Returns the default path, below the current directory.
pub fn default_path(cluster: &str, incident: &str) -> PathBuf {
    Path::new("evidence").join(cluster).join(format!("{incident}.json"))
}

/// Writes the file durably, reads it back and verifies it. An existing file is never changed; it is
/// accepted if it differs only in having older heads.
///
/// # Errors
/// The file cannot be written, read or verified, or a different one exists.
pub fn write(path: &Path, file: &File, trust: &Trust, now: LogTime) -> Result<Checked, Failure> {
    if !path.exists() {
        create(path, &file.to_bytes()?).map_err(|error| unusable(path, &error.to_string()))?;
    }
    let found = read(path).map_err(|failure| failure.help(REMEDY))?;
    let says_the_same =
        File::from_bytes(&found).is_ok_and(|found| found.without_heads() == file.without_heads());
    if !says_the_same {
        let why = "a different file exists there and is not overwritten";
        return Err(Failure::exists(path, why)
            .with("path", path.display())
            .help("move it away, or choose another path with --out FILE"));
    }
    check(&found, trust, now).map_err(|failure| unusable(path, &failure.message))
}

/// Reads a file of bounded size.
///
/// # Errors
/// It is unreadable or too large.
pub fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    quorate_platform::file::read(path, FILE_BYTES_MAX).map_err(|error| Failure::file(path, error))
}

fn unusable(path: &Path, why: &str) -> Failure {
    Failure::file(path, format!("the evidence could not be written and verified: {why}"))
        .help(REMEDY)
}

/// Creates the file atomically, and never replaces an existing one.
fn create(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    fs::create_dir_all(folder)?;
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.part", std::process::id()));
    let part = folder.join(name);
    let written = fs::File::create_new(&part).and_then(|mut file| {
        file.write_all(bytes)?;
        file.sync_all()?;
        // Link instead of renaming, which would replace a file created in the meantime.
        fs::hard_link(&part, path)
    });
    // Remove the temporary file whether or not the link succeeded.
    let removed = fs::remove_file(&part);
    written?;
    removed?;
    sync_folders(folder)
}

/// Syncs the file's directory and its possibly new ancestors, so that the file survives a crash.
fn sync_folders(folder: &Path) -> std::io::Result<()> {
    let real = fs::canonicalize(folder)?;
    for folder in real.ancestors().take(3) {
        fs::File::open(folder)?.sync_all()?;
    }
    Ok(())
}
