//! Ties the reading of a stopped member's disk to the state of its data directory.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::SystemTime;

use quorate_attest::reading::Reading;
use quorate_member::primitive::DiskError;

/// The entries of the data directory, with the time of each one's last change.
type Stamp = BTreeMap<OsString, SystemTime>;

/// A reading, with the state of the directory just before it. With a later state, data that is
/// replaced during the reading would keep the reading of the old data for good.
#[derive(Debug)]
pub(super) struct StampedReading {
    pub(super) reading: Reading,
    directory: Option<PathBuf>,
    stamp: Stamp,
}

impl StampedReading {
    pub(super) async fn take(
        directory: Option<PathBuf>,
        read: impl Future<Output = Result<Reading, DiskError>>,
    ) -> Result<Self, DiskError> {
        let stamp = stamp(directory.clone()).await;
        Ok(Self { reading: read.await?, directory, stamp })
    }

    pub(super) async fn is_outdated(&self) -> bool {
        self.stamp != stamp(self.directory.clone()).await
    }
}

/// Returns what changes when somebody empties or replaces the data directory, if that is known.
async fn stamp(directory: Option<PathBuf>) -> Stamp {
    let Some(directory) = directory else { return Stamp::new() };
    let stamp = quorate_platform::blocking::run(move || {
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

    #[tokio::test]
    async fn a_reading_is_outdated_by_a_change_during_it_or_after_it() {
        let folder = tempfile::tempdir().unwrap();
        let directory = || Some(folder.path().to_owned());
        let add = |name: &str| std::fs::write(folder.path().join(name), "").unwrap();

        let quiet = StampedReading::take(directory(), async { Ok(Reading::at(Some(1))) });
        let quiet = quiet.await.unwrap();
        assert!(!quiet.is_outdated().await);
        add("after");
        assert!(quiet.is_outdated().await);

        let overlapping = StampedReading::take(directory(), async {
            add("during");
            Ok(Reading::at(Some(1)))
        });
        assert!(overlapping.await.unwrap().is_outdated().await);
    }
}
