//! The copy of the few files that a step rewrites, by which that step is taken back.
//!
//! It is the folder `<name>.rewritten`, with each file below `data/`, or an empty one below `absent/` if the step may
//! create it. It fits the other files only until the member runs, so no rollback uses it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::tree::{self, Copier, Entry};
use super::{ForensicError, STAGING, disk, free_bytes, may_write, remove, sync};
use crate::copies::CallerInterest;

/// The room for the folders of such a copy.
const FOLDERS_BYTES: u64 = 128 << 10;

/// Returns the folder of the copy `name`, which exists only if it is complete.
pub(crate) fn folder(into: &Path, name: &str) -> PathBuf {
    into.join(format!("{name}.rewritten"))
}

/// Returns the file `name` of `directory`, unless it is missing.
fn find(directory: &Path, name: &Path) -> Result<Option<Entry>, ForensicError> {
    let path = directory.join(name);
    match path.symlink_metadata() {
        Ok(metadata) if metadata.is_file() => Ok(Some(Entry { name: name.to_owned(), metadata })),
        Ok(_) => {
            let why = "it is not a plain file; list only such files in [alone] rewrites";
            Err(disk(&path)(io::Error::other(why)))
        }
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(why) => Err(disk(&path)(why)),
    }
}

/// Checks that the `files` can be read, and that `into` takes their copy.
pub(crate) fn check(directory: &Path, files: &[PathBuf], into: &Path) -> Result<(), ForensicError> {
    may_write(into)?;
    let mut need = FOLDERS_BYTES;
    for name in files {
        let Some(entry) = find(directory, name)? else { continue };
        File::open(directory.join(name)).map_err(disk(&directory.join(name)))?;
        need = need.saturating_add(entry.metadata.len());
    }
    if free_bytes(into)? < need {
        let why = format!("it has less than {need} free bytes; make room");
        return Err(disk(into)(io::Error::other(why)));
    }
    Ok(())
}

/// Copies the `files`, which are relative to `directory`.
pub(crate) fn keep(
    directory: &Path,
    files: &[PathBuf],
    kept: &Path,
    awaited: &CallerInterest,
) -> Result<(), ForensicError> {
    let partial = kept.with_added_extension("partial");
    [kept, &partial].into_iter().try_for_each(remove)?;
    let (data, absent) = (partial.join("data"), partial.join("absent"));
    let mut copier = Copier::new(directory, &data, awaited)?;
    fs::create_dir(&absent).map_err(disk(&absent))?;
    for name in files {
        let found = find(directory, name)?;
        let copy = partial.join(if found.is_some() { "data" } else { "absent" }).join(name);
        fs::create_dir_all(copy.parent().unwrap_or(&partial)).map_err(disk(&copy))?;
        if let Some(entry) = found {
            copier.copy(&entry)?;
        } else {
            File::create(&copy).map_err(disk(&copy))?;
        }
    }
    // The folder's name says that the copy is complete, so everything in it is durable before the rename.
    tree::list((&partial, &[]))?.iter().try_for_each(|it| sync(&partial.join(&it.name)))?;
    sync(&partial)?;
    awaited.step(|| fs::rename(&partial, kept).map_err(disk(kept)))?;
    sync(kept.parent().unwrap_or(kept))
}

/// Gives each of those files its old contents, or removes it. A retry completes the work after a crash.
pub(crate) fn put_back(
    directory: &Path,
    kept: &Path,
    awaited: &CallerInterest,
) -> Result<(), ForensicError> {
    for (part, has_existed) in [("data", true), ("absent", false)] {
        let copies = kept.join(part);
        for entry in tree::list((&copies, &[]))?.iter().filter(|it| it.metadata.is_file()) {
            let path = directory.join(&entry.name);
            let above = path.parent().unwrap_or(directory);
            if has_existed {
                // A rename is atomic only within one file system, and the copy may be on another.
                let new = above.join(format!("{STAGING}file"));
                fs::copy(copies.join(&entry.name), &new).map_err(disk(&new))?;
                tree::make_like(&entry.metadata, &new)?;
                sync(&new)?;
                awaited.step(|| fs::rename(&new, &path).map_err(disk(&path)))?;
            } else if path.exists() {
                awaited.step(|| fs::remove_file(&path).map_err(disk(&path)))?;
            } else {
                continue;
            }
            sync(above)?;
        }
    }
    Ok(())
}

/// Removes the copy. It is renamed first, so that no part of it passes for the whole.
pub(crate) fn discard(kept: &Path) -> Result<(), ForensicError> {
    let partial = kept.with_added_extension("partial");
    remove(&partial)?;
    crate::host::durable::ignore_missing(fs::rename(kept, &partial)).map_err(disk(kept))?;
    remove(&partial)
}
