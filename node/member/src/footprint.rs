//! The newest files of the running member, kept in the file `member.files`.
//!
//! Some files show no position. An older copy of them is still told from the member's own, because it
//! is shorter, or was last written before the agent last saw it.

use std::cmp::Reverse;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_platform::state_file::{Body, Forget, Format, Header};
use quorate_platform::{blocking, task};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use walkdir::WalkDir;

const FILE: Format<Vec<Stamp>, Forget> = Format::new(
    "member.files",
    Header::Checked("quorate-member-files", 1..=1),
    Body::JSON,
    "an older copy of the member's files goes unnoticed until it has run again",
);
/// The number of files that are remembered. The newest one alone may be a temporary file.
const FILES_MAX: usize = 4;

/// The way in which a system writes its files.
#[derive(Debug, Clone, Copy)]
pub enum Writing {
    /// Files with this ending only grow. A tail that a power cut takes is a loss.
    Appends(&'static str),
    /// It flushes what it acknowledges, so a power cut must not make its files look older.
    Flushes,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Stamp {
    /// The time of the last write, since 1970.
    written: Duration,
    bytes: u64,
    name: String,
}

/// The record of the files that the member was last seen to have. Clones share it.
#[derive(Debug, Clone)]
pub struct Footprint {
    data_dir: PathBuf,
    writing: Writing,
    /// The stamps that were last stored.
    stored: Arc<Mutex<Vec<Stamp>>>,
}

impl Footprint {
    /// Keeps the record in the agent's `data_dir`.
    pub fn new(data_dir: &Path, writing: Writing) -> Self {
        Self { data_dir: data_dir.to_owned(), writing, stored: Arc::default() }
    }

    /// Notes the files below `root` of a member that has just answered. A slow disk delays no reading.
    pub fn note(&self, root: PathBuf) {
        let Ok(mut stored) = Arc::clone(&self.stored).try_lock_owned() else { return };
        let this = self.clone();
        drop(task::spawn(async move {
            drop(blocking::run(move || this.store(&root, &mut stored)).await);
        }));
    }

    fn store(&self, root: &Path, stored: &mut Vec<Stamp>) {
        let mut newest = list(root);
        newest.truncate(FILES_MAX);
        if newest == *stored || !is_own_folder(&self.data_dir) {
            return;
        }
        if matches!(self.writing, Writing::Flushes) {
            let flush = |it: &Stamp| File::open(root.join(&it.name))?.sync_all();
            newest.retain(|it| stored.contains(it) || flush(it).is_ok());
        }
        match FILE.inside(&self.data_dir).write(&newest) {
            Ok(()) => *stored = newest,
            Err(why) => tracing::debug!(%why, "cannot note the member's newest files"),
        }
    }

    /// Returns whether the files below `root` are older than those of the member's last run. This call blocks.
    pub fn is_older(&self, root: &Path) -> bool {
        let (seen, found) = (FILE.inside(&self.data_dir).read().unwrap_or_default(), list(root));
        let only_grows =
            |it: &Stamp| matches!(self.writing, Writing::Appends(end) if it.name.ends_with(end));
        let mut pairs =
            seen.iter().filter_map(|old| Some((old, found.iter().find(|it| it.name == old.name)?)));
        // An archive keeps only whole seconds.
        let newest = |all: &[Stamp]| all.iter().map(|it| it.written.as_secs()).max();
        let has_nothing_new = newest(&found) < newest(&seen);
        pairs.any(|(old, new)| {
            if only_grows(old) {
                return new.bytes < old.bytes;
            }
            new.bytes < old.bytes && new.written <= old.written
                || has_nothing_new && new.written.as_secs() < old.written.as_secs()
        })
    }
}

/// Returns whether this user owns `folder`. Root must not leave a file there that the agent cannot read.
pub fn is_own_folder(folder: &Path) -> bool {
    folder.metadata().is_ok_and(|it| it.uid() == rustix::process::geteuid().as_raw())
}

/// Returns whether the agent of `data_dir` keeps a footprint.
pub fn is_kept(data_dir: &Path) -> bool {
    FILE.inside(data_dir).path().exists()
}

/// Lists the files below `root`, the newest first. Quorate's own are hidden.
fn list(root: &Path) -> Vec<Stamp> {
    let is_shown = |it: &walkdir::DirEntry| {
        it.depth() == 0 || !it.file_name().as_encoded_bytes().starts_with(b".")
    };
    let entries = WalkDir::new(root).into_iter().filter_entry(is_shown).flatten();
    let stamps = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok().filter(walkdir::Metadata::is_file)?;
        let name =
            entry.path().strip_prefix(root).ok()?.to_str().filter(|it| !it.contains('\n'))?;
        let written = metadata.modified().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
        Some(Stamp { written, bytes: metadata.len(), name: name.to_owned() })
    });
    let mut stamps = Vec::from_iter(stamps);
    stamps.sort_by_key(|it| Reverse(it.written));
    stamps
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    use super::*;

    /// Replaces the files of `root` by these, each with its length and the second of its last write.
    fn put(root: &Path, files: &[(&str, usize, u64)]) {
        drop(std::fs::remove_dir_all(root));
        std::fs::create_dir(root).unwrap();
        for (name, bytes, second) in files {
            std::fs::write(root.join(name), vec![0; *bytes]).unwrap();
            let written = SystemTime::UNIX_EPOCH + Duration::from_secs(*second);
            File::open(root.join(name)).unwrap().set_modified(written).unwrap();
        }
    }

    #[test]
    fn only_an_earlier_state_of_the_files_is_older() {
        let folder = tempfile::tempdir().unwrap();
        let (root, footprint) =
            (folder.path().join("data"), Footprint::new(folder.path(), Writing::Appends(".log")));
        put(&root, &[("2.log", 50, 100), ("index", 9, 90), ("lock", 0, 101)]);
        assert!(!footprint.is_older(&root), "nothing is remembered yet");
        footprint.store(&root, &mut Vec::new());
        let frozen = assert_frozen(
            &FILE,
            include_bytes!("../../tests/fixtures/state-files/member-files-v1"),
        );
        assert_eq!(FILE.inside(folder.path()).read(), Some(frozen));
        for (files, is_older) in [
            (&[("2.log", 50, 100), ("index", 9, 90)][..], false),
            (&[("2.log", 50, 97), ("index", 9, 90)], false),
            (&[("2.log", 70, 105), ("index", 9, 90)], false),
            (&[("3.log", 0, 105), ("index", 5, 105)], false),
            (&[("2.log", 49, 200), ("index", 9, 200)], true),
            (&[("1.log", 900, 80), ("index", 9, 70)], true),
        ] {
            put(&root, files);
            assert_eq!(footprint.is_older(&root), is_older, "{files:?}");
        }
    }
}
