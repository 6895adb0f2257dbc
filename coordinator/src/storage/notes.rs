//! Files that hold signed notes of one kind, one after the other.

use std::{io, path::Path};

use quorate_attest::{signed::Signed, text::Statement};
use quorate_platform::file::{self, Replace};

/// Reads the notes that follow `header`; none if there is no file. The signatures are not verified.
pub(super) fn read<S: Statement>(
    path: &Path,
    header: &str,
    bytes_max: u64,
) -> io::Result<Vec<Signed<S>>> {
    let Some(bytes) = file::read_optional(path, bytes_max)? else { return Ok(Vec::new()) };
    let damaged = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
    let text = String::from_utf8(bytes).map_err(|error| damaged(error.to_string()))?;
    let foreign = || damaged(format!("its first line is not `{}`", header.trim_end()));
    let mut notes: Vec<String> = Vec::new();
    for line in text.strip_prefix(header).ok_or_else(foreign)?.split_inclusive('\n') {
        match notes.last_mut() {
            Some(note) if line.trim_end() != S::FIRST_LINE => note.push_str(line),
            Some(_) | None => notes.push(line.to_owned()),
        }
    }
    let parse = |note: &String| Signed::parse(note.as_bytes());
    notes.iter().map(|note| parse(note).map_err(|error| damaged(error.to_string()))).collect()
}

/// Replaces the file durably.
pub(super) fn write<'a, S: Statement + 'a>(
    path: &Path,
    header: &str,
    notes: impl IntoIterator<Item = &'a Signed<S>>,
) -> io::Result<()> {
    let notes = notes.into_iter().flat_map(Signed::to_bytes);
    file::replace(path, &header.bytes().chain(notes).collect::<Vec<u8>>(), Replace::DURABLE)
}
