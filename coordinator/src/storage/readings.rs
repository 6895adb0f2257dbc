//! The file `readings`: the members' last known readings, which are never replicated.
//!
//! It holds the line `quorate-readings/v1`, then the agents' signed `quorate-reading/v1` notes.
//! The file `marks` holds the line `quorate-marks/v1`, then their `quorate-reading/v2` notes.

use std::{io, path::Path};

use quorate_attest::{
    reading::{ReadingNote, data::DataNote},
    signed::Signed,
};

use super::notes;

const FILE: &str = "readings";
const HEADER: &str = "quorate-readings/v1\n";
const MARKS_FILE: &str = "marks";
const MARKS_HEADER: &str = "quorate-marks/v1\n";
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

/// Reads the saved marks; none if there is no file. The signatures are not verified.
pub fn read_data(data_dir: &Path) -> io::Result<Vec<Signed<DataNote>>> {
    notes::read(&data_dir.join(MARKS_FILE), MARKS_HEADER, BYTES_MAX)
}

/// Replaces the saved marks.
pub(crate) fn save_data(data_dir: &Path, all: &[Signed<DataNote>]) -> io::Result<()> {
    notes::write(&data_dir.join(MARKS_FILE), MARKS_HEADER, all)
}
