//! An operator's order that suspends a coordinator's host for a recovery, or aborts that suspension.

use crate::charter::Charter;
use crate::id::{KeyName, Nonce, Origin};
use crate::mutant;
use crate::signed::{LinesRefused, Signatures, Signed};
use crate::text::{Statement, TextError, TextReader, TextWriter};
use crate::words;

words! {
    /// The action that an order demands of a host.
    pub enum HostAction {
        /// Suspend itself, and write its collection.
        Suspend => "suspend",
        /// End the suspension without an incarnation.
        Abort => "abort",
    }
}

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

/// The reason why a host takes no order from a key.
#[derive(Debug, thiserror::Error)]
pub enum OrderRefused {
    /// A signature is invalid, or not an operator's.
    #[error(transparent)]
    Signature(#[from] LinesRefused),
    /// The key is limited to votes.
    #[error("{0} may only vote, and gives no orders; ask an operator")]
    OnlyVotes(KeyName),
    /// The key belongs to another party than the host.
    #[error("coordinator {0} takes orders only from an operator of its own party; ask one of them")]
    OtherParty(u64),
}

impl HostOrder {
    /// Checks that `operator` may give orders to the host of `coordinator`.
    ///
    /// # Errors
    /// Its key may only vote, or belongs to another party.
    pub fn check_right(
        charter: &Charter,
        operator: &KeyName,
        coordinator: u64,
    ) -> Result<(), OrderRefused> {
        if charter.only_votes(operator) {
            return Err(OrderRefused::OnlyVotes(operator.clone()));
        }
        if charter.party_of(operator) != charter.party_of_coordinator(coordinator)
            && !mutant::is("order-from-any-party")
        {
            return Err(OrderRefused::OtherParty(coordinator));
        }
        Ok(())
    }
}

impl Signed<HostOrder> {
    /// Checks that the signer may give orders to this host.
    ///
    /// # Errors
    /// A signature is invalid, or not that of an operator with that right.
    pub fn check_signer(&self, charter: &Charter) -> Result<(), OrderRefused> {
        let keys = self.verify_strict(Signatures::Verify, |line| charter.operator_of_line(line))?;
        let coordinator = self.statement.coordinator;
        keys.iter().try_for_each(|key| HostOrder::check_right(charter, key.name(), coordinator))
    }
}
