//! Verification of evidence that a peer misbehaved: the table `[evidence]`.
//!
//! The check is independent of the adapter that enforces a ban. It trusts only this agent's
//! configuration and its own node, never the submitter or a coordinator.

mod chain;
mod cometbft;
mod hook;
mod neo;

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::{Digest, Word};
use serde::Deserialize;

use self::chain::{Chain, ValidatorLine};
use self::cometbft::CometBft;
use self::neo::Neo;
use super::child::Program;
use crate::transport::AccessInvalid;

/// The file in the agent's data directory that lists the offences it has voted on.
const OFFENCES_FILE: &str = "offences.json";

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    Neo,
    Cometbft,
    Exec,
}

/// The table `[evidence]` as it is written.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EvidenceTable {
    format: Format,
    rpc: Option<String>,
    tls: Option<config::Value>,
    auth: Option<config::Value>,
    validators: Option<Vec<ValidatorLine>>,
    max_age_blocks: Option<u64>,
    command: Option<Vec<String>>,
    directory: Option<PathBuf>,
}

#[derive(Debug, Clone)]
enum Verifier {
    Neo(Chain<Neo>),
    CometBft(Chain<CometBft>),
    Hook(Program),
}

/// Misbehaviour that evidence proves.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Offence {
    /// Identifies the misbehaviour among those of one target, however the evidence is encoded.
    pub id: String,
    /// A description for the log.
    pub detail: String,
}

/// An agent's check of the evidence that a ban proposal names.
#[derive(Debug, Clone)]
pub struct EvidenceCheck {
    verifier: Verifier,
    offences: PathBuf,
}

impl EvidenceCheck {
    /// Validates the table. Relative paths start at `base`.
    pub(crate) fn new(
        table: EvidenceTable,
        base: &Path,
        data_dir: &Path,
    ) -> Result<Self, AccessInvalid> {
        table.check_keys()?;
        let verifier = match table.format {
            Format::Neo => Verifier::Neo(Chain::new(table, base)?),
            Format::Cometbft => Verifier::CometBft(Chain::new(table, base)?),
            Format::Exec => {
                let command = table.command.filter(|command| !command.is_empty());
                let why = "list the program that verifies evidence, and its arguments";
                let command = command.ok_or_else(|| invalid("command", "", why))?;
                let directory = table.directory.map(|directory| base.join(directory));
                Verifier::Hook(Program { command, directory })
            }
        };
        Ok(Self { verifier, offences: data_dir.join(OFFENCES_FILE) })
    }

    /// Returns the offence of `target` that the evidence with `digest` proves. `content` is its bytes,
    /// if a coordinator has them. It has no effect.
    ///
    /// # Errors
    /// The reason why it proves nothing, or cannot be verified within `deadline`.
    pub async fn verify(
        &self,
        target: &Word,
        (digest, content): (&Digest, Option<&[u8]>),
        deadline: Duration,
    ) -> Result<Offence, String> {
        let content = content.filter(|content| Digest::of(content) == *digest);
        let missing = "no coordinator returned the evidence; use `quorate evidence submit`";
        match &self.verifier {
            Verifier::Neo(chain) => chain.verify(target, content.ok_or(missing)?, deadline).await,
            Verifier::CometBft(chain) => {
                chain.verify(target, content.ok_or(missing)?, deadline).await
            }
            Verifier::Hook(program) => {
                hook::ask(program, target, (digest, content), deadline).await
            }
        }
    }

    /// Returns the path of the file that lists the offences that this agent has voted on.
    pub(crate) fn offences(&self) -> &Path {
        &self.offences
    }
}

impl EvidenceTable {
    /// Refuses a key that the format does not read.
    fn check_keys(&self) -> Result<(), AccessInvalid> {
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

fn invalid(key: &'static str, value: &str, why: impl Into<String>) -> AccessInvalid {
    AccessInvalid { key, value: value.to_owned(), why: why.into() }
}
