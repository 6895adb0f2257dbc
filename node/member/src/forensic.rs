//! Forensic copies of a data directory, and their restoration.
//!
//! A copy is a directory `<name>/` with `data/` and a `manifest` that lists each file's digest,
//! length and path, sorted by path. It is built under a temporary name and renamed once fsynced, so
//! an existing copy is complete. A copy's digest is that of its manifest.
//!
//! An empty or unreadable `lost+found` belongs to the volume and is left alone.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use glob::Pattern;
use quorate_attest::id::Digest;
use quorate_platform::file;
use quorate_platform::proc;
use ring::digest::{Context, SHA256};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use thiserror::Error;

use super::copies::CallerInterest;

/// The space that must stay free on the file system after a copy.
pub const SPARE_BYTES: u64 = 16 * 1024 * 1024;
/// The prefix of a directory inside a data directory in which its next contents are built.
pub const STAGING: &str = ".quorate-restoring-";
/// The prefix of a directory inside a data directory that keeps the contents that a rollback replaced.
pub const REFUTED: &str = ".quorate-refuted-";
const LOST_AND_FOUND: &str = "lost+found";
const READ_BYTES: usize = 64 << 10;

/// The reason why a copy or its restoration failed. The source is unchanged.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the fields are the facts that the message shows")]
pub enum ForensicError {
    #[error("{path}: {source}")]
    Disk { path: PathBuf, source: io::Error },
    /// A copy would fill the disk.
    #[error(
        "a copy of {directory} needs {need} bytes and {SPARE_BYTES} to spare, {into} has {free} free"
    )]
    NoSpace {
        directory: PathBuf,
        into: PathBuf,
        /// Its length.
        need: u64,
        /// The free bytes at the destination.
        free: u64,
    },
    /// A link or a device: a copy would not hold what it stands for.
    #[error("{path} is neither a file nor a directory, so a copy would be incomplete")]
    NotPlain { path: PathBuf },
    /// The data that was read back differs from the source.
    #[error("{path} holds {found}, its manifest says {wanted}")]
    Differs {
        path: PathBuf,
        /// The digest of what is there.
        found: Digest,
        /// The digest of what was copied.
        wanted: Digest,
    },
    /// It takes longer than there is.
    #[error(
        "the copy did not finish within {} s; propose it again with a larger --param work-ms=N, \
         and raise action.execute_ms if the disk is slow",
        within.as_secs()
    )]
    TooSlow { within: Duration },
    /// The caller has stopped waiting.
    #[error("given up")]
    GivenUp,
    #[error("the copy was not finished: {0}")]
    Stopped(io::Error),
}

pub(super) fn disk(path: &Path) -> impl FnOnce(io::Error) -> ForensicError {
    let path = path.to_owned();
    move |source| ForensicError::Disk { path, source }
}

/// Copies `directory` to `<into>/<name>` and returns the copy's digest. An existing copy is kept, because it predates
/// the action, which may have changed the directory since. Entries whose whole path matches `omitted` are left out.
///
/// # Errors
/// [`ForensicError`]; nothing is left but, after a crash, a directory `<name>.partial`.
pub(crate) fn keep(
    (directory, omitted): (&Path, &[Pattern]),
    into: &Path,
    name: &str,
    awaited: &CallerInterest,
) -> Result<Digest, ForensicError> {
    let kept = into.join(name);
    if kept.is_dir() {
        return digest_of(&kept);
    }
    fs::create_dir_all(into).map_err(disk(into))?;
    check_space(directory, omitted, into)?;
    let partial = into.join(format!("{name}.partial"));
    if partial.exists() {
        fs::remove_dir_all(&partial).map_err(disk(&partial))?;
    }
    let copied = copy_into(&partial, (directory, omitted), &kept, awaited);
    if copied.is_err() {
        // A partial copy would take the space of the next one.
        let _left = fs::remove_dir_all(&partial);
    }
    let digest = copied?;
    sync(into)?;
    Ok(digest)
}

/// Empties `directory` into a new folder in `into`, and returns that folder; none if it holds only
/// Quorate's files. From another volume, the entries are removed once their copy is verified.
/// The entries that match `unrelated` stay, and must be among the `omitted` ones.
pub(crate) fn set_aside(
    (directory, omitted): (&Path, &[Pattern]),
    unrelated: &[Pattern],
    into: &Path,
    name: &str,
    awaited: &CallerInterest,
) -> Result<Option<PathBuf>, ForensicError> {
    let old = entries(directory, unrelated)?;
    if old.iter().all(|entry| entry.file_name().as_encoded_bytes().starts_with(b".quorate-")) {
        return Ok(None);
    }
    // An earlier attempt has left its own folder, which is kept too.
    let mut names = (1_u32..).map(|attempt| format!("{name}-old-{attempt}"));
    let name = names.find(|name| !into.join(name).exists()).unwrap_or_default();
    let aside = into.join(&name).join("data");
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&aside).map_err(disk(&aside))?;
    let moved = awaited.step(|| {
        for (at, entry) in old.iter().enumerate() {
            match fs::rename(entry.path(), aside.join(entry.file_name())) {
                Err(error) if at == 0 && error.kind() == io::ErrorKind::CrossesDevices => {
                    return Ok(false);
                }
                moved => moved.map_err(disk(&entry.path()))?,
            }
        }
        [&*aside, &into.join(&name), into].into_iter().try_for_each(sync).map(|()| true)
    })?;
    if !moved {
        [&aside, &into.join(&name)]
            .into_iter()
            .try_for_each(fs::remove_dir)
            .map_err(disk(&aside))?;
        keep((directory, omitted), into, &name, awaited)?;
        for path in old.iter().map(fs::DirEntry::path) {
            let is_directory = path.is_dir() && !path.is_symlink();
            let remove =
                || if is_directory { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            awaited.step(|| remove().map_err(disk(&path)))?;
        }
    }
    sync(directory)?;
    Ok(Some(aside))
}

/// Builds the copy in `partial`; it is at `kept` when all of it is whole.
fn copy_into(
    partial: &Path,
    (directory, omitted): (&Path, &[Pattern]),
    kept: &Path,
    awaited: &CallerInterest,
) -> Result<Digest, ForensicError> {
    copy_all_but(directory, omitted, &partial.join("data"), awaited)?;
    let manifest = manifest(&partial.join("data"), &[])?;
    // Compare the copy with the source, to detect a disk that corrupts writes.
    let found = Digest::of(manifest.as_bytes());
    if !is_copy_of(&partial.join("data"), directory, omitted)? {
        let wanted = Digest::of(self::manifest(directory, omitted)?.as_bytes());
        return Err(ForensicError::Differs { path: partial.to_owned(), found, wanted });
    }
    write_synced(&partial.join("manifest"), manifest.as_bytes())?;
    sync(partial)?;
    awaited.step(|| fs::rename(partial, kept).map_err(disk(kept)))?;
    Ok(found)
}

/// Compares the files' names and bytes, which costs far less than hashing the source too.
fn is_copy_of(copy: &Path, source: &Path, omitted: &[Pattern]) -> Result<bool, ForensicError> {
    let (copies, sources) = (files(copy, &[])?, files(source, omitted)?);
    for ((copy, name), (source, wanted)) in copies.iter().zip(&sources) {
        if name != wanted || !have_same_bytes(copy, source)? {
            return Ok(false);
        }
    }
    Ok(copies.len() == sources.len())
}

fn have_same_bytes(one: &Path, other: &Path) -> Result<bool, ForensicError> {
    let open = |path: &Path| {
        File::open(path).map(|file| BufReader::with_capacity(READ_BYTES, file)).map_err(disk(path))
    };
    let (mut first, mut second) = (open(one)?, open(other)?);
    loop {
        let left = first.fill_buf().map_err(disk(one))?;
        let right = second.fill_buf().map_err(disk(other))?;
        let common = left.len().min(right.len());
        if common == 0 || left[..common] != right[..common] {
            return Ok(left.is_empty() && right.is_empty());
        }
        first.consume(common);
        second.consume(common);
    }
}

/// Replaces `directory` with the copy `<into>/<name>`. The directory is moved aside, not deleted. A retry completes the
/// work after a crash. The entries that match `unrelated` stay in place.
///
/// # Errors
/// [`ForensicError`]; `directory` is as it was, or lies beside with the ending `.refuted-<name>`.
pub(crate) fn put_back(
    (directory, unrelated): (&Path, &[Pattern]),
    into: &Path,
    name: &str,
    awaited: &CallerInterest,
) -> Result<Digest, ForensicError> {
    let kept = into.join(name);
    let wanted = digest_of(&kept)?;
    if !unrelated.is_empty() || directory.exists() && !is_movable(directory) {
        return put_back_inside((directory, unrelated), &kept.join("data"), name, wanted, awaited);
    }
    let beside = |ending: &str| {
        let file = directory.file_name().unwrap_or_default().to_string_lossy();
        directory.with_file_name(format!("{file}.{ending}-{name}"))
    };
    let restoring = beside("restoring");
    // What an earlier restore of this copy has moved aside is kept too.
    let further = (2_u32..).map(|attempt| beside(&format!("refuted-{attempt}")));
    let mut places = std::iter::once(beside("refuted")).chain(further);
    let refuted = places.find(|path| !path.exists()).unwrap_or_default();
    if restoring.exists() {
        fs::remove_dir_all(&restoring).map_err(disk(&restoring))?;
    }
    check_space(&kept.join("data"), &[], restoring.parent().unwrap_or(Path::new(".")))?;
    copy_tree(&kept.join("data"), &restoring, awaited)?;
    let found = tree_digest(&restoring)?;
    if found != wanted {
        return Err(ForensicError::Differs { path: restoring, found, wanted });
    }
    awaited.step(|| {
        if directory.exists() {
            fs::rename(directory, &refuted).map_err(disk(directory))?;
        }
        // A crash here leaves no directory. The probe then reports that the copy is not restored, and a retry restores
        // it.
        fs::rename(&restoring, directory).map_err(disk(directory))
    })?;
    sync(directory.parent().unwrap_or(Path::new(".")))?;
    Ok(found)
}

/// Returns false for a mount point, a link, and a directory whose parent this user cannot write.
pub fn is_movable(directory: &Path) -> bool {
    let parent = directory.join("..");
    !proc::is_mount_point(&directory.canonicalize().unwrap_or_default())
        && !directory.is_symlink()
        && !directory.join(LOST_AND_FOUND).exists()
        && may(&parent, Access::WRITE_OK).is_ok()
}

/// Replaces the contents of a directory that cannot be renamed. The old contents stay inside it.
fn put_back_inside(
    (directory, unrelated): (&Path, &[Pattern]),
    copy: &Path,
    name: &str,
    wanted: Digest,
    awaited: &CallerInterest,
) -> Result<Digest, ForensicError> {
    let restoring = directory.join(format!("{STAGING}{name}"));
    if restoring.exists() {
        fs::remove_dir_all(&restoring).map_err(disk(&restoring))?;
    }
    check_space(copy, &[], directory)?;
    copy_tree(copy, &restoring, awaited)?;
    let found = tree_digest(&restoring)?;
    if found != wanted {
        return Err(ForensicError::Differs { path: restoring, found, wanted });
    }
    // An attempt that crashed has left its own directory, which is kept too.
    let mut attempts =
        (1_u32..).map(|attempt| directory.join(format!("{REFUTED}{name}-{attempt}")));
    let refuted = attempts.find(|path| !path.exists()).unwrap_or_default();
    awaited.step(|| {
        fs::create_dir(&refuted).map_err(disk(&refuted))?;
        for (from, to) in [(directory, refuted.as_path()), (restoring.as_path(), directory)] {
            for entry in entries(from, unrelated)? {
                fs::rename(entry.path(), to.join(entry.file_name()))
                    .map_err(disk(&entry.path()))?;
            }
            sync(to)?;
        }
        fs::remove_dir(&restoring).map_err(disk(&restoring))
    })?;
    sync(directory)?;
    Ok(found)
}

/// Returns whether `directory` exists and equals the copy `<into>/<name>` byte for byte.
pub(crate) fn is_back(
    (directory, unrelated): (&Path, &[Pattern]),
    into: &Path,
    name: &str,
) -> Result<bool, ForensicError> {
    let wanted = digest_of(&into.join(name))?;
    if !directory.try_exists().map_err(disk(directory))? {
        return Ok(false);
    }
    Ok(Digest::of(manifest(directory, unrelated)?.as_bytes()) == wanted)
}

/// Whether there is room for a copy of `directory` in `into`, which exists.
fn check_space(directory: &Path, omitted: &[Pattern], into: &Path) -> Result<(), ForensicError> {
    let (needed, free) = space(directory, omitted, into)?;
    if free < needed {
        let need = needed - SPARE_BYTES;
        let (directory, into) = (directory.to_owned(), into.to_owned());
        return Err(ForensicError::NoSpace { directory, into, need, free });
    }
    Ok(())
}

/// Returns the bytes that a copy of `directory` needs, spare included, and the free bytes in `into`.
///
/// # Errors
/// [`ForensicError`] if this user cannot read every file, or cannot write `into`.
pub fn space(
    directory: &Path,
    omitted: &[Pattern],
    into: &Path,
) -> Result<(u64, u64), ForensicError> {
    let mut needed = SPARE_BYTES;
    for (path, _) in files(directory, omitted)? {
        may(&path, Access::READ_OK)?;
        needed = needed.saturating_add(fs::metadata(&path).map_err(disk(&path))?.len());
    }
    may(into, Access::WRITE_OK)?;
    Ok((needed, free_bytes(into)?))
}

/// Returns the bytes that an unprivileged user can still write to the volume of `path`.
pub fn free_bytes(path: &Path) -> Result<u64, ForensicError> {
    let stat = rustix::fs::statvfs(path).map_err(|errno| disk(path)(errno.into()))?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Returns whether both paths exist and lie on one file system.
pub fn share_a_volume(one: &Path, other: &Path) -> bool {
    let device = |path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    device(one).is_some() && device(one) == device(other)
}

fn may(path: &Path, access: Access) -> Result<(), ForensicError> {
    accessat(CWD, path, access, AtFlags::EACCESS).map_err(|errno| disk(path)(errno.into()))
}

/// Lists the entries of a directory that belong to the member's data.
fn entries(directory: &Path, omitted: &[Pattern]) -> Result<Vec<fs::DirEntry>, ForensicError> {
    let is_foreign = |entry: &fs::DirEntry| match entry.file_name().to_str() {
        Some(LOST_AND_FOUND) => {
            entry.path().is_dir()
                && fs::read_dir(entry.path()).map_or(true, |mut found| found.next().is_none())
        }
        Some(name) => name.starts_with(STAGING) || name.starts_with(REFUTED),
        None => false,
    };
    let all: io::Result<Vec<_>> = fs::read_dir(directory).and_then(Iterator::collect);
    let is_omitted = |entry: &fs::DirEntry| omitted.iter().any(|it| it.matches_path(&entry.path()));
    let all = all.map_err(disk(directory))?.into_iter();
    Ok(all.filter(|entry| !is_foreign(entry) && !is_omitted(entry)).collect())
}

/// Gives a copy the owner of its original, so that a member with a user of its own can open it again.
fn keep_owner(original: &Path, copy: &Path) -> Result<(), ForensicError> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let owner = fs::metadata(original).map_err(disk(original))?;
    match lchown(copy, Some(owner.uid()), Some(owner.gid())) {
        // Some file systems store no owners; the copy is still worth having.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        result => result.map_err(disk(copy)),
    }
}

/// The digest of a directory's manifest: of all its files, their names and lengths.
fn tree_digest(directory: &Path) -> Result<Digest, ForensicError> {
    Ok(Digest::of(manifest(directory, &[])?.as_bytes()))
}

/// The largest manifest that is read: about two million files.
const MANIFEST_BYTES_MAX: u64 = 256 << 20;

fn digest_of(kept: &Path) -> Result<Digest, ForensicError> {
    let path = kept.join("manifest");
    Ok(Digest::of(&file::read(&path, MANIFEST_BYTES_MAX).map_err(disk(&path))?))
}

fn manifest(directory: &Path, omitted: &[Pattern]) -> Result<String, ForensicError> {
    let mut text = String::from("quorate-forensic/v1\n");
    for (path, name) in files(directory, omitted)? {
        let (digest, length) = digest_file(&path)?;
        let name = name.to_string_lossy();
        let _ = writeln!(text, "{digest} {length} {}", name.escape_default());
    }
    Ok(text)
}

/// Every file below `directory` with its path from there, in the order of those.
fn files(directory: &Path, omitted: &[Pattern]) -> Result<Vec<(PathBuf, PathBuf)>, ForensicError> {
    let mut found = Vec::new();
    let mut open = vec![PathBuf::new()];
    while let Some(name) = open.pop() {
        let here = directory.join(&name);
        for entry in entries(&here, omitted)? {
            let (path, kind) = (entry.path(), entry.file_type().map_err(disk(&here))?);
            let name = name.join(entry.file_name());
            if kind.is_dir() {
                open.push(name);
            } else if kind.is_file() {
                found.push((path, name));
            } else {
                return Err(ForensicError::NotPlain { path });
            }
        }
    }
    found.sort_by(|(_, a), (_, b)| a.cmp(b));
    Ok(found)
}

/// Returns a file's SHA-256 and its length.
pub fn digest_file(path: &Path) -> Result<(Digest, u64), ForensicError> {
    let mut file = File::open(path).map_err(disk(path))?;
    // On a processor without SHA instructions, ring has vector code and `sha2` has none.
    let (mut hasher, mut length, mut buffer) = (Context::new(&SHA256), 0, vec![0; READ_BYTES]);
    loop {
        let read = file.read(&mut buffer).map_err(disk(path))?;
        if read == 0 {
            let mut digest = [0; 32];
            digest.copy_from_slice(hasher.finish().as_ref());
            return Ok((Digest::from_bytes(digest), length));
        }
        hasher.update(&buffer[..read]);
        length += read as u64;
    }
}

/// Copies files and empty directories too: a system may refuse a directory that lacks one.
pub fn copy_tree(from: &Path, to: &Path, awaited: &CallerInterest) -> Result<(), ForensicError> {
    copy_all_but(from, &[], to, awaited)
}

/// Makes the same copy without the entries that match `omitted`.
pub fn copy_all_but(
    from: &Path,
    omitted: &[Pattern],
    to: &Path,
    awaited: &CallerInterest,
) -> Result<(), ForensicError> {
    fs::create_dir_all(to).map_err(disk(to))?;
    let permissions = fs::metadata(from).map_err(disk(from))?.permissions();
    fs::set_permissions(to, permissions).map_err(disk(to))?;
    keep_owner(from, to)?;
    for entry in entries(from, omitted)? {
        let (path, kind) = (entry.path(), entry.file_type().map_err(disk(from))?);
        let copy = to.join(entry.file_name());
        awaited.step(|| Ok(()))?;
        if kind.is_dir() {
            copy_all_but(&path, omitted, &copy, awaited)?;
        } else if kind.is_file() {
            copy_file(&path, &copy, awaited)?;
            keep_owner(&path, &copy)?;
            sync(&copy)?;
        } else {
            return Err(ForensicError::NotPlain { path });
        }
    }
    sync(to)
}

/// Clones a file where the file system can. Otherwise copies it, with holes for its zeros: a
/// preallocated log is mostly zeros.
fn copy_file(from: &Path, to: &Path, awaited: &CallerInterest) -> Result<(), ForensicError> {
    let mut original = File::open(from).map_err(disk(from))?;
    let copy = File::create(to).map_err(disk(to))?;
    let permissions = original.metadata().map_err(disk(from))?.permissions();
    copy.set_permissions(permissions).map_err(disk(to))?;
    if rustix::fs::ioctl_ficlone(&copy, &original).is_ok() {
        return Ok(());
    }
    let (mut buffer, zeros, mut length) = (vec![0_u8; 1 << 20], vec![0_u8; 1 << 20], 0);
    loop {
        awaited.step(|| Ok(()))?;
        let read = original.read(&mut buffer).map_err(disk(from))?;
        if read == 0 {
            return copy.set_len(length).map_err(disk(to));
        }
        if buffer[..read] != zeros[..read] {
            copy.write_all_at(&buffer[..read], length).map_err(disk(to))?;
        }
        length += read as u64;
    }
}

fn write_synced(path: &Path, bytes: &[u8]) -> Result<(), ForensicError> {
    let mut file = File::create(path).map_err(disk(path))?;
    file.write_all(bytes).map_err(disk(path))?;
    file.sync_all().map_err(disk(path))
}

fn sync(path: &Path) -> Result<(), ForensicError> {
    File::open(path).and_then(|file| file.sync_all()).map_err(disk(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("d/member/snap")).unwrap();
        fs::write(root.path().join("d/member/snap/db"), b"all keys").unwrap();
        fs::write(root.path().join("d/member/wal"), b"entries").unwrap();
        root
    }

    #[test]
    fn a_copy_differs_by_any_byte_length_or_name() {
        let (source, copy, long) = (tree(), tree(), vec![7; READ_BYTES * 2]);
        let is_same = || is_copy_of(copy.path(), source.path(), &[]).unwrap();
        fs::write(source.path().join("z"), &long).unwrap();
        assert!(!is_same());
        for end in [&[][..], &[8], &[7, 7], &[7]] {
            fs::write(copy.path().join("z"), [&long[1..], end].concat()).unwrap();
            assert_eq!(is_same(), end == [7]);
        }
        assert_eq!(digest_file(&copy.path().join("z")).unwrap().0, Digest::of(&long));
        fs::rename(copy.path().join("z"), copy.path().join("y")).unwrap();
        assert!(!is_same());
    }

    #[test]
    fn restoring_a_copy_moves_the_current_data_aside() {
        let root = tree();
        let (data, into) = (root.path().join("d"), root.path().join("forensic"));
        let before = tree_digest(&data).unwrap();
        assert_eq!(keep((&data, &[]), &into, "p1", &CallerInterest::default()).unwrap(), before);
        fs::write(data.join("member/snap/db"), b"nothing").unwrap();
        fs::write(data.join("member/new"), b"new").unwrap();
        assert_eq!(
            keep((&data, &[]), &into, "p1", &CallerInterest::default()).unwrap(),
            before,
            "the first copy is kept"
        );
        assert_eq!(
            put_back((&data, &[]), &into, "p1", &CallerInterest::default()).unwrap(),
            before
        );
        assert_eq!(tree_digest(&data).unwrap(), before);
        assert!(root.path().join("d.refuted-p1/member/new").is_file(), "moved aside, not deleted");
        fs::write(data.join("member/newer"), b"newer").unwrap();
        put_back((&data, &[]), &into, "p1", &CallerInterest::default()).unwrap();
        assert_eq!(tree_digest(&data).unwrap(), before, "a copy can be restored again");
        assert!(root.path().join("d.refuted-p1/member/new").is_file());
        assert!(root.path().join("d.refuted-2-p1/member/newer").is_file());
    }

    #[test]
    fn a_restore_interrupted_between_renames_completes_on_the_next_try() {
        let root = tree();
        let (data, into) = (root.path().join("d"), root.path().join("forensic"));
        let before = keep((&data, &[]), &into, "p1", &CallerInterest::default()).unwrap();
        fs::write(data.join("member/new"), b"new").unwrap();
        assert!(!is_back((&data, &[]), &into, "p1").unwrap());
        fs::rename(&data, root.path().join("d.refuted-p1")).unwrap();
        fs::create_dir_all(root.path().join("d.restoring-p1/member")).unwrap();
        assert!(!is_back((&data, &[]), &into, "p1").unwrap(), "nothing is no copy");
        assert_eq!(
            put_back((&data, &[]), &into, "p1", &CallerInterest::default()).unwrap(),
            before
        );
        assert!(is_back((&data, &[]), &into, "p1").unwrap());
        assert!(root.path().join("d.refuted-p1/member/new").is_file(), "kept");
        assert!(!root.path().join("d.restoring-p1").exists());
    }

    #[test]
    fn a_copy_that_was_damaged_since_is_not_put_back() {
        let root = tree();
        let (data, into) = (root.path().join("d"), root.path().join("forensic"));
        keep((&data, &[]), &into, "p1", &CallerInterest::default()).unwrap();
        let before = tree_digest(&data).unwrap();
        fs::write(into.join("p1/data/member/wal"), b"other").unwrap();
        assert!(matches!(
            put_back((&data, &[]), &into, "p1", &CallerInterest::default()),
            Err(ForensicError::Differs { .. })
        ));
        assert_eq!(tree_digest(&data).unwrap(), before, "nothing was touched");
    }

    #[test]
    fn omitted_entries_are_not_copied_and_data_that_is_set_aside_is_all_kept() {
        let root = tree();
        let (data, into) = (root.path().join("d"), root.path().join("forensic"));
        std::os::unix::fs::symlink("/etc", data.join("member/link")).unwrap();
        let pattern = format!("{}/member/l*", Pattern::escape(data.to_str().unwrap()));
        let (omitted, awaited) = ([Pattern::new(&pattern).unwrap()], CallerInterest::default());
        keep((&data, &omitted), &into, "p1", &awaited).unwrap();
        assert!(
            into.join("p1/data/member/wal").is_file()
                && !into.join("p1/data/member/link").is_symlink()
        );
        let first = set_aside((&data, &omitted), &[], &into, "p1", &awaited).unwrap().unwrap();
        assert_eq!(set_aside((&data, &omitted), &[], &into, "p1", &awaited).unwrap(), None);
        fs::write(data.join("member"), b"second").unwrap();
        let second = set_aside((&data, &omitted), &[], &into, "p1", &awaited).unwrap().unwrap();
        assert_eq!(fs::read(first.join("member/wal")).unwrap(), b"entries");
        assert_eq!(fs::read(second.join("member")).unwrap(), b"second");
    }

    #[test]
    fn a_partial_copy_does_not_count_and_a_link_is_refused() {
        let root = tree();
        let (data, into) = (root.path().join("d"), root.path().join("forensic"));
        fs::create_dir_all(into.join("p1.partial/data")).unwrap();
        fs::write(into.join("p1.partial/data/half"), b"x").unwrap();
        keep((&data, &[]), &into, "p1", &CallerInterest::default()).unwrap();
        assert!(!into.join("p1/data/half").exists());
        std::os::unix::fs::symlink("/etc", data.join("elsewhere")).unwrap();
        assert!(matches!(
            keep((&data, &[]), &into, "p2", &CallerInterest::default()),
            Err(ForensicError::NotPlain { .. })
        ));
        assert!(!into.join("p2").exists());
    }
}
