//! Ties the reading of a stopped member's disk to the state of its data directory.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::SystemTime;

use quorate_attest::reading::Reading;

/// The entries of the data directory, with the time of each one's last change.
type Stamp = BTreeMap<OsString, SystemTime>;

/// Why a disk is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The directory has not been read in its present state.
    Unread,
    /// The directory changed during the last reading, which may therefore describe the old data.
    Confirmation,
}

/// A reading, with the state of the directory just after it.
#[derive(Debug)]
pub(super) struct StampedReading {
    pub(super) reading: Reading,
    stamp: Stamp,
    needs_confirmation: bool,
}

impl StampedReading {
    /// Awaits `read`. A confirmation is final, or a reader that touches the files would run for ever.
    pub(super) async fn take(
        directory: Option<&Path>,
        occasion: Occasion,
        read: impl Future<Output = Result<Reading, String>>,
    ) -> Result<Self, String> {
        let before = stamp(directory).await;
        let reading = read.await?;
        let stamp = stamp(directory).await;
        let needs_confirmation = occasion == Occasion::Unread && stamp != before;
        Ok(Self { reading, stamp, needs_confirmation })
    }

    /// Returns why the disk must be read again, if it must.
    pub(super) async fn outdated(&self, directory: Option<&Path>) -> Option<Occasion> {
        if self.stamp == stamp(directory).await {
            self.needs_confirmation.then_some(Occasion::Confirmation)
        } else {
            Some(Occasion::Unread)
        }
    }
}

/// Returns what changes when somebody empties or replaces the data directory, if that is known.
async fn stamp(directory: Option<&Path>) -> Stamp {
    let Some(directory) = directory.map(Path::to_owned) else { return Stamp::new() };
    let stamp = quorate_proto::blocking::run(move || {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        entries
            .filter_map(|it| Some((it.file_name(), it.metadata().ok()?.modified().ok()?)))
            .collect()
    });
    stamp.await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `directory` while the file `added`, if any, appears in it.
    async fn read(directory: &Path, occasion: Occasion, added: Option<&str>) -> StampedReading {
        let read = async {
            if let Some(name) = added {
                std::fs::write(directory.join(name), "").unwrap();
            }
            Ok(Reading::at(Some(1)))
        };
        StampedReading::take(Some(directory), occasion, read).await.unwrap()
    }

    #[tokio::test]
    async fn a_reading_holds_until_the_directory_changes() {
        let folder = tempfile::tempdir().unwrap();
        let taken = read(folder.path(), Occasion::Unread, None).await;
        assert_eq!(taken.outdated(Some(folder.path())).await, None);
        std::fs::write(folder.path().join("copied"), "").unwrap();
        assert_eq!(taken.outdated(Some(folder.path())).await, Some(Occasion::Unread));
    }

    #[tokio::test]
    async fn a_directory_that_changed_during_its_reading_is_read_exactly_once_more() {
        let folder = tempfile::tempdir().unwrap();
        let first = read(folder.path(), Occasion::Unread, Some("copied")).await;
        assert_eq!(first.outdated(Some(folder.path())).await, Some(Occasion::Confirmation));
        let second = read(folder.path(), Occasion::Confirmation, Some("left-by-the-reader")).await;
        assert_eq!(second.outdated(Some(folder.path())).await, None);
    }
}
