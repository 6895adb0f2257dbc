//! The file `readings`: the members' last known readings, which are never replicated.
//!
//! It holds the line `quorate-readings/v1`, then the agents' signed `quorate-reading/v1` notes.
//! The file `marks` holds the line `quorate-marks/v1`, then their `quorate-reading/v2` notes.

use std::{io, path::Path};

use quorate_attest::{
    reading::{ReadingNote, data::DataNote},
    signed::Signed,
};
use quorate_platform::state_file::Header;

use super::notes::{self, Notes};

/// The largest file that is read: room for more than 4,000 of the longest notes.
const BYTES_MAX: u64 = 64 << 20;
const READINGS: Notes<ReadingNote> =
    notes::format("readings", Header::Unchecked("quorate-readings", 1)).up_to(BYTES_MAX);
const MARKS: Notes<DataNote> =
    notes::format("marks", Header::Unchecked("quorate-marks", 1)).up_to(BYTES_MAX);

/// Reads the saved readings; none if there is no file. The signatures are not verified.
pub fn read(data_dir: &Path) -> io::Result<Vec<Signed<ReadingNote>>> {
    READINGS.inside(data_dir).read().map(Option::unwrap_or_default)
}

/// Replaces the saved readings.
pub(crate) fn save(data_dir: &Path, all: &Vec<Signed<ReadingNote>>) -> io::Result<()> {
    READINGS.inside(data_dir).write(all)
}

/// Reads the saved marks; none if there is no file. The signatures are not verified.
pub fn read_data(data_dir: &Path) -> io::Result<Vec<Signed<DataNote>>> {
    MARKS.inside(data_dir).read().map(Option::unwrap_or_default)
}

/// Replaces the saved marks.
pub(crate) fn save_data(data_dir: &Path, all: &Vec<Signed<DataNote>>) -> io::Result<()> {
    MARKS.inside(data_dir).write(all)
}
