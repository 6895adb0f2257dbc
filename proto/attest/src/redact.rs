//! Keeps secrets out of error messages, which end up in tickets and logs.
//!
//! Any file may turn out to be a key that was given in the wrong place. An error therefore names
//! the place, never repeats a line that it does not recognise, and masks the values that it quotes.

use std::fmt::Display;

/// The replacement for text that may be a secret.
const HIDDEN: &str = "[hidden]";
/// The shortest run of key characters that is masked: 96 bits of base64.
const RUN_MIN: usize = 16;
/// The end of a PEM line that opens or closes a private key.
const PEM_LABEL: &str = "PRIVATE KEY-----";
/// The fixed first characters of Ed25519 (versions 1 and 2) and P-256 keys in base64 PKCS#8.
const PKCS8_STARTS: [&str; 3] = ["MC4CAQAw", "MFECAQEw", "MIGHAgEA"];

/// Masks whatever in a quoted value could be a key or a token in base64, hexadecimal or the like.
#[must_use]
pub fn value(text: &str) -> String {
    mask_runs(text, |run| run.len() >= RUN_MIN && !run.split(['-', '_', '/', '=']).all(is_word))
}

/// Describes an unexpected first line. Only the first line of one of Quorate's formats is quoted.
pub(crate) fn first_line(line: &str) -> String {
    if line.starts_with("quorate-") || line.starts_with("c2sp.org/") {
        format!("{:?}", value(line))
    } else {
        "unknown text (not shown, as it may be a secret)".to_owned()
    }
}

/// Returns a TOML or JSON parser's error on one line, without the source line that it displays and
/// with its quoted values masked.
#[must_use]
pub fn parser_message(error: &dyn Display) -> String {
    let is_source = |line: &&str| {
        line.trim_start_matches(|c: char| c == ' ' || c.is_ascii_digit()).starts_with('|')
    };
    let message = error.to_string();
    let lines = message.lines().filter(|line| !line.trim().is_empty() && !is_source(line));
    let message = lines.map(str::trim).collect::<Vec<_>>().join(": ");
    // The names that serde lists as expected are the program's own, and a path follows the quotes.
    let found = message.rfind(", expected ").map_or(message.as_str(), |at| &message[..at]);
    let (quoted, rest) = message.split_at(found.rfind(['`', '"']).unwrap_or(0));
    value(quoted) + rest
}

/// Masks private keys in PEM or bare PKCS#8 form and nothing else, so it suits a whole message.
///
/// This catches a key that was given in place of a path or a name.
#[must_use]
pub fn private_keys(message: &str) -> String {
    let mut kept = String::with_capacity(message.len());
    let mut rest = message;
    while let Some((before, after)) = rest.split_once(PEM_LABEL) {
        kept.extend([before, PEM_LABEL]);
        rest = after;
        if before.rsplit("-----").next().is_some_and(|label| label.starts_with("BEGIN")) {
            kept.push_str(HIDDEN);
            rest = after.find("-----END").map_or("", |at| &after[at..]);
        }
    }
    kept.push_str(rest);
    mask_runs(&kept, |run| PKCS8_STARTS.iter().any(|start| run.contains(start)))
}

/// Returns whether a part of a name is a lower-case word, a number, or as short as `v1`.
fn is_word(part: &str) -> bool {
    let all = |test: fn(&u8) -> bool| part.as_bytes().iter().all(test);
    part.len() <= 3
        || (part.len() <= 20 && (all(u8::is_ascii_lowercase) || all(u8::is_ascii_digit)))
}

/// Replaces each secret run of the characters of base64 and its URL-safe variant.
fn mask_runs(text: &str, is_secret: impl Fn(&str) -> bool) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"+/=-_".contains(c);
    let mut masked = String::with_capacity(text.len());
    for piece in text.split_inclusive(is_separator) {
        let run = piece.strip_suffix(is_separator).unwrap_or(piece);
        masked.extend([if is_secret(run) { HIDDEN } else { run }, &piece[run.len()..]]);
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "MC4CAQAwBQYDK2VwBCIEIJ1hsZ3v/VpguoRK9JLsLMREScVpezJpGXA7rAMcrn9g";

    #[test]
    fn keys_and_tokens_are_masked_and_names_are_not() {
        for secret in [KEY, &KEY[22..], "9d61b19deffd5a60ba844af492ec2cc4", "nWGxne_9WmC6-hEr0kuw"]
        {
            assert_eq!(value(&format!("é = \"{secret}\"")), "é = \"[hidden]\"");
        }
        for name in ["connections_per_address", "quorate-proposal/v1", "1790000000000 n1.example"] {
            assert_eq!(value(name), name);
        }
    }

    #[test]
    fn a_parser_error_keeps_its_position_and_hint_but_not_the_input() {
        let toml = "TOML parse error at line 1, column 8\n  |\n1 | hunter2\n  |  ^\nexpected `=`\n";
        assert_eq!(parser_message(&toml), "TOML parse error at line 1, column 8: expected `=`");
        let json = format!("unknown field `{KEY}`, expected `recoveryTimeObjective`");
        let masked = "unknown field `[hidden]`, expected `recoveryTimeObjective`";
        assert_eq!(parser_message(&json), masked);
    }

    #[test]
    fn private_keys_are_masked_in_a_message_and_digests_are_not() {
        let pem = "-----BEGIN EC PRIVATE KEY-----\nabc\ndef\n-----END EC PRIVATE KEY-----: no file";
        let masked = "-----BEGIN EC PRIVATE KEY-----[hidden]-----END EC PRIVATE KEY-----: no file";
        assert_eq!(private_keys(pem), masked);
        assert_eq!(private_keys(&format!("{KEY}: no file")), "[hidden]: no file");
        let digest = "sha256:9d61b19deffd5a60ba844af492ec2cc4";
        assert_eq!(private_keys(digest), digest);
    }
}
