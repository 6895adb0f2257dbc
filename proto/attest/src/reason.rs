//! Reasons: any text that a person gives, as one signed line of printable ASCII.
//!
//! Each run of other characters is written as its code points in hexadecimal: `J\u{fc}rgen`,
//! `\u{434 430}`. A backslash is escaped only before `u{`, so ordinary ASCII is signed as typed.
//! Version 1 allows 256 bytes of this form, version 2 [`Sentence::REASON_BYTES_MAX`].

use std::fmt::Write as _;

use crate::charter::Charter;
use crate::id::{IdError, Sentence};
use crate::text::TextError;

const OPEN: &str = "\\u{";

impl Sentence {
    /// Encodes a reason as it was typed, without the white space at its ends.
    ///
    /// # Errors
    /// The text is blank, or its signed form has more than [`Sentence::REASON_BYTES_MAX`] bytes.
    pub fn from_text(text: &str) -> Result<Self, IdError> {
        Self::parse_reason(&encode(text.trim()))
    }

    /// Returns the text as it was typed. It may hold control characters; see [`crate::terminal`].
    ///
    /// A sentence that [`Sentence::from_text`] cannot have made is returned as it was signed.
    #[must_use]
    pub fn to_text(&self) -> String {
        let signed = self.as_str();
        decode(signed).filter(|text| encode(text) == signed).unwrap_or_else(|| signed.to_owned())
    }
}

impl Charter {
    /// Returns the most bytes that a signed reason may have under this charter.
    #[must_use]
    pub fn reason_bytes_max(&self) -> usize {
        if self.is_v2() { Sentence::REASON_BYTES_MAX } else { Sentence::BYTES_MAX }
    }

    /// Checks a reason against the limit of this charter's version.
    ///
    /// # Errors
    /// The reason is longer than version 1 allows.
    pub fn check_reason(&self, reason: &Sentence) -> Result<(), TextError> {
        let length = reason.as_str().len();
        if length <= Sentence::BYTES_MAX || length <= self.reason_bytes_max() {
            return Ok(());
        }
        Err(TextError::Contradiction {
            key: "reason",
            found: format!("{length} bytes"),
            why: "version 1 allows 256 bytes; shorten it, or upgrade the charter to version 2",
        })
    }
}

fn encode(text: &str) -> String {
    let mut signed = String::with_capacity(text.len());
    let mut is_open = false;
    for (at, c) in text.char_indices() {
        let is_literal = matches!(c, ' '..='~') && !text[at..].starts_with(OPEN);
        if is_literal {
            signed.extend(is_open.then_some('}'));
            signed.push(c);
        } else {
            // Writing to a String cannot fail.
            let _ = write!(signed, "{}{:x}", if is_open { " " } else { OPEN }, u32::from(c));
        }
        is_open = !is_literal;
    }
    signed.extend(is_open.then_some('}'));
    signed
}

fn decode(signed: &str) -> Option<String> {
    let mut pieces = signed.split(OPEN);
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let (points, literal) = piece.split_once('}')?;
        for point in points.split(' ') {
            text.push(char::from_u32(u32::from_str_radix(point, 16).ok()?)?);
        }
        text.push_str(literal);
    }
    Some(text)
}
