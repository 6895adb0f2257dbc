//! A copy of the notification settings, with their secrets, for a coordinator that joins.

use std::{collections::BTreeMap, path::Path};

use quorate_platform::file;
use quorate_proto::inspection::causes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::settings::{ALERTMANAGER_TOKEN_FILE, SIGNING_KEY_FILE, Settings};
use crate::runtime::config::Config;

/// The keys whose values name files.
const FILE_KEYS: [&str; 7] = [
    "ca",
    "previous_signing_key",
    "routing_key_file",
    "secret_file",
    "signing_key",
    "token_file",
    "url_file",
];

/// `quorate-sinks/v1`.
#[derive(Serialize, Deserialize)]
pub struct SinksCopy {
    /// [`Self::FORMAT`].
    pub format: String,
    /// The tables of [`Self::TABLES`]. They name only files of `files`.
    pub tables: Map<String, Value>,
    /// The text of each file, by its name in the coordinator's folder.
    pub files: BTreeMap<String, String>,
}

impl SinksCopy {
    /// The name of the format.
    pub const FORMAT: &'static str = "quorate-sinks/v1";
    /// The tables of a coordinator's configuration that a copy may hold.
    pub const TABLES: [&'static str; 2] = ["notify", "alertmanager"];

    /// Returns whether a copy can have a file of this name. None replaces a coordinator's own keys.
    pub fn may_hold(name: &str) -> bool {
        name == SIGNING_KEY_FILE
            || (!name.contains('/')
                && name.split_once('.').is_some_and(|(table, _)| Self::TABLES.contains(&table)))
    }

    fn add_file(&mut self, name: &str, path: &Path) -> Result<(), String> {
        let text = file::read(path, file::PEM_BYTES_MAX).and_then(|bytes| file::decode(&bytes));
        let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
        self.files.insert(name.to_owned(), text);
        Ok(())
    }

    /// Adds the files that `table` names, and renames each after its key.
    fn add_files(&mut self, table: &mut Value, prefix: &str, base: &Path) -> Result<(), String> {
        for (key, value) in table.as_object_mut().into_iter().flatten() {
            let name = format!("{prefix}.{key}");
            if let Some(path) = value.as_str().filter(|_| FILE_KEYS.contains(&key.as_str())) {
                self.add_file(&name, &base.join(path))?;
                *value = Value::String(name);
            } else {
                self.add_files(value, &name, base)?;
            }
        }
        Ok(())
    }
}

impl Settings {
    /// Reads the configuration file and its secrets again, and returns them as a [`SinksCopy`] in JSON.
    pub fn export(&self) -> Result<Vec<u8>, String> {
        serde_json::to_vec(&self.copy()?).map_err(|error| error.to_string())
    }

    /// Like [`Self::export`], with only the commands of the sinks, which operators pin for a new host.
    pub(crate) fn export_commands(&self) -> Result<Vec<u8>, String> {
        let SinksCopy { format, tables, .. } = self.copy()?;
        let sinks = tables.get("notify").and_then(|notify| notify["sinks"].as_object());
        let command = |(name, sink): (&String, &Value)| {
            Some((name.clone(), json!({ "command": sink.get("command")? })))
        };
        let sinks = Map::from_iter(sinks.into_iter().flatten().filter_map(command));
        let tables = Map::from_iter([("notify".to_owned(), json!({ "sinks": sinks }))]);
        let copy = SinksCopy { format, tables, files: BTreeMap::new() };
        serde_json::to_vec(&copy).map_err(|error| error.to_string())
    }

    fn copy(&self) -> Result<SinksCopy, String> {
        let mut copy = SinksCopy {
            format: SinksCopy::FORMAT.to_owned(),
            tables: Map::new(),
            files: BTreeMap::new(),
        };
        if let Some(path) = &self.path {
            let base = file::parent(path);
            let mut document: Map<String, Value> =
                Config::document(path).map_err(|error| causes(&error))?;
            for name in SinksCopy::TABLES {
                let Some(mut table) = document.remove(name) else { continue };
                copy.add_files(&mut table, name, base)?;
                copy.tables.insert(name.to_owned(), table);
            }
            for name in [SIGNING_KEY_FILE, ALERTMANAGER_TOKEN_FILE] {
                if base.join(name).exists() {
                    copy.add_file(name, &base.join(name))?;
                }
            }
        }
        Ok(copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_in_utf16_is_copied_as_text() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        std::fs::write(&path, b"\xff\xfea\0b\0").unwrap();
        let mut copy =
            SinksCopy { format: String::new(), tables: Map::new(), files: BTreeMap::new() };
        copy.add_file("token", &path).unwrap();
        assert_eq!(copy.files["token"], "ab");
    }
}
