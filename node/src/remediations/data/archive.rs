//! Packs a folder into a zstd-compressed tar stream, and unpacks one. These calls block.
//!
//! An archive holds only files and folders, with relative paths. Unpacking creates nothing else and
//! overwrites nothing, so no entry can reach outside the target.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use glob::Pattern;
use tar::{EntryType, Header};
use walkdir::os::unix::MetadataExt as _;

use super::BackupError;
use super::error::disk;
use super::links;
use super::manifest::Manifest;
use super::swap::ExcludedEntries;

/// The size of the pieces in which data is read, sent and written.
pub(super) const CHUNK_BYTES: usize = 256 << 10;
/// The base-2 logarithm of the most memory that an archive may demand for decompression.
const WINDOW_LOG_MAX: u32 = 23;
/// The most bytes of headers and padding for one entry, with a path of the longest possible length.
const ENTRY_OVERHEAD: u64 = 8 << 10;

/// One file or folder, with the values that change when it is written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) path: PathBuf,
    /// The length of a file; `None` for a folder.
    pub(super) bytes: Option<u64>,
    mode: u32,
    /// The inode and the time of the last write, for a file.
    written: (u64, i64, i64),
}

/// The entries that backups leave out, by relative path.
#[derive(Debug, Clone, Default)]
pub(super) struct Exclusions {
    pub(super) paths: Vec<Pattern>,
    /// The links whose targets hold none of the member's data.
    pub(super) links: Vec<Pattern>,
}

/// Lists everything below `root` in order, except what is `fixed` or excluded.
pub(super) fn list(
    root: &Path,
    fixed: &ExcludedEntries,
    exclude: &Exclusions,
) -> Result<Vec<Entry>, BackupError> {
    let relative = |path: &Path| path.strip_prefix(root).unwrap_or(path).to_owned();
    let is_wanted = |entry: &walkdir::DirEntry| {
        let path = relative(entry.path());
        let is_in = |patterns: &[Pattern]| patterns.iter().any(|it| it.matches_path(&path));
        if entry.depth() == 1 && fixed.has(entry.file_name()) {
            return false;
        }
        if !entry.path_is_symlink() {
            return !is_in(&exclude.paths);
        }
        // A pattern that was meant for the link must not drop the data behind it.
        let is_harmless = is_in(&exclude.paths) && links::outside(entry.path(), root).is_none();
        !is_harmless && !is_in(&exclude.links)
    };
    let unreadable = |error: walkdir::Error| disk("read", root)(io::Error::other(error));
    let walk = walkdir::WalkDir::new(root).min_depth(1).sort_by_file_name();
    let mut entries = Vec::new();
    for found in walk.into_iter().filter_entry(is_wanted) {
        let found = found.map_err(unreadable)?;
        let about = found.metadata().map_err(unreadable)?;
        let (bytes, written) = if about.is_file() {
            (Some(about.len()), (about.ino(), about.mtime(), about.mtime_nsec()))
        } else if about.is_dir() {
            (None, (0, 0, 0))
        } else {
            let next = match fs::read_link(found.path()) {
                Ok(target) => format!(
                    "it is a link to {}. If the member's data is there, copy that in [adapter.data] \
                     snapshot; if not, list the link in exclude_links",
                    target.display()
                ),
                Err(_) => "list it in [adapter.data] exclude".to_owned(),
            };
            return Err(BackupError::Failed(format!(
                "{} is neither a file nor a folder, so a backup cannot hold it; {next}",
                found.path().display()
            )));
        };
        let (path, mode) = (relative(found.path()), about.mode() & 0o777);
        entries.push(Entry { path, bytes, mode, written });
    }
    Ok(entries)
}

pub(super) fn total_bytes(entries: &[Entry]) -> u64 {
    entries.iter().filter_map(|entry| entry.bytes).sum()
}

/// Writes `entries` of `root` to `out`. `report` receives the bytes read so far, and may stop it.
pub(super) fn pack<W: Write>(
    root: &Path,
    entries: &[Entry],
    out: W,
    report: &dyn Fn(u64) -> io::Result<()>,
) -> io::Result<W> {
    let mut tar = tar::Builder::new(zstd::Encoder::new(out, 1)?);
    let mut done = 0;
    for entry in entries {
        let mut header = Header::new_gnu();
        header.set_mode(entry.mode);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(u64::try_from(entry.written.1).unwrap_or(0));
        header.set_size(entry.bytes.unwrap_or(0));
        let Some(bytes) = entry.bytes else {
            header.set_entry_type(EntryType::Directory);
            tar.append_data(&mut header, &entry.path, io::empty())?;
            continue;
        };
        header.set_entry_type(EntryType::Regular);
        let file = File::open(root.join(&entry.path))?.take(bytes);
        let counted = CountingReader { inner: file, done: &mut done, report };
        let buffered = io::BufReader::with_capacity(CHUNK_BYTES, counted);
        tar.append_data(&mut header, &entry.path, buffered)?;
    }
    tar.into_inner()?.finish()
}

struct CountingReader<'a, R> {
    inner: R,
    done: &'a mut u64,
    report: &'a dyn Fn(u64) -> io::Result<()>,
}

impl<R: Read> Read for CountingReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        *self.done += count as u64;
        (self.report)(*self.done).map(|()| count)
    }
}

/// The paths of an archive's files, each with the time of its last write in seconds since 1970.
pub(super) type Files = BTreeMap<PathBuf, u64>;

/// Unpacks the archive of `manifest` into the empty folder `into`. Without one, it only checks it.
pub(super) fn unpack(
    source: impl io::BufRead,
    manifest: &Manifest,
    into: Option<&Path>,
) -> Result<Files, BackupError> {
    let mut files = Files::new();
    let mut decoder = zstd::Decoder::with_buffer(source).map_err(unreadable)?;
    decoder.window_log_max(WINDOW_LOG_MAX).map_err(unreadable)?;
    let overhead = manifest.entries.saturating_add(1).saturating_mul(ENTRY_OVERHEAD);
    let mut tar = tar::Archive::new(decoder.take(manifest.data_bytes.saturating_add(overhead)));
    let (mut bytes, mut count, mut buffer) = (0_u64, 0_u64, vec![0; CHUNK_BYTES]);
    let differs = || BackupError::Corrupt("its archive does not match its manifest".to_owned());
    for entry in tar.entries().map_err(unreadable)? {
        let mut entry = entry.map_err(unreadable)?;
        let path = inside(&entry.path().map_err(unreadable)?)?;
        (bytes, count) = (bytes.saturating_add(entry.size()), count + 1);
        if bytes > manifest.data_bytes || count > manifest.entries {
            return Err(differs());
        }
        let header = entry.header();
        let (kind, mode) = (header.entry_type(), header.mode().map_err(unreadable)? & 0o777);
        let modified = Duration::from_secs(header.mtime().map_err(unreadable)?);
        if !kind.is_file() && !kind.is_dir() {
            let why = format!("its archive holds {path:?}, which is neither a file nor a folder");
            return Err(BackupError::Corrupt(why));
        }
        files.extend(kind.is_file().then(|| (path.clone(), modified.as_secs())));
        let Some(path) = into.map(|into| into.join(path)) else { continue };
        let failed = disk("write", &path);
        if kind.is_dir() {
            fs::DirBuilder::new().mode(0o700).create(&path).map_err(&failed)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(mode | 0o700))
                .map_err(&failed)?;
            continue;
        }
        let created = File::options().write(true).create_new(true).mode(0o600).open(&path);
        let mut file = created.map_err(&failed)?;
        let mut left = entry.size();
        while left > 0 {
            let length = usize::try_from(left).map_or(CHUNK_BYTES, |left| left.min(CHUNK_BYTES));
            entry.read_exact(&mut buffer[..length]).map_err(unreadable)?;
            file.write_all(&buffer[..length]).map_err(&failed)?;
            left -= length as u64;
        }
        file.set_permissions(fs::Permissions::from_mode(mode)).map_err(&failed)?;
        if let Some(time) = SystemTime::UNIX_EPOCH.checked_add(modified) {
            file.set_modified(time).map_err(&failed)?;
        }
    }
    io::copy(&mut tar.into_inner(), &mut io::sink()).map_err(unreadable)?;
    if (bytes, count) == (manifest.data_bytes, manifest.entries) {
        Ok(files)
    } else {
        Err(differs())
    }
}

fn unreadable(error: io::Error) -> BackupError {
    let cause = quorate_attest::terminal::escape(&error.to_string()).to_string();
    BackupError::Corrupt(format!("its archive cannot be read: {cause}"))
}

/// Accepts a path that stays inside the target and is none of Quorate's own files there.
fn inside(path: &Path) -> Result<PathBuf, BackupError> {
    let is_plain = path.components().all(|part| matches!(part, Component::Normal(_)));
    let first = path.components().next().map(|part| part.as_os_str().as_bytes());
    if is_plain && first.is_some_and(|name| !name.starts_with(super::swap::OWN.as_bytes())) {
        return Ok(path.to_owned());
    }
    Err(BackupError::Corrupt(format!("its archive holds the forbidden path {path:?}")))
}
