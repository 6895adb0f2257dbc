//! Onto the disk, and back: a recovery is complete once its evidence can be read again and verifies.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use quorate_attest::log_time::LogTime;

use super::check::{Checked, Trust, check};
use super::file::{FILE_BYTES_MAX, File};
use crate::failure::{Failure, LocalReason};

/// What an operator can do about a file that cannot be written, read or verified.
const REMEDY: &str = "make room or mend it, or name another place with --out FILE; then try again";

/// Where a file goes unless somebody says otherwise, below the current directory.
pub(crate) fn default_path(cluster: &str, incident: &str) -> PathBuf {
    Path::new("evidence").join(cluster).join(format!("{incident}.json"))
}

/// Writes the file durably, reads it back and verifies it. A file that is there already and says the
/// same under older heads is kept as it is; one that says anything else is not touched.
///
/// # Errors
/// It cannot be written, read or verified; or another one is in its place. Exit 1, with the remedy.
pub(crate) fn write(
    path: &Path,
    file: &File,
    trust: &Trust,
    now: LogTime,
) -> Result<Checked, Failure> {
    if !path.exists() {
        create(path, &file.to_bytes()?).map_err(|error| unusable(path, &error.to_string()))?;
    }
    let found = read(path).map_err(|failure| failure.help(REMEDY))?;
    let says_the_same =
        File::from_bytes(&found).is_ok_and(|found| found.without_heads() == file.without_heads());
    if !says_the_same {
        let why = "there is another file already, and it is not overwritten";
        return Err(Failure::local(LocalReason::FileExists, format!("{}: {why}", path.display()))
            .with("path", path.display())
            .help("move it away, or name another place with --out FILE"));
    }
    check(&found, trust, now).map_err(|failure| unusable(path, &failure.message))
}

/// Reads a file of bounded size.
///
/// # Errors
/// It cannot be read, or is larger.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    quorate_proto::file::read(path, FILE_BYTES_MAX).map_err(|error| Failure::file(path, error))
}

fn unusable(path: &Path, why: &str) -> Failure {
    Failure::file(path, format!("the evidence could not be written and verified: {why}"))
        .help(REMEDY)
}

/// The file appears whole or not at all, and never in the place of another.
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
        // A link, because a rename would replace what somebody else has put there meanwhile.
        fs::hard_link(&part, path)
    });
    // Whatever came of it, the part is ours.
    let removed = fs::remove_file(&part);
    written?;
    removed?;
    sync_folders(folder)
}

/// A crash from here on leaves the file: its folder, and those above that may be new.
fn sync_folders(folder: &Path) -> std::io::Result<()> {
    let real = fs::canonicalize(folder)?;
    for folder in real.ancestors().take(3) {
        fs::File::open(folder)?.sync_all()?;
    }
    Ok(())
}
