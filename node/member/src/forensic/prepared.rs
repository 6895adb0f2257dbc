//! The part of a copy that is made while the member may still run.
//!
//! Copying everything after the stop would lengthen the outage with the size of the data, and stopping the member
//! early would cause an outage for a decision that may yet be vetoed.
//!
//! A prepared file counts only if its original has the same [`Stamp`] after the member's stop. A write through a
//! memory map changes the stamp only if it finds its page clean. So the volume is flushed first, files that were
//! changed since are left for later, and only the file systems that are known to behave so are trusted. The stamps
//! stay in memory: after a restart of the agent, nothing counts.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_attest::id::Digest;
use quorate_attest::mutant;

use super::tree::{self, Copier, Entry, Size, Stamp};
use super::{ForensicError, Source, check_space, disk, remove};
use crate::copies::CallerInterest;

/// The magic numbers of ext4, XFS and Btrfs.
const TRUSTED: [i128; 3] = [0xef53, 0x5846_5342, 0x9123_683e];
/// The time for which a file must have been unchanged. Some volumes keep only whole seconds.
const QUIET: Duration = Duration::from_secs(2);

/// A partial copy, and the files in it that are complete.
#[derive(Debug, Default)]
pub(crate) struct Prepared {
    folder: Option<PathBuf>,
    files: BTreeMap<PathBuf, (Stamp, Digest)>,
    /// The lock on that folder, which tells it from one that a crash has left.
    lock: Option<File>,
}

/// Lists the folders of the partial copies in `into`.
fn partials(into: &Path) -> impl Iterator<Item = PathBuf> {
    let paths = fs::read_dir(into).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| {
        let has_one_dot = path.file_stem().is_some_and(|it| Path::new(it).extension().is_none());
        has_one_dot && path.extension().is_some_and(|it| it == "partial")
    })
}

fn lock(folder: &Path) -> Option<File> {
    File::open(folder).ok().filter(|file| file.try_lock().is_ok())
}

/// Returns the room that partial copies take in `into`. The next copy reuses or removes them.
pub(crate) fn partial_bytes(into: &Path) -> u64 {
    partials(into).map(|folder| tree::length((&folder, &[]))).sum()
}

impl Prepared {
    /// Copies the files of `source` that are at rest, for the copy `<into>/<name>`. An error leaves the finished ones.
    pub(crate) fn extend(
        &mut self,
        source: Source<'_>,
        into: &Path,
        name: &str,
        awaited: &CallerInterest,
    ) -> Result<(), ForensicError> {
        let flush = || {
            let volume = File::open(source.0)?;
            let is_trusted = TRUSTED.contains(&i128::from(rustix::fs::fstatfs(&volume)?.f_type))
                || mutant::is("outdated-copy-counts");
            is_trusted.then(|| rustix::fs::syncfs(&volume)).transpose()?;
            std::io::Result::Ok(is_trusted)
        };
        // The limit is taken before the flush. A file that has changed since may have a dirty page, through which a
        // further write would leave its stamp as it is.
        let quiet = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH + QUIET);
        let quiet = quiet.unwrap_or_default().as_secs().cast_signed();
        if !flush().map_err(disk(source.0))? {
            return Ok(());
        }
        let (partial, mut listed) = (self.continue_in(into, name)?, tree::list(source)?);
        self.keep_current(&listed)?;
        listed.retain(|it| self.digest_of(it).is_none());
        listed.retain(|it| it.stamp().is_none_or(|stamp| stamp.changed.0 < quiet));
        check_space(source.0, Size::of(&listed), &partial)?;
        let data = partial.join("data");
        let mut copier = Copier::new(source.0, &data, awaited)?.hashing();
        for entry in &listed {
            let digest = match copier.copy(entry) {
                // The member may still run, and delete a file after it was listed.
                Err(_) if !source.0.join(&entry.name).exists() => None,
                copied => copied?,
            };
            if let Some(file) = entry.stamp().zip(digest) {
                self.files.insert(entry.name.clone(), file);
            }
        }
        listed.retain(|entry| self.files.contains_key(&entry.name));
        // Otherwise the last flush would have to write all of it, and could miss an earlier failure.
        copier.flush(&listed).inspect_err(|_| self.discard())
    }

    /// Makes `<into>/<name>.partial` its folder, and returns that.
    pub(super) fn continue_in(
        &mut self,
        into: &Path,
        name: &str,
    ) -> Result<PathBuf, ForensicError> {
        let partial = into.join(format!("{name}.partial"));
        if self.folder.as_ref() != Some(&partial) {
            self.discard();
            // Another agent may share the directory.
            partials(into).filter(|it| lock(it).is_some()).try_for_each(|it| remove(&it))?;
            remove(&partial)?;
        }
        fs::create_dir_all(partial.join("data")).map_err(disk(&partial))?;
        self.folder = Some(partial.clone());
        self.lock = self.lock.take().or_else(|| lock(&partial));
        Ok(partial)
    }

    /// Removes from its folder whatever is not a complete copy of one of the `listed` entries.
    pub(super) fn keep_current(&mut self, listed: &[Entry]) -> Result<(), ForensicError> {
        let Some(data) = self.folder.as_ref().map(|it| it.join("data")) else { return Ok(()) };
        let mut known = std::mem::take(&mut self.files);
        // The contents of a directory come before it.
        for copy in tree::list((&data, &[]))?.into_iter().rev() {
            let original = listed.binary_search_by(|it| it.name.cmp(&copy.name));
            let original = original.ok().map(|at| &listed[at]);
            let is_current = |(stamp, _): &(Stamp, Digest)| {
                original.is_some_and(|it| {
                    it.metadata.len() == copy.metadata.len()
                        && (it.stamp() == Some(*stamp) || mutant::is("outdated-copy-counts"))
                })
            };
            if let Some(file) = known.remove(&copy.name).filter(is_current) {
                self.files.insert(copy.name, file);
            } else if !(copy.metadata.is_dir() && original.is_some_and(|it| it.metadata.is_dir())) {
                remove(&data.join(&copy.name))?;
            }
        }
        Ok(())
    }

    /// Returns the digest of `entry`, if [`Self::keep_current`] has kept its copy.
    pub(super) fn digest_of(&self, entry: &Entry) -> Option<Digest> {
        self.files.get(&entry.name).map(|(_, digest)| *digest)
    }

    /// Discards it, unless it has become part of another copy than `name`.
    pub(crate) fn discard_if_for(&mut self, name: &str) {
        if self.folder.as_ref().is_some_and(|it| it.file_stem() == Some(name.as_ref())) {
            self.discard();
        }
    }

    /// Forgets every file, and removes its folder unless that has become a copy.
    pub(super) fn discard(&mut self) {
        self.files.clear();
        self.lock = None;
        if let Some(Err(why)) = self.folder.take().map(|folder| remove(&folder)) {
            tracing::warn!(%why, "cannot remove a partial copy; remove it by hand");
        }
    }
}
