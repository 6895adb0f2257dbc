//! A statement with or without signatures, as text. Nothing here verifies a signature.

use quorate_attest::note::SignatureLine;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;

use crate::failure::chain;

/// Returns the note, or the bare text of a statement that nobody has signed.
pub(crate) fn to_text<S: Statement>(signed: &Signed<S>) -> String {
    if signed.lines.is_empty() {
        return signed.statement.text();
    }
    String::from_utf8_lossy(&signed.to_bytes()).into_owned()
}

/// Parses what [`to_text`] wrote.
pub(crate) fn from_text<S: Statement>(text: &str) -> Result<Signed<S>, String> {
    if text.contains("\n\n") {
        return parse_note(text);
    }
    Ok(Signed::new(S::parse(text).map_err(|error| chain(&error))?, Vec::new()))
}

pub(crate) fn parse_note<S: Statement>(text: &str) -> Result<Signed<S>, String> {
    Signed::parse(text.as_bytes()).map_err(|error| chain(&error))
}

/// Adds the signatures of keys that have not signed `own`, if `other` has the same text.
pub(crate) fn join<S: Statement + Clone + PartialEq>(own: &mut Signed<S>, other: &Signed<S>) {
    if own.statement != other.statement {
        return;
    }
    let mut lines = own.lines.clone();
    for line in &other.lines {
        if !lines.iter().any(|it| is_same_key(it, line)) {
            lines.push(line.clone());
        }
    }
    *own = Signed::new(own.statement.clone(), lines);
}

pub(crate) fn is_same_key(one: &SignatureLine, other: &SignatureLine) -> bool {
    (&one.name, one.key_id) == (&other.name, other.key_id)
}
