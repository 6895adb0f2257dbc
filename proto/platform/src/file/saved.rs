//! Repairs of signed notes and PEM files that went through an editor, mail or chat.
//!
//! The result is parsed and verified as strictly as any other input.

use zeroize::Zeroizing;

use super::{decode, decode_lossy};

/// Restores the canonical form of a charter, a proposal or another statement, signed or not.
///
/// The encoding, line ends, blank lines, white space around lines, a code fence and mail quoting
/// are repaired. A statement has none of these, so canonical input is returned unchanged, as is
/// input that is not text.
#[must_use]
pub fn tidy_note(bytes: Vec<u8>) -> Vec<u8> {
    let Ok(text) = decode(&bytes) else { return bytes };
    let is_quoted = lines(&text).all(|line| line.starts_with('>'));
    let mut note = String::with_capacity(text.len() + 2);
    let mut in_signatures = false;
    for line in lines(&text) {
        let line = line.trim_start_matches(|c| is_blank(c) || (is_quoted && c == '>'));
        if line.is_empty() || line.starts_with("```") {
            continue;
        }
        if line.starts_with('\u{2014}') && !in_signatures {
            in_signatures = true;
            note.push('\n');
        }
        note.extend(line.chars().map(|c| if c == '\u{a0}' { ' ' } else { c }));
        note.push('\n');
    }
    note.into_bytes()
}

/// Returns the PEM sections of a file, with LF line ends and without white space around lines.
#[must_use]
pub fn tidy_pem(bytes: &[u8]) -> Zeroizing<String> {
    let text = Zeroizing::new(decode_lossy(bytes).0);
    // Allocated once, so that growing leaves no copy of a key behind.
    let mut pem = Zeroizing::new(String::with_capacity(text.len() + 1));
    let mut in_section = false;
    for line in lines(&text) {
        in_section |= line.starts_with("-----BEGIN");
        if in_section {
            pem.extend(line.chars().map(|c| if c == '\u{a0}' { ' ' } else { c }));
            pem.push('\n');
        }
        in_section &= !line.starts_with("-----END");
    }
    pem
}

/// Returns the trimmed lines that are not blank.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.split(['\r', '\n']).map(|line| line.trim_matches(is_blank)).filter(|line| !line.is_empty())
}

/// White space, a zero-width space, a byte-order mark or the end-of-file mark of DOS.
fn is_blank(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}' | '\u{1a}')
}
