//! The formats of a deny list: a list in YAML or JSON, or a file with one key on each line.

use std::path::Path;

use super::yaml;
use crate::nostr::is_pubkey;

/// The list in nostream's `settings.yaml`.
const KEY_DEFAULT: &str = "limits.event.pubkey.blacklist";

#[derive(Debug, Clone)]
pub(super) enum Format {
    /// The list under this dotted path.
    Yaml(String),
    /// Keys and comments, which begin with `#`.
    Lines,
}

impl Format {
    pub(super) fn of(file: &Path, key: Option<&str>) -> Result<Self, &'static str> {
        let is_yaml =
            file.extension().is_some_and(|it| it == "yaml" || it == "yml" || it == "json");
        match key.or(is_yaml.then_some(KEY_DEFAULT)) {
            Some(key) if key.split('.').any(str::is_empty) => {
                Err("write the names that lead to the list, with dots between them")
            }
            Some(key) => Ok(Self::Yaml(key.to_owned())),
            None => Ok(Self::Lines),
        }
    }

    /// Returns the entries in their order. No error quotes the text, which may hold secrets.
    pub(super) fn entries(&self, text: &str) -> Result<Vec<String>, String> {
        if let Self::Yaml(key) = self {
            return yaml::entries(text, key);
        }
        let lines = text.lines().map(entry_of).zip(1..).filter(|(entry, _)| !entry.is_empty());
        let check = |(entry, number): (&str, usize)| match is_pubkey(entry) {
            true => Ok(entry.to_owned()),
            false => Err(format!(
                "line {number} is not a key of 64 lower-case hexadecimal digits; correct it, or set \
                 `key` if the file is YAML or JSON"
            )),
        };
        lines.map(check).collect()
    }

    /// Returns `text` with `entry` at the end of its list.
    pub(super) fn add(&self, text: &str, entry: &str) -> Result<String, String> {
        if let Self::Yaml(key) = self {
            return yaml::add(text, key, entry);
        }
        let newline = yaml::newline(text);
        let gap = if text.is_empty() || text.ends_with('\n') { "" } else { newline };
        Ok(format!("{text}{gap}{entry}{newline}"))
    }

    /// Returns `text` without `entry`, however often it is listed.
    pub(super) fn remove(&self, text: &str, entry: &str) -> Result<String, String> {
        match self {
            Self::Yaml(key) => yaml::remove(text, key, entry),
            Self::Lines => {
                Ok(text.split_inclusive('\n').filter(|line| entry_of(line) != entry).collect())
            }
        }
    }
}

fn entry_of(line: &str) -> &str {
    line.split('#').next().unwrap_or_default().trim_start_matches('\u{feff}').trim()
}
