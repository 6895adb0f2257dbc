//! The `include` key: a second file with the tables that describe the guarded system.
//!
//! A table of the main file replaces the included table of the same name whole. Merging key by key
//! would combine half of one start command's settings with half of another's.

use std::path::Path;

use quorate_attest::redact;
use quorate_platform::settings;
use toml::{Table, Value};

use super::ConfigError;
use super::moved::{self, Moved};

/// The tables that an included file may hold.
const TABLES: [&str; 3] = ["member_process", "gate", ADAPTERS];
/// The table whose entries, `[adapter.NAME]`, are replaced one by one.
const ADAPTERS: &str = "adapter";

/// Parses a file of settings, if it exists.
pub type Read<'a> = &'a dyn Fn(&Path) -> Result<Option<Table>, String>;

/// Completes the `main` settings at `path` by the file that they include, and by a move of the data.
pub(super) fn merge(
    path: &Path,
    main: Result<Table, String>,
    read: Read<'_>,
) -> Result<Table, ConfigError> {
    let mut main = with_included(path, main.map_err(|why| unreadable(path, why))?, read)?;
    let path = path.with_file_name(moved::FILE);
    let moved =
        read(&path).and_then(|it| it.map(|it| settings::convert::<Moved>(it.into())).transpose());
    let moved = moved.map_err(|why| unreadable(&path, why))?;
    let written = main.get("gate").and_then(|gate| gate.get("directory")?.as_str());
    if let Some(moved) = moved.filter(|moved| Some(moved.from.as_str()) == written) {
        let tables = main.iter_mut().filter(|(key, _)| TABLES.contains(&key.as_str()));
        tables.for_each(|(_, table)| moved.apply(table));
    }
    Ok(main)
}

fn with_included(path: &Path, mut main: Table, read: Read<'_>) -> Result<Table, ConfigError> {
    let Some(name) = main.get("include") else { return Ok(main) };
    let no_name = || unreadable(path, "`include` must be a file's name in quotes".to_owned());
    let name = name.as_str().ok_or_else(no_name)?.to_owned();
    let included = path.parent().unwrap_or(Path::new(".")).join(&name);
    let refused = |why: String| ConfigError::Name { key: "include", value: name.clone(), why };
    let Some(tables) = read(&included).map_err(|why| unreadable(&included, why))? else {
        return Err(refused(format!(
            "there is no file {}; copy it from the folder that `quorate init` wrote",
            included.display()
        )));
    };
    for (key, value) in tables {
        if !TABLES.contains(&key.as_str()) {
            let key = redact::value(&key);
            return Err(refused(format!(
                "it sets {key}, but may hold only [member_process], [gate] and [adapter.NAME]; \
                 move {key} to {}",
                path.display()
            )));
        }
        let Value::Table(table) = value else {
            return Err(unreadable(&included, format!("`{key}` must be a table")));
        };
        match main.get_mut(&key) {
            None => drop(main.insert(key, table.into())),
            Some(Value::Table(own)) if key == ADAPTERS => {
                for (adapter, table) in table {
                    own.entry(adapter).or_insert(table);
                }
            }
            Some(_) => {}
        }
    }
    Ok(main)
}

/// Builds the error for a file that is missing or cannot be parsed.
pub(super) fn unreadable(path: &Path, why: String) -> ConfigError {
    let path = path.to_owned();
    if path.exists() { ConfigError::Read { path, why } } else { ConfigError::Missing { path } }
}
