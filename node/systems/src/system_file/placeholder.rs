//! The placeholders of a system file, and their values.

use std::collections::BTreeMap;

use quorate_member::profile::HostPort;

use super::values::FileValues;

/// The placeholders of a path or of a unit's name.
pub(super) const OF_NAMES: &[&str] = OF_JOIN.split_at(2).0;
/// Those of the probe, which also runs against the other members.
pub(super) const OF_PROBE: &[&str] = OF_JOIN.split_at(5).0;
/// Those of every other command.
pub(super) const OF_MEMBER: &[&str] = OF_JOIN.split_at(9).0;
/// Those of `[join]`.
pub(super) const OF_JOIN: &[&str] = ALL.split_at(1).1;
/// Those of `[test] write`.
pub(super) const OF_WRITE: &[&str] = ALL.split_at(10).0;
/// The one that only the commands of `[relist]` have.
pub(super) const LIST: &str = "list";
/// Those whose value is a number.
pub(super) const NUMBERS: &[&str] = &["port", "survivor_port", "key"];

/// Every other built-in placeholder, in an order that makes each list above but the numbers a slice.
pub(super) const ALL: &[&str] = &[
    "key",
    "member",
    "cluster",
    "host",
    "port",
    "address",
    "data",
    "members",
    "hosts",
    "addresses",
    "survivor",
    "survivor_port",
    "survivor_address",
];

/// The statements of awk that can stand alone in braces.
const AWK: &[&str] =
    &["print", "printf", "exit", "next", "nextfile", "getline", "break", "continue", "return"];

/// A mistake in the text of one setting.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mistake {
    /// The text at fault, by which its line is found. It may be empty.
    pub(super) at: String,
    /// The cause and the remedy.
    pub(super) why: String,
}

impl Mistake {
    pub(super) fn new(why: impl Into<String>) -> Self {
        Self { at: String::new(), why: why.into() }
    }

    pub(super) fn of_placeholder(name: &str, why: &str) -> Self {
        Self { at: format!("{{{name}}}"), why: format!("{{{name}}} {why}") }
    }
}

/// Returns the placeholder with which `rest` starts. The braces of other languages are none.
pub(super) fn placeholder_at<'a>(
    before: &str,
    rest: &'a str,
    allowed: &[&str],
) -> Result<Option<&'a str>, Mistake> {
    let Some(inner) = rest.strip_prefix('{') else { return Ok(None) };
    let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
    let (name, after) = inner.split_at(inner.find(|it| !is_of_name(it)).unwrap_or(inner.len()));
    let is_name = name.len() > 1 && name.starts_with(|it: char| it.is_ascii_alphabetic());
    if !is_name || !after.starts_with('}') || before.ends_with('$') {
        return Ok(None);
    }
    let is_doubled = before.ends_with('{') && after.starts_with("}}");
    let here = || allowed.iter().map(|it| format!("{{{it}}}")).collect::<Vec<_>>().join(" ");
    let why = match allowed.iter().chain(ALL).find(|known| **known == name) {
        Some(_) if is_doubled => "takes one pair of braces; remove the outer pair".to_owned(),
        Some(known) if allowed.contains(known) => return Ok(Some(name)),
        Some(_) => format!("has no value here; this setting may use {}", here()),
        None if is_doubled || before.ends_with(['%', '@', '^']) || AWK.contains(&name) => {
            return Ok(None);
        }
        None => match nearest(name, allowed) {
            Some(near) => format!("is not a placeholder; did you mean {{{near}}}?"),
            None => format!(
                "is not a placeholder; use one of {}, or write {{ {name} }} if the braces belong \
                 to the command",
                here()
            ),
        },
    };
    Err(Mistake::of_placeholder(name, &why))
}

/// Returns the one of `known` for which `word` is probably a typing mistake.
pub(super) fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    let word = word.to_ascii_lowercase().replace('-', "_");
    let is_start = |it: &str| word.starts_with(it) || word.len() > 2 && it.starts_with(&word);
    let near = known.iter().map(|it| (strsim::levenshtein(&word, it), *it));
    near.filter(|(edits, it)| *edits <= 2 || is_start(it)).min().map(|(_, it)| it)
}

/// The values of the placeholders for one member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Values(BTreeMap<&'static str, String>);

impl Values {
    /// Returns the values that name a member.
    pub fn new(cluster: &str, member: &str) -> Self {
        Self::default().with("cluster", cluster).with("member", member)
    }

    /// Adds the member's client address.
    #[must_use]
    pub fn at(self, address: &HostPort) -> Self {
        self.with("host", &address.host).with("port", address.port).with("address", address)
    }

    /// Adds the member's data directory.
    #[must_use]
    pub fn with_data(self, directory: &str) -> Self {
        self.with("data", directory)
    }

    /// Adds the names and client addresses of all members, its own included.
    #[must_use]
    pub fn among(self, members: impl IntoIterator<Item = (String, HostPort)>) -> Self {
        let all: BTreeMap<String, HostPort> = members.into_iter().collect();
        let list = |word: fn((&String, &HostPort)) -> String| {
            all.iter().map(word).collect::<Vec<_>>().join(",")
        };
        self.with("members", list(|(name, _)| name.clone()))
            .with("hosts", list(|(_, address)| address.host.clone()))
            .with("addresses", list(|(_, address)| address.to_string()))
    }

    /// Adds the key of a test write.
    #[must_use]
    pub fn with_key(self, key: u64) -> Self {
        self.with("key", key)
    }

    /// Adds the address of the member through which another one joins.
    pub(super) fn with_survivor(self, address: &HostPort) -> Self {
        self.with("survivor", &address.host)
            .with("survivor_port", address.port)
            .with("survivor_address", address)
    }

    pub(super) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.0.insert(name, value.to_string());
        self
    }

    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

/// Text with placeholders that no shell reads: a path, a name or one argument.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Text(Vec<(String, Option<String>)>, FileValues);

impl Text {
    pub(super) fn parse(text: &str, allowed: &[&str]) -> Result<Self, Mistake> {
        let (mut pieces, mut from) = (Vec::new(), 0);
        for (at, _) in text.match_indices('{') {
            if let Some(name) = placeholder_at(&text[..at], &text[at..], allowed)? {
                pieces.push((text[from..at].to_owned(), Some(name.to_owned())));
                from = at + name.len() + 2;
            }
        }
        pieces.push((text[from..].to_owned(), None));
        Ok(Self(pieces, FileValues::default()))
    }

    pub(super) fn with_values(self, own: &FileValues) -> Self {
        Self(self.0, own.clone())
    }

    pub(super) fn fill(&self, values: &Values) -> String {
        let pieces = self.0.iter();
        pieces
            .flat_map(|(text, name)| {
                [text.as_str(), name.as_ref().map_or("", |it| self.1.get(it, values))]
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_not_searched_for_placeholders() {
        let values = Values::new("{member}", "n1");
        let text = Text::parse("/{cluster}/{member}/${member}", OF_NAMES).unwrap();
        assert_eq!(text.fill(&values), "/{member}/n1/${member}");
    }

    #[test]
    fn a_wrong_placeholder_is_refused_with_its_remedy() {
        for (text, remedy) in [
            ("{hots}", "did you mean {host"),
            ("{HOST}", "did you mean {host}?"),
            ("{data_dir}", "did you mean {data}?"),
            ("{state}", "write { state }"),
            ("{{host}}", "one pair of braces"),
            ("{key}", "has no value here"),
            ("{survivor}", "has no value here"),
        ] {
            let why = Text::parse(text, OF_MEMBER).unwrap_err().why;
            assert!(why.contains(remedy), "{text}: {why}");
        }
    }

    #[test]
    fn a_write_and_a_join_add_their_own_placeholders_to_a_members() {
        assert_eq!(OF_NAMES, ["member", "cluster"]);
        assert_eq!(OF_WRITE, [&["key"][..], OF_MEMBER].concat());
        let survivor = ["survivor", "survivor_port", "survivor_address"];
        assert_eq!(OF_JOIN, [OF_MEMBER, &survivor[..]].concat());
    }
}
