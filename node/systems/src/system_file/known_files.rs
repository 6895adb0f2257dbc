//! The logs and snapshots that the member is known to have written, and the comparison of a disk with them.
//!
//! An id beside the data shows neither foreign files that were added, nor a log that is gone from the middle.
//! The member may also have run unobserved, so a file that is merely unknown proves nothing (*known-data*).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use data_encoding::HEXLOWER;
use quorate_attest::mutant;
use quorate_platform::file;
use quorate_platform::state_file::{Body, Forget, Format, Header};
use serde::{Deserialize, Serialize};

/// Damage gives an empty memory, so that it never keeps an intact member from starting.
pub(super) const FILE: Format<KnownFiles, Forget> = Format::new(
    "system.files",
    Header::Checked("quorate-system-files", 2..=2),
    Body::JSON,
    "wrong files of the member go unnoticed until it has run again",
)
.up_to(file::SYSTEM_BYTES_MAX);
/// Older files are forgotten, and are then not compared.
const FILES_MAX: usize = 64;
/// The length of the beginning of a log that identifies it.
const HEAD_BYTES: u64 = 64;
/// The time by which a file may seem older than a listing that lacked it.
const MARGIN_SECONDS: i64 = 60;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum FileKind {
    Log,
    Snapshot,
}

/// A file that a start would load. `position` is that of a snapshot, or of a log's first record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct DataFile {
    kind: FileKind,
    position: u64,
    path: PathBuf,
}

impl DataFile {
    /// The path does not count, because an administrator may move the directory.
    fn is(&self, other: &Self) -> bool {
        (self.kind, self.position) == (other.kind, other.position)
    }

    /// Returns the beginning of a log. A snapshot may be written anew under its name, and so has none.
    fn head(&self) -> String {
        let mut bytes = Vec::new();
        if self.kind == FileKind::Log {
            drop(File::open(&self.path).and_then(|it| it.take(HEAD_BYTES).read_to_end(&mut bytes)));
        }
        HEXLOWER.encode(&bytes)
    }
}

/// The lines `log_file`, `snapshot_file` and `committed` of one reading.
#[derive(Debug, Clone, Default)]
pub(super) struct Listing {
    files: Vec<DataFile>,
    pub(super) committed: Option<u64>,
}

impl Listing {
    pub(super) fn parse(printed: &str, number: fn(&str) -> Option<u64>) -> Result<Self, String> {
        let mut listing = Self::default();
        for (key, value) in printed.lines().filter_map(|line| line.trim().split_once('=')) {
            let kind = match key {
                "log_file" => FileKind::Log,
                "snapshot_file" => FileKind::Snapshot,
                "committed" => {
                    listing.committed = number(value);
                    continue;
                }
                _ => continue,
            };
            // A released file may print a setting of the same name as chatter.
            let Some((position, path)) = value.split_once(' ') else { continue };
            let Some(position) = number(position) else { continue };
            if !path.starts_with('/') {
                return Err(format!("{key} has a relative path; print POSITION /PATH"));
            }
            listing.files.push(DataFile { kind, position, path: path.into() });
        }
        listing.files.sort_by_key(|it| it.position);
        Ok(listing)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.files.is_empty()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct KnownFile {
    file: DataFile,
    inode: u64,
    head: String,
    /// The last position that is known to be both committed and in this log.
    end: u64,
}

impl KnownFile {
    /// Zeros match anything, because a log may be allocated before it is written or flushed.
    fn contradicts(&self, head: &str) -> bool {
        self.head.bytes().zip(head.bytes()).any(|(a, b)| a != b && a != b'0' && b != b'0')
    }
}

/// The entries of some directories, each with the second of its last change.
pub(super) type Entries = BTreeMap<PathBuf, i64>;

/// The contents of the file `system.files`. These calls block.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownFiles {
    /// In the order of their positions.
    files: Vec<KnownFile>,
    /// The second at which the participating member was last listed.
    pub(super) listed: i64,
    /// The files that have appeared while the member was stopped.
    pub(super) arrived: Entries,
    /// Whether the disk was found empty or wrong, so that a permitted start begins this memory anew.
    pub(super) is_outdated: bool,
}

impl KnownFiles {
    pub(super) const fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Returns whether both differ at most in the time of the listing and in the end of the newest log.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let key = |all: &Self| {
            let files = all.files.iter().map(|it| (it.file.clone(), it.inode, it.head.clone()));
            (Vec::from_iter(files), all.arrived.clone(), all.is_outdated)
        };
        key(self) == key(other)
    }

    fn find(&self, file: &DataFile) -> Option<&KnownFile> {
        self.files.iter().find(|known| known.file.is(file))
    }

    /// Takes in the files of a participating member. Those beyond `committed` may still be discarded.
    pub(super) fn learn(&mut self, listing: &Listing, committed: u64, now: i64) {
        let listed = Vec::from_iter(listing.files.iter().filter(|it| it.position <= committed));
        self.cut_at(committed);
        self.cut_at_new_logs(listing);
        for file in &listed {
            let Ok(inode) = fs::metadata(&file.path).map(|it| it.ino()) else { continue };
            let (head, known) = (file.head(), self.find(file));
            if known.is_none_or(|known| !known.contradicts(&head)) {
                let end = known.map_or(0, |known| known.end).max(file.position);
                self.files.retain(|known| !known.file.is(file));
                self.files.push(KnownFile { file: (*file).clone(), inode, head, end });
            }
        }
        let open = listed.iter().rfind(|file| file.kind == FileKind::Log);
        for known in self.files.iter_mut().filter(|it| open.is_some_and(|open| it.file.is(open))) {
            known.end = committed;
        }
        self.files.sort_by_key(|it| (it.file.position, it.file.kind == FileKind::Log));
        self.files.drain(..self.files.len().saturating_sub(FILES_MAX));
        self.listed = now;
    }

    /// Notes that no log is owed beyond `position`, because the member will fetch those writes again.
    pub(super) fn cut_at(&mut self, position: u64) {
        self.files.iter_mut().for_each(|known| known.end = known.end.min(position));
    }

    fn cut_at_new_logs(&mut self, listing: &Listing) {
        // A log from before this memory says nothing about the later ones.
        let oldest = self.files.iter().find(|it| it.file.kind == FileKind::Log);
        let new = listing.files.iter().find(|file| {
            file.kind == FileKind::Log
                && oldest.is_some_and(|oldest| file.position > oldest.file.position)
                && self.find(file).is_none()
        });
        if let Some(new) = new {
            self.cut_at(new.position - 1);
        }
    }

    /// Describes a log that has the position of a known one, but other contents.
    pub(super) fn changed_log(&self, listing: &Listing) -> Option<String> {
        let is_changed =
            |file: &&DataFile| self.find(file).is_some_and(|known| known.contradicts(&file.head()));
        let path = listing.files.iter().find(is_changed)?.path.display();
        Some(format!("{path} is not the log that the member wrote"))
    }

    /// Describes the first sign that the listed files are not the member's, or lack committed writes.
    pub(super) fn fault(&self, listing: &Listing) -> Option<String> {
        self.changed_log(listing)
            .filter(|_| !mutant::is("changed-log-starts"))
            .or_else(|| self.added_file(listing).filter(|_| !mutant::is("added-file-starts")))
            .or_else(|| self.missing_log(listing).filter(|_| !mutant::is("missing-log-starts")))
    }

    /// Returns the newest listed file, if it follows all that the member is known to have written.
    fn unknown_newest<'a>(&self, listing: &'a Listing) -> Option<&'a DataFile> {
        let newest = listing.files.last().filter(|_| !self.is_empty());
        newest.filter(|file| self.files.iter().all(|known| known.end < file.position))
    }

    /// Returns the position of that file.
    pub(super) fn unknown_position(&self, listing: &Listing) -> Option<u64> {
        self.unknown_newest(listing).map(|file| file.position)
    }

    /// Notes that the member cannot have written that file.
    pub(super) fn disown_newest(&mut self, listing: &Listing) {
        let dated =
            |file: &DataFile| Some((file.path.clone(), fs::metadata(&file.path).ok()?.mtime()));
        self.arrived.extend(self.unknown_newest(listing).and_then(dated));
    }

    fn added_file(&self, listing: &Listing) -> Option<String> {
        let is_added = |file: &&DataFile| {
            let Ok(changed) = fs::metadata(&file.path).map(|it| it.mtime()) else { return false };
            let mut same_kind = self.files.iter().filter(|known| known.file.kind == file.kind);
            // An older copy of the member's own disk may have files from before this memory.
            let has_arrived = self.arrived.get(&file.path) == Some(&changed)
                && same_kind.any(|known| known.file.position < file.position);
            // A file that the member wrote after the last listing is younger, also in a copy.
            let is_too_old = changed < self.listed.saturating_sub(MARGIN_SECONDS)
                && self.files.iter().all(|known| known.end < file.position);
            self.find(file).is_none() && (has_arrived || is_too_old)
        };
        let path = listing.files.iter().find(is_added)?.path.display();
        Some(format!("{path} was not written by the member"))
    }

    fn missing_log(&self, listing: &Listing) -> Option<String> {
        let snapshot = listing.files.iter().rfind(|file| file.kind == FileKind::Snapshot);
        let mut owed = self.clone();
        owed.cut_at_new_logs(listing);
        let missing = owed.files.iter().find(|KnownFile { file, end, .. }| {
            file.kind == FileKind::Log
                && *end >= file.position
                && snapshot.is_none_or(|snapshot| *end > snapshot.position)
                && !listing.files.iter().any(|listed| listed.is(file))
        })?;
        Some(format!(
            "{} is missing, with writes that no snapshot has",
            missing.file.path.display()
        ))
    }

    /// Lists the directories of the known files.
    pub(super) fn entries(&self) -> Entries {
        let mut folders = Vec::from_iter(self.files.iter().map(|it| file::parent(&it.file.path)));
        folders.sort();
        folders.dedup();
        let all = folders.into_iter().flat_map(fs::read_dir).flatten().flatten();
        let dated = all.filter_map(|it| Some((it.path(), fs::metadata(it.path()).ok()?.mtime())));
        dated.filter(|(path, _)| path.to_str().is_some()).collect()
    }

    /// Returns whether the newest log and snapshot have been neither moved nor copied.
    pub(super) fn is_in_place(&self) -> bool {
        [FileKind::Log, FileKind::Snapshot].into_iter().all(|kind| {
            let newest = self.files.iter().rfind(|known| known.file.kind == kind);
            newest
                .is_none_or(|it| fs::metadata(&it.file.path).is_ok_and(|now| now.ino() == it.inode))
        })
    }

    /// Returns whether none of the known files is among `entries`.
    pub(super) fn is_gone_from(&self, entries: &Entries) -> bool {
        !self.files.iter().any(|known| entries.contains_key(&known.file.path))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../../tests/fixtures/state-files/system-files-v2");
        assert_frozen(&FILE, frozen);
        assert_upgrades(&FILE, include_bytes!("../../../tests/fixtures/system-files-v1"), frozen);
    }

    #[test]
    fn a_listing_ignores_chatter_and_refuses_a_relative_path() {
        let parse = |printed| Listing::parse(printed, |it| it.parse().ok());
        assert!(parse("log_file=/var/log/a b.log\ncommitted=yes").unwrap().is_empty());
        assert_eq!(parse("log_file=7 /a b").unwrap().files[0].path, Path::new("/a b"));
        assert!(parse("snapshot_file=7 a").unwrap_err().contains("relative"));
    }
}
