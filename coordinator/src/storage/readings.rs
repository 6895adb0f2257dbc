//! The file `readings`: the members' last known readings, which are never replicated.
//!
//! It holds the line `quorate-readings/v1`, then the agents' signed `quorate-reading/v1` notes.

use std::{io, path::Path};

use quorate_attest::{reading::ReadingNote, signed::Signed};

use super::notes;

const FILE: &str = "readings";
const HEADER: &str = "quorate-readings/v1\n";
/// The largest file that is read: room for more than 4,000 of the longest notes.
const BYTES_MAX: u64 = 64 << 20;

/// Reads the saved readings; none if there is no file. The signatures are not verified.
pub fn read(data_dir: &Path) -> io::Result<Vec<Signed<ReadingNote>>> {
    notes::read(&data_dir.join(FILE), HEADER, BYTES_MAX)
}

/// Replaces the saved readings.
pub(crate) fn save(data_dir: &Path, all: &[Signed<ReadingNote>]) -> io::Result<()> {
    notes::write(&data_dir.join(FILE), HEADER, all)
}
