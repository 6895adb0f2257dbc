//! Verification of evidence that a peer misbehaved: the table `[evidence]`.
//!
//! The check is independent of the adapter that enforces a ban. It trusts only this agent's
//! configuration and its own node, never the submitter or a coordinator.

pub(crate) mod chain;
pub(crate) mod hook;

use std::path::PathBuf;

use quorate_attest::id::MemberId;
use quorate_member::transport::AccessInvalid;
use serde::Deserialize;

use self::chain::ValidatorLine;

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Format {
    Neo,
    Cometbft,
    Exec,
}

/// The table `[evidence]` as it is written.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EvidenceTable {
    pub(crate) format: Format,
    rpc: Option<String>,
    tls: Option<toml::Value>,
    auth: Option<toml::Value>,
    validators: Option<Vec<ValidatorLine>>,
    max_age_blocks: Option<u64>,
    pub(crate) command: Option<Vec<String>>,
    pub(crate) directory: Option<PathBuf>,
}

/// Misbehaviour that evidence proves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offence {
    /// Identifies the misbehaviour among those of one target, however the evidence is encoded.
    pub id: String,
    /// A description for the log.
    pub detail: String,
}

impl EvidenceTable {
    /// Returns each listed validator with its key, which is not checked here.
    pub(crate) fn validators(&self) -> impl Iterator<Item = (MemberId, String)> {
        let lines = self.validators.iter().flatten();
        lines.filter_map(|line| Some((line.member.parse().ok()?, line.key.clone())))
    }

    /// Refuses a key that the format does not read.
    pub(crate) fn check_keys(&self) -> Result<(), AccessInvalid> {
        let unread = match self.format {
            Format::Neo | Format::Cometbft => {
                vec![("command", self.command.is_some()), ("directory", self.directory.is_some())]
            }
            Format::Exec => vec![
                ("rpc", self.rpc.is_some()),
                ("tls", self.tls.is_some()),
                ("auth", self.auth.is_some()),
                ("validators", self.validators.is_some()),
                ("max_age_blocks", self.max_age_blocks.is_some()),
            ],
        };
        match unread.into_iter().find(|(_, is_set)| *is_set) {
            Some((key, _)) => Err(invalid(key, "...", "this format does not use it; remove it")),
            None => Ok(()),
        }
    }
}

pub(crate) fn invalid(key: &'static str, value: &str, why: impl Into<String>) -> AccessInvalid {
    AccessInvalid { key, value: value.to_owned(), why: why.into() }
}
