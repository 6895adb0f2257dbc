//! The failure that a command prints with `-o json`.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The parts of a failure that the operator reads.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Refusal {
    pub reason: String,
    pub message: String,
    pub help: String,
    pub metadata: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Envelope {
    error: Refusal,
}

impl Refusal {
    /// Reads the failure that ends `stderr`.
    pub(super) fn read(stderr: &str) -> Option<Self> {
        Some(serde_json::from_str::<Envelope>(stderr.lines().last()?).ok()?.error)
    }

    /// Returns the command of the verdict that `status` shows although the coordinators have no quorum.
    pub(super) fn first_command(&self) -> Option<&str> {
        self.metadata.iter().find(|(key, _)| key.starts_with("next.")).map(|(_, it)| it.as_str())
    }
}
