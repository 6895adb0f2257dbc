//! Atomic file replacement: after a crash, a file has either its old or its new content.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use quorate_attest::failpoint::Failpoint;

use super::parent;

/// Options of [`replace`].
#[derive(Debug, Clone, Copy)]
pub struct Replace {
    private: bool,
    durable: bool,
    failpoints: Option<[Failpoint; 2]>,
}

impl Replace {
    /// Fsyncs the file and its directory. The file gets the default mode.
    pub const DURABLE: Self = Self { private: false, durable: true, failpoints: None };
    /// Like [`Self::DURABLE`], but creates the file with [`create_private`].
    pub const PRIVATE: Self = Self { private: true, ..Self::DURABLE };
    /// Does not fsync. For caches, which a power loss may empty or damage.
    pub const CACHE: Self = Self { durable: false, ..Self::DURABLE };

    /// Sets the failpoints that are reached before and after the rename.
    #[must_use]
    pub const fn failpoints(self, before: Failpoint, after: Failpoint) -> Self {
        Self { failpoints: Some([before, after]), ..self }
    }
}

/// Writes `bytes` to `<path>.new` and renames that file to `path`.
///
/// # Errors
/// The operating system's error, which does not name the path.
pub fn replace(path: &Path, bytes: &[u8], options: Replace) -> io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let temporary = path.with_file_name(name);
    // A file that a crash left behind may belong to another user. Creating reports any failure.
    drop(fs::remove_file(&temporary));
    let mut file =
        if options.private { create_private(&temporary)? } else { File::create_new(&temporary)? };
    file.write_all(bytes)?;
    if options.durable {
        // A rename can reach the disk before the data, which would leave an empty file after a power cut.
        file.sync_all()?;
    }
    if let Some([before, _]) = options.failpoints {
        before.reach();
    }
    fs::rename(&temporary, path)?;
    if let Some([_, after]) = options.failpoints {
        after.reach();
    }
    // The name is the directory's data. Without this, a power cut could bring the old file back.
    if options.durable { sync_directory(parent(path)) } else { Ok(()) }
}

/// Fsyncs a directory, which makes created, renamed and removed names in it durable.
///
/// # Errors
/// The operating system's error, which does not name the path.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Creates a file with mode 0600 that the owner of its directory can use.
///
/// # Errors
/// The file exists or cannot be created.
pub fn create_private(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(path)?;
    give_to_owner(&file, parent(path));
    Ok(file)
}

/// Gives a file that root has just created to the owner of `like`. A gate or command that runs as root
/// would otherwise lock the agent out of its own files.
pub fn give_to_owner(file: &File, like: &Path) {
    let (Ok(like), Ok(own)) = (fs::metadata(like), file.metadata()) else { return };
    if own.uid() == 0 && (like.uid(), like.gid()) != (0, own.gid()) {
        // Without CAP_CHOWN the file stays root's, which the agent reports at its start.
        drop(std::os::unix::fs::fchown(file, Some(like.uid()), Some(like.gid())));
    }
}
