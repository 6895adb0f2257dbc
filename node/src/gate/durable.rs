//! One file, whole or as before: temporary file, fsync, rename, fsync of the directory.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use quorate_attest::failpoint::Failpoint;
use quorate_proto::file;

/// Replaces `path` by `bytes`, readable by its owner alone. Durable when it returns.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let temporary = path.with_file_name(name);
    // A draft that a crash left behind may belong to another user. Creating reports any failure.
    drop(fs::remove_file(&temporary));
    let mut file = create_new(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    Failpoint::FileToRename.reach();
    fs::rename(&temporary, path)?;
    Failpoint::FileRenamed.reach();
    fs::File::open(file::parent(path))?.sync_all()
}

/// Creates a file with mode 0600 that the owner of its directory can use.
pub(crate) fn create_new(path: &Path) -> io::Result<fs::File> {
    let file = fs::OpenOptions::new().create_new(true).write(true).mode(0o600).open(path)?;
    give_to_owner(&file, file::parent(path));
    Ok(file)
}

/// Gives a file that root has just created to the owner of `like`. A gate or command that runs as root
/// would otherwise lock the agent out of its own files.
pub(crate) fn give_to_owner(file: &fs::File, like: &Path) {
    let (Ok(like), Ok(own)) = (fs::metadata(like), file.metadata()) else { return };
    if own.uid() == 0 && (like.uid(), like.gid()) != (0, own.gid()) {
        // Without CAP_CHOWN the file stays root's, which the agent reports at its start.
        drop(std::os::unix::fs::fchown(file, Some(like.uid()), Some(like.gid())));
    }
}
