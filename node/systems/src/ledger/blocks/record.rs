//! The memory of which blocks were seen on the own node, kept in the file `ledger.blocks`.

use quorate_platform::state_file::{Body, Forget, Format, Header};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::super::catch_up::ENTRIES_MAX;
use super::super::cluster::{NodeStatus, Vault};

/// A node without a leader may refuse to show its blocks, so the memory must outlast a reboot.
pub(super) const FILE: Format<Record, Forget> = Format::new(
    "ledger.blocks",
    Header::Checked("quorate-ledger-blocks", 1..=1),
    Body::JSON,
    "the node's blocks are read again",
)
.up_to(BYTES_MAX);
/// Enough for the first look at 40 million blocks.
const BYTES_MAX: u64 = 64 << 20;
/// The blocks that one call asks for.
const AT_ONCE: u64 = 100;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) node: u64,
    /// The node's last log entry at the last look.
    log: Option<u64>,
    /// The height up to which each vault's blocks were seen or are open.
    heights: Vec<(Vault, u64)>,
    /// The stretches that are not settled.
    pub(super) open: Vec<Stretch>,
}

/// Consecutive blocks of one vault.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Stretch {
    pub(super) vault: Vault,
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) origin: Origin,
    /// The number of these heights at which no block was seen on the node.
    pub(super) absent: u64,
    /// Whether another node was seen to have more blocks.
    pub(super) is_held_elsewhere: bool,
    #[serde(skip)]
    pub(super) tries: u32,
    /// The comparisons in a row in which a majority had no more blocks.
    #[serde(skip)]
    pub(super) agreements: u32,
    /// The earliest time of the next try.
    #[serde(skip)]
    pub(super) due: Option<Instant>,
}

/// The way in which the heights of a stretch were first seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Origin {
    /// They were there before the agent looked.
    FirstLook,
    /// They came with too few log entries for a snapshot.
    Log,
    /// They came with so many that a snapshot may have brought them.
    Jump,
}

/// The heights whose writes the node may not have. Both numbers can be too high, because a block may cover several.
#[derive(Debug, Clone, Copy, Default)]
pub(in super::super) struct Shortfall {
    /// Those in stretches of which another node had more.
    pub(in super::super) lacking: u64,
    /// The first vault that lacks any.
    pub(in super::super) vault: Option<Vault>,
    /// The same, with those that a snapshot may have left out and that were not compared yet.
    pub(in super::super) at_risk: u64,
}

impl Stretch {
    pub(super) const fn count(&self) -> u64 {
        self.last.saturating_sub(self.first).saturating_add(1)
    }
}

impl Record {
    /// Opens the blocks that are new in `own`. Another node or lower heights mean other data.
    pub(super) fn extend(&mut self, own: &NodeStatus) {
        let has_fallen =
            |(vault, was): &(Vault, u64)| own.tips.get(vault).is_some_and(|tip| tip.height < *was);
        if self.node != own.id || self.heights.iter().any(has_fallen) {
            *self = Self { node: own.id, ..Self::default() };
        }
        let entries = own.log.zip(self.log).map(|(now, was)| now.saturating_sub(was));
        let origin = match entries {
            None => Origin::FirstLook,
            Some(..=ENTRIES_MAX) => Origin::Log,
            Some(_) => Origin::Jump,
        };
        // The log is read before the heights, so the last look may have had a snapshot's heights already.
        if origin == Origin::Jump {
            let recent = self.open.iter_mut().filter(|stretch| stretch.origin == Origin::Log);
            recent.for_each(|stretch| stretch.origin = origin);
        }
        self.open.retain(|stretch| own.tips.contains_key(&stretch.vault));
        for (&vault, tip) in &own.tips {
            let known = self.heights.binary_search_by_key(&vault, |(vault, _)| *vault);
            let mut height = known.ok().and_then(|at| self.heights.get(at)).map_or(0, |it| it.1);
            while height < tip.height {
                let (first, last) = (height + 1, tip.height.min(height.saturating_add(AT_ONCE)));
                self.open.push(Stretch {
                    vault,
                    first,
                    last,
                    origin,
                    absent: last - height,
                    is_held_elsewhere: false,
                    tries: 0,
                    agreements: 0,
                    due: None,
                });
                height = last;
            }
        }
        self.heights = own.tips.iter().map(|(vault, tip)| (*vault, tip.height)).collect();
        self.log = own.log;
    }

    pub(super) fn shortfall(&self) -> Shortfall {
        let mut gaps = self.open.iter().filter(|stretch| stretch.is_held_elsewhere);
        let at_risk =
            self.open.iter().filter(|it| it.is_held_elsewhere || it.origin != Origin::Log);
        Shortfall {
            lacking: gaps.clone().map(|stretch| stretch.absent).sum(),
            vault: gaps.next().map(|stretch| stretch.vault),
            at_risk: at_risk.map(|stretch| stretch.absent).sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_world::state_file::assert_frozen;

    #[test]
    fn the_frozen_record_opens_with_its_gap_and_its_unread_blocks() {
        let frozen = include_bytes!("../../../../tests/fixtures/state-files/ledger-blocks-v1");
        let short = assert_frozen(&super::FILE, frozen).shortfall();
        assert_eq!((short.lacking, short.at_risk), (40, 60));
    }
}
