//! `member.disk`: the identity of the disk on which the member last held data (*known-data*).
//!
//! It identifies the disk of a system whose data cannot be read while the member is stopped.

use std::io;
use std::path::Path;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::history::Readmitted;
use quorate_attest::id::Digest;
use quorate_member::host::Place;
use quorate_member::host::disk_identity::digest_of;
use quorate_platform::state_file::{Body, Forget, Format, Header};

const FILE: Format<OwnDisk, Forget> = Format::new(
    "member.disk",
    Header::Checked("quorate-member-disk", 1..=1),
    Body::BORSH,
    "the next start cannot be compared with the member's last disk",
);

/// The identities of a data directory that holds data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct OwnDisk {
    marker: Option<Digest>,
    ids: Option<Digest>,
    /// The member's newest readmission at the time. A later one gives it a new disk.
    readmission: Option<Digest>,
}

impl OwnDisk {
    /// Describes `place`, unless it holds no data or has no identity.
    pub(crate) fn of(place: &Place, readmission: Option<&Readmitted>) -> io::Result<Option<Self>> {
        let (marker, ids) = (place.identity(), place.ids());
        let is_known = marker.or(ids).is_some() && !place.data()?.is_empty();
        Ok(is_known.then(|| Self { marker, ids, readmission: readmission.map(digest_of) }))
    }

    /// Returns the disk that the member has had since `readmission`. A missing or damaged file gives
    /// none, so that an earlier release's member starts.
    pub(crate) fn load(data_dir: &Path, readmission: Option<&Readmitted>) -> Option<Self> {
        FILE.inside(data_dir).read().filter(|own| own.readmission == readmission.map(digest_of))
    }

    /// Stores `disk` as the member's own, or forgets the last one.
    pub(crate) fn store(data_dir: &Path, disk: Option<Self>) -> io::Result<()> {
        let file = FILE.inside(data_dir);
        disk.map_or_else(|| file.remove(), |disk| file.write_if_changed(&disk))
    }

    /// Returns whether `place` holds this disk or a copy of it.
    pub(crate) fn is_at(self, place: &Place) -> bool {
        let is_named = place.identities().any(|it| [self.marker, self.ids].contains(&Some(it)));
        is_named && place.data().is_ok_and(|names| !names.is_empty())
    }

    /// Returns whether `place` has the marker of another disk.
    pub(crate) fn has_other_marker_than(self, place: &Place) -> bool {
        self.marker.zip(place.identity()).is_some_and(|(own, found)| own != found)
    }

    /// Returns whether the system's own ids in `place` are those of another disk.
    pub(crate) fn has_other_ids_than(self, place: &Place) -> bool {
        self.ids.zip(place.ids()).is_some_and(|(own, found)| own != found)
    }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    use super::*;

    #[test]
    fn the_frozen_file_opens() {
        let disk =
            assert_frozen(&FILE, include_bytes!("../../tests/fixtures/state-files/member-disk-v1"));
        let (marker, readmission) = (Some(Digest::of(b"marker")), Some(Digest::of(b"readmission")));
        assert_eq!(disk, OwnDisk { marker, ids: None, readmission });
    }
}
