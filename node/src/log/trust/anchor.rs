//! The trust anchor: the identity of the charter with which the agent was enrolled.

use quorate_attest::charter::Charter;
use quorate_attest::id::{CharterId, Origin};
use quorate_attest::number::Epoch;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;

/// The identity of a pinned charter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Anchor {
    /// Its origin.
    pub origin: Origin,
    /// Its epoch.
    pub epoch: Epoch,
    /// Its id, which names the charter before it, and so on to the first.
    pub id: CharterId,
}

impl Anchor {
    /// Returns the anchor of the charter file an agent was enrolled with.
    #[must_use]
    pub fn of(charter: &Signed<Charter>) -> Self {
        let charter = &charter.statement;
        Self {
            origin: charter.origin.clone(),
            epoch: charter.epoch,
            id: CharterId::of_text(&charter.text()),
        }
    }
}
