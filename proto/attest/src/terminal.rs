//! Escaping of characters that a terminal acts on instead of showing them.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Returns whether `c` is a control character, a line separator or a bidirectional control.
///
/// Joiners and combining marks are safe: several scripts cannot be written without them.
#[must_use]
pub fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(
            c,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

/// Makes `text` one inert line: a line feed becomes `\n`, an escape `\u{1b}`, and so on.
///
/// Backslashes stay as they are, so escaping twice changes nothing.
#[must_use]
pub fn escape(text: &str) -> Cow<'_, str> {
    replace(text, is_unsafe, |c, out| out.extend(c.escape_default()))
}

/// Escapes the unsafe characters that JSON allows in a string. The JSON keeps its meaning.
#[must_use]
pub fn escape_json(json: &str) -> Cow<'_, str> {
    let needs_escape = |c| c >= ' ' && is_unsafe(c);
    replace(json, needs_escape, |c, out| {
        // Writing to a String cannot fail.
        let _ = write!(out, "\\u{:04x}", u32::from(c));
    })
}

fn replace(text: &str, when: fn(char) -> bool, write: fn(char, &mut String)) -> Cow<'_, str> {
    if !text.contains(when) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if when(c) { write(c, &mut out) } else { out.push(c) }
    }
    Cow::Owned(out)
}
