//! The setting `synchronous_standby_names`.

use std::fmt;

use quorate_attest::id::MemberId;

/// The standbys for which a commit waits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SynchronousSet {
    is_quorum: bool,
    /// How many of them must confirm a commit.
    pub(super) count: usize,
    names: Vec<String>,
}

impl SynchronousSet {
    /// Returns the set in which any one of `members` confirms a commit.
    pub(super) fn any_of<'a>(members: impl Iterator<Item = &'a MemberId>) -> Self {
        Self { is_quorum: true, count: 1, names: members.map(ToString::to_string).collect() }
    }

    /// Parses a value that the server has accepted. An empty one is `None`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (mut head, mut words, mut word, mut is_quoted) =
            (None, Vec::new(), String::new(), false);
        let mut letters = text.chars().chain([' ']).peekable();
        while let Some(letter) = letters.next() {
            if letter == '"' && !(is_quoted && letters.next_if_eq(&'"').is_some()) {
                is_quoted = !is_quoted;
            } else if is_quoted || !(letter.is_whitespace() || "(),".contains(letter)) {
                word.push(letter);
            } else {
                words.extend((!word.is_empty()).then(|| std::mem::take(&mut word)));
                if letter == '(' {
                    head = Some(std::mem::take(&mut words));
                }
            }
        }
        let head = head.unwrap_or_default();
        let is_quorum = head.iter().any(|word| word.eq_ignore_ascii_case("any"));
        let count = head.last().and_then(|word| word.parse().ok()).unwrap_or(1);
        (!words.is_empty()).then_some(Self { is_quorum, count, names: words })
    }

    /// Returns a name that admits a consumer of WAL other than `members`: `*`, or an archiver's.
    pub(super) fn stranger(&self, members: &[MemberId]) -> Option<&str> {
        let is_member =
            |name: &str| members.iter().any(|it| name.eq_ignore_ascii_case(it.as_str()));
        self.names.iter().map(String::as_str).find(|name| !is_member(name))
    }

    /// Returns the set with all `members` after its own names, and without `*`.
    pub(super) fn with(mut self, members: &[MemberId]) -> Self {
        self.names.retain(|name| name != "*");
        for member in members {
            if !self.names.iter().any(|name| name.eq_ignore_ascii_case(member.as_str())) {
                self.names.push(member.to_string());
            }
        }
        self
    }

    /// Returns the set of exactly `members`.
    pub(super) fn only(&self, members: &[MemberId]) -> Self {
        Self { names: Vec::new(), ..*self }.with(members)
    }
}

impl fmt::Display for SynchronousSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.names.iter().map(|name| format!("\"{}\"", name.replace('"', "\"\"")));
        let method = if self.is_quorum { "ANY" } else { "FIRST" };
        write!(out, "{method} {} ({})", self.count, names.collect::<Vec<_>>().join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_the_set_gets_all_members_and_loses_the_wildcard() {
        let members = ["n1", "db-2"].map(|name| name.parse::<MemberId>().unwrap());
        assert_eq!(SynchronousSet::parse(" "), None);
        for (text, stranger, completed) in [
            ("ANY 1 (*)", Some("*"), r#"ANY 1 ("n1", "db-2")"#),
            ("*", Some("*"), r#"FIRST 1 ("n1", "db-2")"#),
            (r#"any 2("db-2",N1)"#, None, r#"ANY 2 ("db-2", "N1")"#),
            ("2 (n1, barman)", Some("barman"), r#"FIRST 2 ("n1", "barman", "db-2")"#),
            (r#"n1, "a ""(b""#, Some(r#"a "(b"#), r#"FIRST 1 ("n1", "a ""(b", "db-2")"#),
        ] {
            let set = SynchronousSet::parse(text).unwrap();
            assert_eq!(set.stranger(&members), stranger, "{text}");
            assert_eq!(set.with(&members).to_string(), completed);
        }
    }
}
