//! The configuration of a daemon: a TOML file, and the `QUORATE__…` variables that override it.
//!
//! No value is converted to another type, so `30.000` is not taken for 30 ms, nor `"on"` for 1.
//! Errors name the key, and repeat no line of the file, which may turn out to be a secret.

use std::path::Path;

use quorate_attest::redact;
use serde::de::DeserializeOwned;
use toml::{Table, Value};

use crate::file;

/// Two underscores stand between the parts, because Kubernetes injects `QUORATE_PORT` and the like.
const PREFIX: &str = "QUORATE__";
const SEPARATOR: &str = "__";

/// Parses the file at `path`.
///
/// # Errors
/// It is unreadable, empty or not TOML. The text does not name the path.
pub fn read(path: &Path) -> Result<Table, String> {
    let text = file::read_edited(path, file::TEXT_BYTES_MAX).map_err(|why| why.to_string())?;
    if text.trim().is_empty() {
        return Err("it is empty; copy it again from the folder that `quorate init` wrote".into());
    }
    text.parse().map_err(|why| redact::parser_message(&why))
}

/// Applies this process's `QUORATE__…` variables to `settings`, and converts the result.
///
/// # Errors
/// As [`convert`].
pub fn with_overrides<T: DeserializeOwned>(mut settings: Table) -> Result<T, String> {
    for (name, text) in std::env::vars_os() {
        if let Some(path) = name.to_str().and_then(|name| name.strip_prefix(PREFIX)) {
            let text = text.to_str().ok_or_else(|| format!("{PREFIX}{path} is not UTF-8"))?;
            set(&mut settings, &path.to_lowercase(), text);
        }
    }
    convert(settings.into())
}

/// Converts a part of the settings.
///
/// # Errors
/// A key is unknown or missing, or its value has another type.
pub fn convert<T: DeserializeOwned>(value: Value) -> Result<T, String> {
    value.try_into().map_err(|why| redact::parser_message(&why))
}

fn set(table: &mut Table, path: &str, text: &str) {
    if let Some((name, rest)) = path.split_once(SEPARATOR) {
        let mut inner = match table.remove(name) {
            Some(Value::Table(inner)) => inner,
            Some(_) | None => Table::new(),
        };
        set(&mut inner, rest, text);
        table.insert(name.to_owned(), inner.into());
        return;
    }
    // A variable has no quotes, so only the file can show that a name such as 1 is no number.
    let is_text = table.get(path).is_some_and(Value::is_str);
    let is_scalar = |value: &Value| value.is_integer() || value.is_float() || value.is_bool();
    let parsed = text.parse::<Value>().ok().filter(|value| !is_text && is_scalar(value));
    table.insert(path.to_owned(), parsed.unwrap_or_else(|| text.into()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_override_is_a_number_or_a_truth_value_unless_it_replaces_a_string() {
        let mut settings: Table = "member = 'n1'\nprobe = { failures = 3 }".parse().unwrap();
        for (path, text) in [
            ("member", "1"),
            ("listen", "0.0.0.0:7700"),
            ("probe__timeout_ms", "500"),
            ("adapter__host__clean", "true"),
        ] {
            set(&mut settings, path, text);
        }
        let expected = "member = '1'\nlisten = '0.0.0.0:7700'\n\
                        probe = { failures = 3, timeout_ms = 500 }\nadapter.host.clean = true";
        assert_eq!(settings, expected.parse().unwrap());
    }
}
