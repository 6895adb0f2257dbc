//! The flags of `init` that describe a guarded system.

use std::collections::BTreeMap;

use quorate_attest::id::MemberId;
use serde_json::Value;
use thiserror::Error;

/// The values of the flags that were given, by name, such as `--data-dir`.
#[derive(Debug, Clone, Default)]
pub struct Flags(BTreeMap<String, Vec<String>>);

impl Flags {
    /// Reads a serialised struct, in which the field `data_dir` is the flag `--data-dir`. Nested
    /// structs are flattened.
    pub fn new(fields: &Value) -> Self {
        let mut flags = Self::default();
        flags.add("", fields);
        flags
    }

    fn add(&mut self, flag: &str, value: &Value) {
        match value {
            Value::Null | Value::Bool(false) => {}
            Value::Object(fields) => {
                for (field, value) in fields {
                    self.add(&format!("--{}", field.replace('_', "-")), value);
                }
            }
            Value::Array(values) => values.iter().for_each(|value| self.add(flag, value)),
            Value::String(_) | Value::Number(_) | Value::Bool(true) => {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                self.0.entry(flag.to_owned()).or_default().push(text);
            }
        }
    }

    /// Returns the names of the given flags.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns whether `flag` was given.
    pub fn has(&self, flag: &str) -> bool {
        self.0.contains_key(flag)
    }

    /// Returns all values of `flag`.
    pub fn list(&self, flag: &str) -> &[String] {
        self.0.get(flag).map_or(&[], Vec::as_slice)
    }

    /// Returns the value of `flag`, if it was given.
    pub fn get(&self, flag: &str) -> Option<String> {
        self.list(flag).first().cloned()
    }

    /// Returns a path with `{member}` filled in. It is absolute, because the agent runs in another
    /// directory.
    pub fn path(&self, flag: &str, member: &MemberId) -> Result<Option<String>, FlagError> {
        let Some(given) = self.get(flag) else { return Ok(None) };
        let refused = |why: &str| FlagError::new(format!("{flag} {given}: {why}"));
        let path = given.replace("{member}", member.as_str());
        if path.contains(['{', '}']) {
            return Err(refused("the only placeholder in a path is {member}"));
        }
        let path = std::path::absolute(path).map_err(|error| refused(&error.to_string()))?;
        path.into_os_string().into_string().map(Some).map_err(|_| refused("the path is not UTF-8"))
    }
}

/// A mistake in the flags.
#[derive(Debug, Error)]
#[error("{message}")]
pub struct FlagError {
    message: String,
    /// The next step.
    pub help: Option<String>,
}

impl FlagError {
    /// Returns an error that names no next step.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), help: None }
    }

    /// Adds the next step.
    pub fn help(self, help: impl Into<String>) -> Self {
        Self { help: Some(help.into()), ..self }
    }
}
