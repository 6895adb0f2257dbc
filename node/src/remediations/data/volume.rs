//! Recognises a folder whose volume is not mounted. Writing there would fill the disk beneath, and the
//! files would vanish under the volume once it is mounted again.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use quorate_attest::shell;
use quorate_member::host::disk_identity::resolved;
use quorate_platform::state_file::{Body, Forget, Format, Header};
use quorate_platform::{file, proc};

use super::BackupError;

const CONFIGURED: &str = "/etc/fstab";
/// The file that marks a folder of backups, in which only retention may delete.
pub(super) const MARKER: &str = ".quorate-backups";
/// The file in the agent's data directory that names the folder to which it has written backups.
/// Its path is absolute.
const USED: Format<OsString, Forget> = Format::new(
    "backups.store",
    Header::CheckedOrBare("quorate-backup-store", 1),
    Body::Bytes(
        |path| Ok(path.clone().into_vec()),
        |bytes| bytes.starts_with(b"/").then(|| OsString::from_vec(bytes.into())),
    ),
    "the next backup writes it again",
);

/// Returns the mount points of a table in the format of fstab(5).
fn mount_points(table: &[u8]) -> Vec<PathBuf> {
    let point = |line: &[u8]| {
        let mut fields = line.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty());
        fields.next().filter(|device| !device.starts_with(b"#"))?;
        proc::unescape(fields.next().filter(|it| it.starts_with(b"/"))?)
    };
    table.split(|byte| *byte == b'\n').filter_map(point).collect()
}

/// Checks that each volume which `/etc/fstab` places at or above `path` is mounted.
pub(crate) fn check_mounted(path: &Path) -> Result<(), BackupError> {
    // Resolving it first triggers an automatic mount.
    let path = resolved(path);
    let configured = file::read(CONFIGURED, file::SYSTEM_BYTES_MAX);
    let (Ok(configured), Ok(mounted)) = (configured, proc::mounts("self")) else { return Ok(()) };
    // Other mount points are not touched, because a lost network volume would block.
    let is_missing = |point: &&PathBuf| {
        point.parent().is_some()
            && path.starts_with(point)
            && mounted.iter().all(|it| it.path != **point)
    };
    mount_points(&configured).iter().find(is_missing).map_or(Ok(()), |point| {
        Err(BackupError::Failed(format!(
            "{} is on the volume {}, which is not mounted; mount it, or remove it from {CONFIGURED}",
            path.display(),
            point.display()
        )))
    })
}

/// Checks that the folder `store` is the one that the agent with `data_dir` has used, if it has.
pub(super) fn check_store(store: &Path, data_dir: &Path) -> Result<(), BackupError> {
    check_mounted(store)?;
    let marker = store.join(MARKER);
    if !is_used(store, data_dir) || marker.try_exists().unwrap_or(true) {
        return Ok(());
    }
    let create = shell::command(["install", "-D", "/dev/null", &marker.display().to_string()]);
    Err(BackupError::Failed(format!(
        "the store {} held backups and has vanished; mount its volume, or, to begin a new store \
         there, run `{create}` as the agent's user",
        store.display()
    )))
}

/// Checks that a new `store` may be created: only its last component may be missing.
pub(super) fn check_creatable(store: &Path) -> Result<(), BackupError> {
    let above = file::parent(store);
    if above.try_exists().unwrap_or(true) {
        return Ok(());
    }
    Err(BackupError::Failed(format!(
        "the store {} cannot be created, because {} does not exist; mount its volume, or create it",
        store.display(),
        above.display()
    )))
}

fn is_used(store: &Path, data_dir: &Path) -> bool {
    USED.inside(data_dir).read().is_some_and(|used| used == store.as_os_str())
}

/// Remembers that `store` holds backups.
pub(super) fn note_used(store: &Path, data_dir: &Path) {
    if store.join(MARKER).exists()
        && let Err(error) = USED.inside(data_dir).write_if_changed(&store.into())
    {
        tracing::warn!(%error, "the store's volume may go missing unnoticed");
    }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_file_and_a_released_bare_path_open() {
        let frozen = include_bytes!("../../../tests/fixtures/state-files/backup-store-v1");
        assert_eq!(assert_frozen(&USED, frozen), "/mnt/backups/kv");
        assert_upgrades(&USED, b"/mnt/backups/kv", frozen);
    }

    #[test]
    fn mount_points_are_read_without_comments_swap_and_escapes() {
        let table = b"# a /b\n\nUUID=1\t/mnt/my\\040disk/  ext4 noauto\n/dev/b none swap\nc /d\\9";
        assert_eq!(mount_points(table), [Path::new("/mnt/my disk")]);
    }
}
