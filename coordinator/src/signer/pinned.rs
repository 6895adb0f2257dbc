//! The charter a coordinator was started with, by which it knows its log.

use quorate_attest::{
    charter::Charter,
    history::LeafRefused,
    id::{CharterId, Origin},
    leaf::Leaf,
    number::Epoch,
};

/// The charter this coordinator was started with: the log must have it where its epoch begins.
///
/// Otherwise the first leader could begin the log with a charter of its own making.
#[derive(Debug, Clone)]
pub struct Pinned {
    origin: Origin,
    epoch: Epoch,
    id: CharterId,
}

impl Pinned {
    /// Pins a charter.
    pub fn of(charter: &Charter) -> Self {
        Self { origin: charter.origin.clone(), epoch: charter.epoch, id: charter.id() }
    }

    /// Refuses another charter in the pinned one's place.
    pub(super) fn check(&self, leaf: &Leaf) -> Result<(), LeafRefused> {
        let Leaf::Charter(signed) = leaf else { return Ok(()) };
        let Charter { origin, epoch, .. } = &signed.statement;
        let found = signed.statement.id();
        if *origin == self.origin && *epoch == self.epoch && found != self.id {
            return Err(LeafRefused::OtherCharter { expected: self.id, found });
        }
        Ok(())
    }
}
