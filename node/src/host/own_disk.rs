//! `member.disk`: the identity of the disk on which the member last held data (*known-data*).
//!
//! It identifies the disk of a system whose data cannot be read while the member is stopped.

use std::io;
use std::path::Path;

use quorate_attest::history::Readmitted;
use quorate_attest::id::Digest;
use quorate_attest::text::{TextReader, TextWriter};
use quorate_platform::file;

use super::disk_identity::digest_of;
use super::{Place, durable};

const FILE: &str = "member.disk";
const FIRST_LINE: &str = "quorate-member-disk/v1";

/// The identities of a data directory that holds data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
        let text = file::read_text(data_dir.join(FILE), file::TEXT_BYTES_MAX).ok()?;
        Self::parse(&text).filter(|own| own.readmission == readmission.map(digest_of))
    }

    /// Stores `disk` as the member's own, or forgets the last one.
    pub(crate) fn store(data_dir: &Path, disk: Option<Self>) -> io::Result<()> {
        let path = data_dir.join(FILE);
        let Some(text) = disk.map(Self::text) else { return durable::remove(&path) };
        if file::read_text(&path, file::TEXT_BYTES_MAX).is_ok_and(|stored| stored == text) {
            return Ok(());
        }
        durable::replace(&path, text.as_bytes())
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

    fn text(self) -> String {
        let word = |it: Option<Digest>| it.map_or_else(|| "-".to_owned(), |it| it.to_string());
        let mut writer = TextWriter::start(FIRST_LINE);
        writer
            .line("marker", word(self.marker))
            .line("ids", word(self.ids))
            .line("readmission", word(self.readmission));
        writer.finish()
    }

    fn parse(text: &str) -> Option<Self> {
        let mut reader = TextReader::start(text, FIRST_LINE).ok()?;
        let digest =
            |word: &str| if word == "-" { Some(None) } else { word.parse().ok().map(Some) };
        let mut line = |key| reader.value_with(key, digest).ok();
        Some(Self { marker: line("marker")?, ids: line("ids")?, readmission: line("readmission")? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_file_opens_and_a_truncated_one_names_no_disk() {
        let frozen = include_str!("../../tests/fixtures/member-disk-v1");
        assert_eq!(OwnDisk::parse(frozen).unwrap().text(), frozen);
        for length in 0..frozen.len() - 1 {
            assert_eq!(OwnDisk::parse(&frozen[..length]), None, "{length}");
        }
    }
}
