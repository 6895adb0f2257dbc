//! The verifier that the table `[evidence]` selects.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::{Digest, MemberId, Word};
use quorate_member::host::program::Program;
use quorate_member::transport::AccessInvalid;
use quorate_systems::{cometbft, neo};

use crate::remediations::ban::evidence::chain::Chain;
use crate::remediations::ban::evidence::{EvidenceTable, Format, Offence, hook, invalid};

/// The file in the agent's data directory that lists the offences it has voted on.
pub(crate) const OFFENCES_FILE: &str = "offences.json";

#[derive(Debug, Clone)]
enum Verifier {
    Chain(Chain),
    Hook(Program),
}

/// An agent's check of the evidence that a ban proposal names.
#[derive(Debug, Clone)]
pub struct EvidenceCheck {
    verifier: Verifier,
    pub(crate) offences: PathBuf,
    pub(crate) keys: BTreeMap<MemberId, String>,
}

impl EvidenceCheck {
    /// Validates the table. Relative paths start at `base`.
    pub(crate) fn new(
        table: EvidenceTable,
        base: &Path,
        data_dir: &Path,
    ) -> Result<Self, AccessInvalid> {
        table.check_keys()?;
        let keys = table.validators().collect();
        let verifier = match table.format {
            Format::Neo => Verifier::Chain(Chain::new(&neo::evidence::PROTOCOL, table, base)?),
            Format::Cometbft => {
                Verifier::Chain(Chain::new(&cometbft::evidence::PROTOCOL, table, base)?)
            }
            Format::Exec => {
                let command = table.command.filter(|command| !command.is_empty());
                let why = "list the program that verifies evidence, and its arguments";
                let command = command.ok_or_else(|| invalid("command", "", why))?;
                let directory = table.directory.map(|directory| base.join(directory));
                Verifier::Hook(Program { directory, ..Program::new(command) })
            }
        };
        Ok(Self { verifier, offences: data_dir.join(OFFENCES_FILE), keys })
    }

    /// Returns the operator's program that verifies evidence, if one does.
    pub(super) const fn program(&self) -> Option<&Program> {
        match &self.verifier {
            Verifier::Hook(program) => Some(program),
            Verifier::Chain(_) => None,
        }
    }

    /// Returns the offence of `target` that the evidence with `digest` proves. `content` is its bytes,
    /// if a coordinator has them. It has no effect.
    pub async fn verify(
        &self,
        target: &Word,
        (digest, content): (&Digest, Option<&[u8]>),
        deadline: Duration,
    ) -> Result<Offence, String> {
        let content = content.filter(|content| Digest::of(content) == *digest);
        let missing = "no coordinator returned the evidence; use `quorate ban --evidence`";
        match &self.verifier {
            Verifier::Chain(chain) => chain.verify(target, content.ok_or(missing)?, deadline).await,
            Verifier::Hook(program) => {
                hook::ask(program, target, (digest, content), deadline).await
            }
        }
    }
}
