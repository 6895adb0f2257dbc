//! The encoding of entries, votes, memberships and messages, for disk and wire.
//!
//! It is written by hand, because openraft's structs change between releases and a derived encoding
//! would break silently. A record is a version byte, a kind byte and big-endian fields. Decoding is
//! strict: every number is bounded (openraft panics on impossible input), no bytes may be left
//! over, and the value must re-encode to the same bytes.
//!
//! `design.md` has the layout; `tests/store/upgrade.rs` freezes the bytes of every released
//! version.

mod bytes;
mod message;
mod raft;
pub(crate) mod snapshot;

pub use bytes::{Reader, Writer};
pub use message::{ReadLogId, StreamAppendAnswer, TransferLeaderAnswer};
pub(crate) use raft::entry_bytes;
pub use raft::{MEMBERSHIP_NODES_MAX, NODE_NAME_BYTES_MAX};

pub use crate::types::COMMAND_BYTES_MAX;

/// The version this binary writes. It reads every version from [`VERSION_MIN`] on.
pub const VERSION: u8 = 1;
/// The oldest version this binary still reads.
pub(crate) const VERSION_MIN: u8 = 1;

/// The largest term, index or node id: 2^63 - 1, so that `+ 1` can never overflow.
pub const NUMBER_MAX: u64 = i64::MAX as u64;
/// The budget of one AppendEntries in bytes of entries; one larger entry still travels alone.
pub const APPEND_BYTES_BUDGET: usize = 1 << 20;
/// The largest message between coordinators in bytes.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// The largest number of entries in one AppendEntries.
pub const APPEND_ENTRIES_MAX: usize = 4096;

const _: () = assert!(COMMAND_BYTES_MAX < APPEND_BYTES_BUDGET);
const _: () = assert!(APPEND_BYTES_BUDGET + COMMAND_BYTES_MAX < MESSAGE_BYTES_MAX);

/// The type of a record. Ids are persisted and sent: never reuse one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum Kind {
    LogId = 1,
    Vote = 2,
    Entry = 3,
    SnapshotMeta = 4,
    AppendEntries = 5,
    /// The answer to one AppendEntries of a stream.
    StreamAppendAnswer = 6,
    /// A request for a vote, also as pre-vote.
    VoteRequest = 7,
    VoteResponse = 8,
    TransferLeader = 9,
    TransferLeaderResponse = 10,
    SnapshotResponse = 11,
    /// The log id a linearizable read has to wait for.
    ReadLogId = 12,
    /// The first message of a snapshot stream.
    SnapshotHeader = 13,
    /// A part of a snapshot stream.
    SnapshotChunk = 14,
    StoredSnapshot = 15,
    SignedHead = 16,
    /// A decision this coordinator refused to cosign.
    RefusedLeaf = 17,
    /// Two roots at one size, kept as evidence.
    ForkEvidence = 18,
}

/// An error from decoding a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum CodecError {
    /// The input ended inside a field.
    #[error("{field} ends after {have} of {need} bytes")]
    Short {
        field: &'static str,
        /// Bytes the field needs.
        need: usize,
        /// Bytes that were left.
        have: usize,
    },
    #[error("{extra} bytes follow the last field")]
    Trailing { extra: usize },
    /// The version is not one this binary reads.
    #[error("version {found} is not among {VERSION_MIN}..={VERSION}")]
    Version {
        /// The version byte.
        found: u8,
    },
    #[error("found record kind {found}, expected {expected}")]
    Kind { found: u8, expected: u8 },
    /// A tag byte has no meaning.
    #[error("{field} has the unknown tag {found}")]
    Tag { field: &'static str, found: u8 },
    /// A number or length is outside its bounds.
    #[error("{field} is {found}, outside {min}..={max}")]
    Bounds { field: &'static str, found: u64, min: u64, max: u64 },
    /// Parts of one record contradict each other.
    #[error("{field} contradicts the rest: {reason}")]
    Inconsistent {
        field: &'static str,
        /// The rule that is broken.
        reason: &'static str,
    },
    /// An embedded value failed to decode.
    #[error("the {part} does not decode: {reason}")]
    Part { part: &'static str, reason: String },
    /// An entry's command needs a newer rules version. This replica must stop.
    #[error(
        "the command needs rules version {needed}, but this binary supports {supported}; upgrade it"
    )]
    TooNew {
        /// The version the command asks for.
        needed: u32,
        /// The highest version this binary applies.
        supported: u32,
    },
    /// The bytes decode, but are not the value's canonical encoding.
    #[error("the bytes are not the canonical encoding of what they decode to")]
    NotCanonical,
}

/// A value with one encoding.
pub trait Record: Sized {
    /// The record's type on disk and wire.
    const KIND: Kind;

    /// Writes the fields.
    fn write(&self, to: &mut Writer);

    /// Reads the fields back, bounds included.
    ///
    /// # Errors
    /// The first field that is short, unknown or out of bounds.
    fn read(from: &mut Reader<'_>) -> Result<Self, CodecError>;
}

/// Encodes a record as version, kind and fields.
pub fn encode<T: Record>(record: &T) -> Vec<u8> {
    let mut to = Writer::new();
    to.u8(VERSION);
    to.u8(T::KIND as u8);
    record.write(&mut to);
    to.into_bytes()
}

/// Reads one record that fills `bytes` exactly and canonically.
///
/// # Errors
/// Names the first field that is wrong; [`CodecError::NotCanonical`] if the value would encode to
/// other bytes.
pub fn decode<T: Record>(bytes: &[u8]) -> Result<T, CodecError> {
    let mut from = Reader::new(bytes);
    from.length("message", bytes.len(), MESSAGE_BYTES_MAX)?;
    let version = from.u8("version")?;
    if !(VERSION_MIN..=VERSION).contains(&version) {
        return Err(CodecError::Version { found: version });
    }
    let kind = from.u8("kind")?;
    if kind != T::KIND as u8 {
        return Err(CodecError::Kind { found: kind, expected: T::KIND as u8 });
    }
    let record = T::read(&mut from)?;
    from.finish()?;
    if version == VERSION && encode(&record) != bytes {
        return Err(CodecError::NotCanonical);
    }
    Ok(record)
}
