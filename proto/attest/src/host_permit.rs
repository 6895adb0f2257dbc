//! The operators' permit that ends the wait for a shared host that does not return.

use std::collections::BTreeSet;

use crate::charter::Charter;
use crate::id::{KeyName, Nonce, Origin};
use crate::quorum::Electorate;
use crate::text::{Statement, TextError, TextReader, TextWriter};

/// `quorate-host-permit/v1`: an operator's statement that no host continues this log under a newer
/// incarnation. Never a leaf.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPermit {
    /// The incarnation that may go on.
    pub origin: Origin,
    /// Whether the operator attests that the survivor of an earlier recovery is destroyed.
    pub survivor_destroyed: bool,
    /// The nonce of one waiting process. It ends with that process's next break.
    pub nonce: Nonce,
}

impl HostPermit {
    /// Builds the permit for the process that follows `origin` and waits under `nonce`.
    pub const fn new(origin: Origin, nonce: Nonce, survivor_destroyed: bool) -> Self {
        Self { origin, survivor_destroyed, nonce }
    }

    /// Returns the number of operators who must sign: at least two, and enough to include a signer
    /// of any incarnation, whose guard refuses. With parties, it is their quorum.
    pub fn operators_needed(charter: &Charter) -> usize {
        if charter.has_parties() {
            return charter.operators_needed(2) as usize;
        }
        let nobody = BTreeSet::<KeyName>::new();
        let tally = Electorate::of_charter(charter).map(|it| it.tally(&nobody, &nobody, &nobody));
        let signers = tally.map_or(1, |tally| tally.need.max(tally.operators_need)) as usize;
        (charter.full_operators().count() + 1).saturating_sub(signers).max(2)
    }
}

impl Statement for HostPermit {
    const FIRST_LINE: &'static str = "quorate-host-permit/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("survivor", if self.survivor_destroyed { "destroyed" } else { "none" })
            .line("nonce", self.nonce);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self {
            origin: reader.value("origin")?,
            survivor_destroyed: reader.value_with("survivor", |word| match word {
                "destroyed" => Some(true),
                "none" => Some(false),
                _ => None,
            })?,
            nonce: reader.value("nonce")?,
        })
    }
}
