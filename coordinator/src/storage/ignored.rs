//! The files `ignore-<id>`, by which a host's owner keeps another coordinator out of Raft.
//!
//! They are local and unsigned on purpose: a Byzantine leader can censor anything that goes through
//! the log. Only a file's presence counts.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use quorate_platform::file::{self, Replace};

const PREFIX: &str = "ignore-";

/// Returns the path of the file for coordinator `id`.
#[must_use]
pub fn path(data_dir: &Path, id: u64) -> PathBuf {
    data_dir.join(format!("{PREFIX}{id}"))
}

/// Returns the ignored coordinators.
pub fn read(data_dir: &Path) -> io::Result<BTreeSet<u64>> {
    let mut ids = BTreeSet::new();
    for entry in fs::read_dir(data_dir)? {
        let name = entry?.file_name();
        let id = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.parse::<u64>().ok());
        ids.extend(id.filter(|id| path(data_dir, *id).ends_with(&name)));
    }
    Ok(ids)
}

/// Starts or stops ignoring coordinator `id`. Doing either twice changes nothing.
pub fn set(data_dir: &Path, id: u64, is_ignored: bool) -> io::Result<()> {
    let path = path(data_dir, id);
    if is_ignored {
        return file::replace(&path, b"", Replace::DURABLE);
    }
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
