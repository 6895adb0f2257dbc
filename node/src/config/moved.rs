//! The file `moved.toml`, by which an agent follows its member's data to another directory.
//!
//! `quorate up` writes the settings anew from a description that all hosts share, while a move happens on
//! one host at a time. So the move is kept apart, and has no effect once the settings name the new place.

use std::path::Path;

use serde::{Deserialize, Serialize};
use toml::Value;

/// The name of the file, beside the agent's configuration.
pub const FILE: &str = "moved.toml";

/// One move.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Moved {
    /// The directory that the settings name.
    pub from: String,
    /// The directory that the member uses.
    pub to: String,
}

impl Moved {
    /// Changes every path in `value` that lies in the former directory.
    pub(super) fn apply(&self, value: &mut Value) {
        match value {
            Value::String(text) => {
                if let Ok(rest) = Path::new(text).strip_prefix(&self.from) {
                    let path = Path::new(&self.to).join(rest);
                    *text = path.components().as_path().to_string_lossy().into_owned();
                }
            }
            Value::Array(all) => all.iter_mut().for_each(|it| self.apply(it)),
            Value::Table(all) => all.iter_mut().for_each(|(_, it)| self.apply(it)),
            Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => {}
        }
    }
}
