//! The line grammar of all statements that are signed or named by a digest.
//!
//! A statement is `quorate-<kind>/v1`, then `key value` lines in a fixed order.
//! [`Statement::parse`] rejects a text unless it re-encodes to the same bytes. Each meaning
//! therefore has exactly one digest (*authority*), and slightly different parsers cannot be made to
//! see different decisions.

mod reader;
mod writer;

use std::fmt::Display;
use std::str::FromStr;

use borsh::{BorshDeserialize, BorshSerialize};
use thiserror::Error;

pub use reader::{Repeat, TextReader};
pub use writer::TextWriter;

use crate::id::{Digest, Sentence};
use crate::redact;
pub use crate::word::UnknownWord;
pub(crate) use crate::words;

/// Longest line of a statement, without its line feed. A reason has its own limit.
pub const LINE_BYTES_MAX: usize = 1_024;
/// Longest statement, unless its kind sets [`Statement::BYTES_MAX`].
pub const STATEMENT_BYTES_MAX: usize = 8_192;
/// Longest veto, override, act or pause. Only a long reason takes one past [`STATEMENT_BYTES_MAX`].
pub(crate) const WITH_REASON_BYTES_MAX: usize = STATEMENT_BYTES_MAX + Sentence::REASON_BYTES_MAX;

/// A canonical text that is signed or named by its digest.
pub trait Statement: Sized {
    /// The first line, without its line feed. No first line serves two purposes.
    const FIRST_LINE: &'static str;
    /// Longest text of this kind, in bytes.
    const BYTES_MAX: usize = STATEMENT_BYTES_MAX;
    /// Most signature lines under a text of this kind.
    const SIGNERS_MAX: usize = crate::note::MAX_LINES;

    /// Writes the lines after the first one, in the order of the grammar.
    fn write(&self, writer: &mut TextWriter);

    /// Reads the lines after the first one, in the order of the grammar.
    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError>;

    /// Returns the reason, for the statements whose reason may be long under version 2.
    fn reason(&self) -> Option<&Sentence> {
        None
    }

    /// Returns the canonical text, through its last line feed. Repeated lines come out sorted and
    /// once.
    fn text(&self) -> String {
        let mut writer = TextWriter::start(Self::FIRST_LINE);
        self.write(&mut writer);
        writer.finish()
    }

    /// Parses a canonical text; any other spelling of the same meaning is refused.
    fn parse(text: &str) -> Result<Self, TextError> {
        let statement = parse_any_spelling::<Self>(text)?;
        if statement.text() != text {
            return Err(TextError::NotCanonical { first_line: Self::FIRST_LINE });
        }
        Ok(statement)
    }

    /// Checks a statement built by hand: its text must parse to the same text.
    fn check(&self) -> Result<(), TextError> {
        Self::parse(&self.text()).map(drop)
    }

    /// SHA-256 of the text, never of a signature: signatures are not unique.
    fn digest(&self) -> Digest {
        Digest::of(self.text().as_bytes())
    }
}

/// Parses a text in any spelling. Only for a part of something whose spelling is compared as a whole.
pub(crate) fn parse_any_spelling<S: Statement>(text: &str) -> Result<S, TextError> {
    if text.len() > S::BYTES_MAX {
        return Err(TextError::TooLong { length: text.len(), max: S::BYTES_MAX });
    }
    let mut reader = TextReader::start(text, S::FIRST_LINE)?;
    let statement = S::read(&mut reader)?;
    reader.finish()?;
    Ok(statement)
}

/// A failure to parse a statement. Lines are counted from 1.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum TextError {
    /// Over the limit of its kind.
    #[error("the text has {length} bytes, more than {max}")]
    TooLong { length: usize, max: usize },
    /// Another kind of statement, or none.
    #[error("the first line is {}, not {expected:?}", redact::first_line(found))]
    FirstLine {
        expected: &'static str,
        /// The line found, cut to 64 characters.
        found: String,
    },
    /// The final line feed is missing, or the text is empty.
    #[error("the text does not end in a line feed")]
    NoFinalLineFeed,
    /// A line over [`LINE_BYTES_MAX`].
    #[error("line {line} has {length} bytes, more than 1024")]
    LineTooLong { line: usize, length: usize },
    /// A byte outside `0x20..=0x7e`.
    #[error("line {line} contains the byte {byte:#04x}, which is not allowed in a statement")]
    ForeignByte { line: usize, byte: u8 },
    /// The next line has another key: a line is missing, unknown or out of order.
    #[error("line {line} has the key {:?}, expected {expected:?}", redact::value(found))]
    WrongKey { line: usize, expected: &'static str, found: String },
    /// The text ends too early.
    #[error("the line {expected:?} is missing at the end")]
    MissingLine { expected: &'static str },
    /// More lines than the grammar has.
    #[error("line {line} is unexpected: the statement has already ended")]
    ExtraLine { line: usize },
    #[error("line {line}: {:?} is not a valid value of {key:?}", redact::value(value))]
    BadValue { line: usize, key: &'static str, value: String },
    /// Repeated lines out of order, or one of them twice.
    #[error("line {line}: the values of {key:?} must be sorted and distinct")]
    NotAscending { line: usize, key: &'static str },
    /// More repeated lines than allowed.
    #[error("line {line}: more than {max} {key:?} lines")]
    TooMany { line: usize, key: &'static str, max: usize },
    /// Valid lines that contradict each other.
    #[error("invalid value {found:?} of {key:?}: {why}")]
    Contradiction { key: &'static str, found: String, why: &'static str },
    #[error(transparent)]
    Charter(#[from] crate::charter_error::CharterError),
    #[error("the text of {first_line:?} is not in its canonical form")]
    NotCanonical { first_line: &'static str },
}

/// Reads `0` as "none", anything else as a value: `continues 0`, `until 0`, `started 0`.
pub(crate) fn zero_or<V: FromStr>(value: &str) -> Option<Option<V>> {
    if value == "0" { Some(None) } else { value.parse().ok().map(Some) }
}

/// Reads `word` as "none", anything else as a value: `-`, `none`, `*`.
pub(crate) fn unless<V: FromStr>(word: &str, value: &str) -> Option<Option<V>> {
    if value == word { Some(None) } else { value.parse().ok().map(Some) }
}

/// Writes an absent value as `word`.
pub(crate) fn or_word<V: Display>(value: Option<&V>, word: &str) -> String {
    value.map_or_else(|| word.to_owned(), ToString::to_string)
}

/// A decimal number of at most `2^63 - 1` without leading zeros.
pub(crate) fn decimal(value: &str) -> Option<u64> {
    let canonical = value == "0"
        || (!value.starts_with('0') && value.bytes().all(|byte| byte.is_ascii_digit()));
    let number = value.parse::<u64>().ok().filter(|_| canonical)?;
    i64::try_from(number).ok().map(|_| number)
}

/// Borsh of a canonical text is the text: decoding validates, so replicated state holds no
/// statement that could not be signed.
pub(crate) fn borsh_text<W: borsh::io::Write>(text: &str, writer: &mut W) -> borsh::io::Result<()> {
    BorshSerialize::serialize(text, writer)
}

/// Returns the counterpart of [`borsh_text`].
pub(crate) fn unborsh_text<S: Statement, R: borsh::io::Read>(
    reader: &mut R,
) -> borsh::io::Result<S> {
    let text = String::deserialize_reader(reader)?;
    S::parse(&text).map_err(crate::number::invalid_data)
}

/// Implements borsh for a [`Statement`] as its canonical text.
macro_rules! borsh_as_text {
    ($statement:ty) => {
        impl borsh::BorshSerialize for $statement {
            fn serialize<W: borsh::io::Write>(&self, writer: &mut W) -> borsh::io::Result<()> {
                $crate::text::borsh_text(&$crate::text::Statement::text(self), writer)
            }
        }

        impl borsh::BorshDeserialize for $statement {
            fn deserialize_reader<R: borsh::io::Read>(reader: &mut R) -> borsh::io::Result<Self> {
                $crate::text::unborsh_text(reader)
            }
        }
    };
}
pub(crate) use borsh_as_text;
