//! An operator's order that suspends a coordinator's host for a recovery, or aborts that suspension.

use crate::charter::Charter;
use crate::id::{Nonce, Origin};
use crate::signed::{LinesRefused, Signatures, Signed};
use crate::text::{Statement, TextError, TextReader, TextWriter};
use crate::word::words;

/// The action that an order demands of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostAction {
    /// Suspend itself, and write its collection.
    Suspend,
    /// End the suspension without an incarnation.
    Abort,
}

words!(HostAction { Suspend => "suspend", Abort => "abort" });

/// `quorate-host-order/v1`. Never a leaf.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostOrder {
    /// The incarnation that the host follows.
    pub origin: Origin,
    /// The id of the host's coordinator.
    pub coordinator: u64,
    /// The ordered action.
    pub action: HostAction,
    /// The nonce that the coordinator drew at its last break. It becomes that of the suspension.
    pub nonce: Nonce,
}

impl Statement for HostOrder {
    const FIRST_LINE: &'static str = "quorate-host-order/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer
            .line("origin", &self.origin)
            .line("coordinator", self.coordinator)
            .line("action", self.action)
            .line("nonce", self.nonce);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        let canonical = |word: &str| word.parse().ok().filter(|_| !word.starts_with(['0', '+']));
        Ok(Self {
            origin: reader.value("origin")?,
            coordinator: reader.value_with::<u64>("coordinator", canonical)?,
            action: reader.value("action")?,
            nonce: reader.value("nonce")?,
        })
    }
}

impl Signed<HostOrder> {
    /// Checks that the signer may give orders to this host.
    ///
    /// # Errors
    /// A signature is invalid, or not that of an operator of `charter`.
    pub fn check_signer(&self, charter: &Charter) -> Result<(), LinesRefused> {
        self.verify_strict(Signatures::Verify, |line| charter.operator_of_line(line)).map(drop)
    }
}
