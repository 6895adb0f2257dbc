//! A signed charter that is too long for one log entry, written as consecutive entries.
//!
//! ```text
//! quorate-charter-part/v1
//! epoch <number>
//! charter <digest>          the charter's id
//! part <number> <count>     from 1
//!                           one empty line
//! <whole lines of the signed note>
//! ```
//!
//! The parts are appended together, no head between them is cosigned, and the index of the leaf is
//! that of its last part. The split is canonical: a reader joins the parts, parses the note, splits
//! it again and compares.

use super::{CanonicalLeaf, Leaf, LeafError};
use crate::charter::Charter;
use crate::id::CharterId;
use crate::note::MAX_NOTE_BYTES;
use crate::number::Epoch;
use crate::proof::MAX_ENTRY_BYTES;
use crate::signed::Signed;
use crate::text::{Statement as _, TextReader, TextWriter, decimal};

/// The longest signed charter that is one entry.
pub(super) const UNSPLIT_BYTES_MAX: usize = 48_000;
/// The most bytes of the note in one part. With its header a part stays below 48,000.
const PIECE_BYTES_MAX: usize = 47_000;
/// The most parts that a reader accepts. The longest charter has 22.
const PARTS_MAX: u64 = 24;

const _: () = assert!(UNSPLIT_BYTES_MAX <= MAX_ENTRY_BYTES && MAX_ENTRY_BYTES <= MAX_NOTE_BYTES);

/// One log entry of a split charter. Nothing in it is verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CharterPart<'a> {
    /// The charter's epoch.
    pub epoch: Epoch,
    /// The charter's id.
    pub charter: CharterId,
    /// Its position, from 1.
    pub number: u64,
    /// The number of parts.
    pub count: u64,
    /// Its lines of the signed note.
    pub piece: &'a str,
}

impl<'a> CharterPart<'a> {
    /// The first line of a part.
    pub const FIRST_LINE: &'static str = "quorate-charter-part/v1";

    /// Reads a log entry as a part. Returns `None` for any other entry, and for a malformed part.
    #[must_use]
    pub fn of(entry: &'a [u8]) -> Option<Self> {
        if !entry.starts_with(Self::FIRST_LINE.as_bytes()) {
            return None;
        }
        let text = std::str::from_utf8(entry).ok()?;
        let (header, rest) = text.split_at(text.find("\n\n")? + 1);
        let mut reader = TextReader::start(header, Self::FIRST_LINE).ok()?;
        let (epoch, charter) = (reader.value("epoch").ok()?, reader.value("charter").ok()?);
        let position = |value: &str| {
            let (number, count) = value.split_once(' ')?;
            Some((decimal(number)?, decimal(count)?))
        };
        let (number, count) = reader.value_with("part", position).ok()?;
        reader.finish().ok()?;
        let piece = rest.strip_prefix('\n')?;
        let is_valid = (2..=PARTS_MAX).contains(&count) && (1..=count).contains(&number);
        is_valid.then_some(Self { epoch, charter, number, count, piece })
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut writer = TextWriter::start(Self::FIRST_LINE);
        writer
            .line("epoch", self.epoch)
            .line("charter", self.charter)
            .line("part", format_args!("{} {}", self.number, self.count));
        [writer.finish().as_str(), "\n", self.piece].concat().into_bytes()
    }
}

/// Parses a signed charter of any supported length. Version 1 has no parts.
pub(super) fn parse_charter(bytes: &[u8]) -> Result<Signed<Charter>, LeafError> {
    let signed = Signed::<Charter>::parse(bytes)?;
    if bytes.len() > UNSPLIT_BYTES_MAX && !signed.statement.is_v2() {
        return Err(LeafError::TooLong { length: bytes.len() });
    }
    Ok(signed)
}

/// Returns the parts of `leaf`, whose bytes are `note`, or `None` if it is one entry.
pub(super) fn split(leaf: &Leaf, note: &[u8]) -> Option<Vec<Vec<u8>>> {
    let Leaf::Charter(signed) = leaf else { return None };
    let note = std::str::from_utf8(note).ok().filter(|note| note.len() > UNSPLIT_BYTES_MAX)?;
    let (mut pieces, mut start, mut end) = (Vec::new(), 0, 0);
    for line in note.split_inclusive('\n') {
        if end + line.len() - start > PIECE_BYTES_MAX && end > start {
            pieces.push(&note[start..end]);
            start = end;
        }
        end += line.len();
    }
    pieces.push(&note[start..]);
    let (epoch, charter) = (signed.statement.epoch, signed.statement.id());
    let count = pieces.len() as u64;
    let part = |(piece, number)| CharterPart { epoch, charter, number, count, piece }.to_bytes();
    Some(pieces.into_iter().zip(1..).map(part).collect())
}

/// Turns consecutive log entries into leaves. It holds at most the parts of one charter.
#[derive(Debug, Clone, Default)]
pub struct Assembler {
    parts: Vec<Vec<u8>>,
}

impl Assembler {
    /// Returns the number of entries that belong to an incomplete leaf.
    #[must_use]
    pub fn pending(&self) -> u64 {
        self.parts.len() as u64
    }

    /// Reads the next entry, and returns the leaf that it completes.
    ///
    /// # Errors
    /// The entry is not a canonical leaf, or not the next part of a canonically split charter. The
    /// parts before it are then dropped.
    pub fn push(&mut self, entry: &[u8]) -> Result<Option<CanonicalLeaf>, LeafError> {
        let mut parts = std::mem::take(&mut self.parts);
        let is_charter = entry.starts_with(Charter::FIRST_LINE.as_bytes());
        if entry.len() > if is_charter { UNSPLIT_BYTES_MAX } else { MAX_ENTRY_BYTES } {
            return Err(LeafError::TooLong { length: entry.len() });
        }
        let part = match CharterPart::of(entry) {
            None if parts.is_empty() => return CanonicalLeaf::parse(entry).map(Some),
            Some(part) if part.number == parts.len() as u64 + 1 => part,
            Some(_) | None => {
                return Err(LeafError::MissingBlock { expected: "the next part of a charter" });
            }
        };
        parts.push(entry.to_vec());
        if part.number < part.count {
            self.parts = parts;
            return Ok(None);
        }
        let leaf = CanonicalLeaf::parse(&Self::join(&parts))?;
        let is_canonical = leaf.entries().eq(parts.iter().map(Vec::as_slice));
        if is_canonical { Ok(Some(leaf)) } else { Err(LeafError::NotCanonical) }
    }

    /// Joins parts into the signed note, without checking them.
    #[must_use]
    pub fn join(parts: &[Vec<u8>]) -> Vec<u8> {
        let pieces = parts.iter().filter_map(|entry| CharterPart::of(entry));
        pieces.map(|part| part.piece).collect::<String>().into_bytes()
    }
}

/// Returns whether `bytes` may be longer than a log entry: only a signed charter may.
pub(super) fn may_be_split(bytes: &[u8]) -> bool {
    bytes.starts_with(Charter::FIRST_LINE.as_bytes()) && bytes.len() <= Charter::BYTES_MAX
}
