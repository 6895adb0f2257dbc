//! Secret files (PKCS#8 version 1 PEM, mode 0600) and private data directories.
//!
//! A file is created with `O_EXCL` (an existing one is never overwritten), written, fsynced, and its
//! directory fsynced, before the key is used for anything: a key that vanishes after its first
//! signature could be made again by mistake. Reading follows symbolic links and checks the file that
//! was opened: a regular file of this user or root, with no permission for group or others.
//! [`TRUST_GROUP`] allows the group to read. These calls block; they belong to start-up and to tools.

use std::fs::{DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use quorate_attest::key::{KeyError, SecretKey, VerifierKey};
use rustix::fs::{FileType, Mode, OFlags};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::file;

/// Largest secret file that is read, in bytes.
pub const SECRET_BYTES_MAX: u64 = 16 * 1024;

/// The environment variable that, set to `1` or `true`, lets the group read secret files and write
/// data directories. Kubernetes grants both to a pod's `fsGroup`.
pub const TRUST_GROUP: &str = "QUORATE_TRUST_GROUP";

/// A failure to read or write a secret file. It never contains key bytes.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum KeyFileError {
    #[error("{}: cannot {action}", path.display())]
    Io { path: PathBuf, action: &'static str, source: io::Error },
    #[error("{}: already exists and is not overwritten", path.display())]
    Exists { path: PathBuf },
    #[error("{}: is a loop of symbolic links; point it at the key file", path.display())]
    SymbolicLink { path: PathBuf },
    /// A directory, device or pipe.
    #[error("{}: is not a regular file", path.display())]
    NotRegular { path: PathBuf },
    /// Another user owns it and could replace it.
    #[error("{}: belongs to user {have}, not to user {want} or root; run `chown {want}`", path.display())]
    OtherOwner { path: PathBuf, have: u32, want: u32 },
    /// Other users can access it.
    #[error("{}: {}", path.display(), open_secret(*mode))]
    OpenToOthers { path: PathBuf, mode: u32 },
    /// Other users can write to a data directory.
    #[error(
        "{}: mode {mode:04o} lets others write; run `chmod 700`{}",
        path.display(),
        or_trust_group(mode & 0o002 == 0)
    )]
    DirectoryOpenToOthers { path: PathBuf, mode: u32 },
    #[error("{}: has more than {SECRET_BYTES_MAX} bytes", path.display())]
    TooLarge { path: PathBuf },
    /// Neither UTF-8, nor UTF-16 with a byte-order mark.
    #[error("{}: is not text; save it as UTF-8", path.display())]
    NotText { path: PathBuf },
    #[error("{}: holds no usable key", path.display())]
    Key { path: PathBuf, source: KeyError },
}

/// Writes a new signing key to `path`, and its verifier key to `<path>.vkey`.
///
/// # Errors
/// Either file exists, or a write failed. A secret that was written before its verifier key failed
/// stays: [`VerifierKey`] can be made again from it.
pub fn create(path: &Path, key: &SecretKey, vkey: &VerifierKey) -> Result<(), KeyFileError> {
    create_secret(path, key.to_pem().as_bytes())?;
    let text = Zeroizing::new(format!("{vkey}\n"));
    write_new(&vkey_path(path), text.as_bytes(), Mode::from_raw_mode(0o644))
}

/// Reads a signing key.
///
/// # Errors
/// The file is not private to this user, or holds no usable key.
pub fn load(path: &Path) -> Result<SecretKey, KeyFileError> {
    let pem = read_pem(path)?;
    SecretKey::from_pem(&pem).map_err(|source| KeyFileError::Key { path: path.to_owned(), source })
}

/// Returns the path of the verifier key for the key file `path`.
#[must_use]
pub fn vkey_path(path: &Path) -> PathBuf {
    file::with_suffix(path, ".vkey")
}

/// Returns the path of the marker that says that the key at `path` has never had a store.
#[must_use]
pub fn unused_path(path: &Path) -> PathBuf {
    file::with_suffix(path, ".unused")
}

/// Marks the key at `path` as one that may get an empty store or journal, once.
///
/// # Errors
/// The marker exists, or the write failed.
pub fn mark_unused(path: &Path) -> Result<(), KeyFileError> {
    let text = b"This key has never signed for a daemon. Do not copy or restore this file.\n";
    write_new(&unused_path(path), text, Mode::from_raw_mode(0o644))
}

/// Durably removes the marker of [`mark_unused`], and returns whether there was one.
pub fn take_unused(path: &Path) -> Result<bool, KeyFileError> {
    let marker = unused_path(path);
    if !marker.exists() {
        return Ok(false);
    }
    let removed =
        std::fs::remove_file(&marker).and_then(|()| file::sync_directory(file::parent(&marker)));
    removed.map(|()| true).map_err(|source| failed(&marker, "remove", source))
}

/// Writes any new secret (a TLS key, for one) with mode 0600.
///
/// # Errors
/// The file exists, or a write failed.
pub fn create_secret(path: &Path, bytes: &[u8]) -> Result<(), KeyFileError> {
    write_new(path, bytes, Mode::RUSR | Mode::WUSR)
}

/// Reads any secret text of at most [`SECRET_BYTES_MAX`] bytes.
///
/// # Errors
/// The file is not private to this user, too large or not text.
pub fn read_secret(path: &Path) -> Result<Zeroizing<String>, KeyFileError> {
    file::decode(&read_private(path)?)
        .map(Zeroizing::new)
        .map_err(|_| KeyFileError::NotText { path: path.to_owned() })
}

/// Reads the PEM sections of a secret file, however an editor saved it.
pub(crate) fn read_pem(path: &Path) -> Result<Zeroizing<String>, KeyFileError> {
    let pem = file::tidy_pem(&read_private(path)?);
    // A file without a section gets the error of its encoding or of the parser.
    if pem.is_empty() { read_secret(path) } else { Ok(pem) }
}

fn read_private(path: &Path) -> Result<Zeroizing<Vec<u8>>, KeyFileError> {
    let read = file::read_open(&open_private(path)?, SECRET_BYTES_MAX);
    read.map(Zeroizing::new).map_err(|source| {
        if source.kind() == io::ErrorKind::FileTooLarge {
            KeyFileError::TooLarge { path: path.to_owned() }
        } else {
            failed(path, "read", source)
        }
    })
}

/// Creates a data directory, and those above it, for this user alone.
pub fn create_directory(path: &Path) -> Result<(), KeyFileError> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(|source| failed(path, "create", source))
}

/// Checks that no other user can write to a data directory, since replacing a journal or store
/// could make its owner sign or act twice. Reading is allowed: the content is in the log anyway. A
/// missing directory passes, and is reported when it is opened.
///
/// # Errors
/// Others can write to it, or its metadata cannot be read.
pub fn check_directory(path: &Path) -> Result<(), KeyFileError> {
    let stat = match rustix::fs::stat(path) {
        Ok(stat) => stat,
        Err(rustix::io::Errno::NOENT) => return Ok(()),
        Err(errno) => return Err(failed(path, "examine", errno.into())),
    };
    let mode = stat.st_mode & 0o7777;
    if mode & (if trusts_group() { 0o002 } else { 0o022 }) != 0 {
        return Err(KeyFileError::DirectoryOpenToOthers { path: path.to_owned(), mode });
    }
    Ok(())
}

/// Checks the permission bits of a secret file.
///
/// # Errors
/// The cause and the remedy, if other users have access.
pub fn check_secret_mode(mode: u32) -> Result<(), String> {
    let forbidden = if trusts_group() { 0o037 } else { 0o077 };
    if mode & forbidden == 0 { Ok(()) } else { Err(open_secret(mode)) }
}

fn trusts_group() -> bool {
    std::env::var(TRUST_GROUP).is_ok_and(|value| value == "1" || value.eq_ignore_ascii_case("true"))
}

fn open_secret(mode: u32) -> String {
    let alternative = if mode & 0o037 == 0 {
        or_trust_group(true)
    } else {
        " (in Kubernetes, set the volume's defaultMode to 0440)".to_owned()
    };
    format!("mode {mode:04o} lets others in; run `chmod 600`{alternative}")
}

fn or_trust_group(would_help: bool) -> String {
    if would_help {
        format!(", or set {TRUST_GROUP}=1 if only this service is in its group")
    } else {
        String::new()
    }
}

/// Opens the file and checks the descriptor, so that a link that changes meanwhile cannot mislead.
fn open_private(path: &Path) -> Result<File, KeyFileError> {
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK;
    let descriptor = rustix::fs::open(path, flags, Mode::empty()).map_err(|errno| {
        if errno == rustix::io::Errno::LOOP {
            KeyFileError::SymbolicLink { path: path.to_owned() }
        } else {
            failed(path, "open", errno.into())
        }
    })?;
    let stat =
        rustix::fs::fstat(&descriptor).map_err(|errno| failed(path, "examine", errno.into()))?;
    if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
        return Err(KeyFileError::NotRegular { path: path.to_owned() });
    }
    let want = rustix::process::geteuid().as_raw();
    // `recover` and the gate run as root on a daemon's folder, which belongs to that daemon's user.
    let owns_folder =
        || rustix::fs::stat(file::parent(path)).is_ok_and(|it| it.st_uid == stat.st_uid);
    if stat.st_uid != want && stat.st_uid != 0 && !(want == 0 && owns_folder()) {
        return Err(KeyFileError::OtherOwner { path: path.to_owned(), have: stat.st_uid, want });
    }
    let mode = stat.st_mode & 0o7777;
    if check_secret_mode(mode).is_err() {
        return Err(KeyFileError::OpenToOthers { path: path.to_owned(), mode });
    }
    Ok(File::from(descriptor))
}

/// Creates a file that was not there, durably: its bytes, then its name.
fn write_new(path: &Path, bytes: &[u8], mode: Mode) -> Result<(), KeyFileError> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let descriptor = rustix::fs::open(path, flags, mode).map_err(|errno| {
        if errno == rustix::io::Errno::EXIST {
            KeyFileError::Exists { path: path.to_owned() }
        } else {
            failed(path, "create", errno.into())
        }
    })?;
    // The umask may have taken bits away from us, never given any; for us both are needed.
    rustix::fs::fchmod(&descriptor, mode)
        .map_err(|errno| failed(path, "set the mode", errno.into()))?;
    let mut file = File::from(descriptor);
    file.write_all(bytes).map_err(|source| failed(path, "write", source))?;
    file.sync_all().map_err(|source| failed(path, "fsync", source))?;
    // A crash before the next line may lose the name: the file was never there, nothing used it.
    file::sync_directory(file::parent(path))
        .map_err(|source| failed(path, "fsync the directory", source))
}

fn failed(path: &Path, action: &'static str, source: io::Error) -> KeyFileError {
    KeyFileError::Io { path: path.to_owned(), action, source }
}
