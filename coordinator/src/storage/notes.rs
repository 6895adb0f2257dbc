//! Files that hold signed notes of one kind, one after the other.

use quorate_attest::{signed::Signed, text::Statement};
use quorate_platform::state_file::{Body, Format, Header, Refuse};

/// A file of notes. Damage is refused, so that the operators of a recovery learn that notes are missing.
pub(super) type Notes<S> = Format<Vec<Signed<S>>, Refuse>;

/// Declares such a file. It needs no checksum: the caller verifies each signature, and keeps the intact notes.
pub(super) const fn format<S: Statement>(name: &'static str, header: Header) -> Notes<S> {
    let body =
        Body::Bytes(|notes: &Vec<_>| Ok(notes.iter().flat_map(Signed::to_bytes).collect()), parse);
    Format::new(name, header, body, "the coordinator replaces it with the notes of live agents")
}

fn parse<S: Statement>(bytes: &[u8]) -> Option<Vec<Signed<S>>> {
    let mut notes: Vec<String> = Vec::new();
    for line in str::from_utf8(bytes).ok()?.split_inclusive('\n') {
        match notes.last_mut() {
            Some(note) if line.trim_end() != S::FIRST_LINE => note.push_str(line),
            Some(_) | None => notes.push(line.to_owned()),
        }
    }
    notes.iter().map(|note| Signed::parse(note.as_bytes()).ok()).collect()
}
