//! The line of each key of the file, and the failures that name one.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use quorate_attest::redact;
use toml::de::DeTable;

use crate::failure::Failure;

/// The positions in one text.
#[derive(Debug, Clone)]
pub(super) struct Lines {
    path: PathBuf,
    /// The offsets of the line ends.
    ends: Vec<usize>,
    /// The offset of each key, by the names that lead to it.
    keys: BTreeMap<Vec<String>, usize>,
}

impl Lines {
    /// Indexes `text`, and refuses it unless it is TOML.
    pub(super) fn new(text: &str, path: &Path) -> Result<Self, Failure> {
        let ends = text.match_indices('\n').map(|(at, _)| at).collect();
        let mut lines = Self { path: path.to_owned(), ends, keys: BTreeMap::new() };
        let document = DeTable::parse(text).map_err(|error| lines.unparsed(&error))?;
        lines.index(&[], document.get_ref());
        Ok(lines)
    }

    /// The parser limits the depth of `table`.
    fn index(&mut self, above: &[String], table: &DeTable<'_>) {
        for (key, value) in table {
            let names = [above, &[key.get_ref().to_string()]].concat();
            if let Some(inner) = value.get_ref().as_table() {
                self.index(&names, inner);
            }
            self.keys.insert(names, key.span().start);
        }
    }

    fn at(&self, offset: usize) -> usize {
        self.ends.partition_point(|end| *end < offset) + 1
    }

    fn offset(&self, key: &[&str]) -> usize {
        let mut names = Vec::from_iter(key.iter().map(ToString::to_string));
        while !self.keys.contains_key(&names) && names.pop().is_some() {}
        self.keys.get(&names).copied().unwrap_or_default()
    }

    pub(super) fn has(&self, key: &[&str]) -> bool {
        self.keys.keys().any(|names| names == key)
    }

    /// Returns the line of `key`, or else that of the nearest table around it.
    pub(super) fn of(&self, key: &[&str]) -> usize {
        self.at(self.offset(key))
    }

    /// Returns the `entries` of `table` in the order in which they are written.
    pub(super) fn in_order<T>(
        &self,
        table: &[&str],
        entries: impl IntoIterator<Item = (String, T)>,
    ) -> Vec<(String, T)> {
        let mut entries = Vec::from_iter(entries);
        entries.sort_by_cached_key(|(name, _)| self.offset(&[table, &[name.as_str()]].concat()));
        entries
    }

    pub(super) fn refuse_at(&self, line: usize, why: impl Display) -> Failure {
        // The cause may quote the file, whose text must not steer a terminal.
        let printable =
            |c: char| if c.is_control() { c.escape_debug().collect() } else { c.into() };
        let why =
            why.to_string().trim_end().chars().map(printable).collect::<Vec<String>>().concat();
        Failure::config(format!("{}, line {line}: {why}", self.path.display()))
            .with("line", line)
            .with("cause", why)
    }

    pub(super) fn refuse(&self, key: &[&str], why: impl Display) -> Failure {
        self.refuse_at(self.of(key), why)
    }

    pub(super) fn unparsed(&self, error: &toml::de::Error) -> Failure {
        let line = self.at(error.span().unwrap_or_default().start);
        self.refuse_at(line, redact::parser_message(&error.message()))
    }

    /// Returns the failure for a complaint of a checker that knows no lines. It points to the innermost
    /// key in `tables` that the complaint names, or else to the first table.
    pub(super) fn blame(&self, tables: &[&[&str]], why: impl Display) -> Failure {
        let why = why.to_string();
        // Serde goes on to list the keys that it knows.
        let unknown = why.split_once("unknown field `").and_then(|(_, rest)| rest.split_once('`'));
        let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
        let words = match unknown {
            Some((key, _)) => vec![key],
            None => why.split(|c| !is_word(c)).collect(),
        };
        let mut named = Vec::new();
        for table in tables {
            for (names, offset) in &self.keys {
                let is_inside = names.iter().take(table.len()).eq(table.iter());
                let inner = names.get(table.len()..).filter(|_| is_inside).unwrap_or_default();
                let position = |name: &String| words.iter().position(|word| word == name);
                if let Some(first) = inner.last().and_then(position) {
                    let count = inner.iter().filter_map(position).count();
                    named.push((std::cmp::Reverse(count), first, *offset));
                }
            }
        }
        let best = named.into_iter().min_by_key(|(count, first, _)| (*count, *first));
        let otherwise = || self.offset(tables.first().copied().unwrap_or_default());
        self.refuse_at(self.at(best.map_or_else(otherwise, |(_, _, offset)| offset)), &why)
    }
}
