//! Finds the blocks that the own node lacks although its heights count them.
//!
//! A node of version A2 that has fallen far behind is sent a snapshot. That has the heights, but neither the blocks
//! nor their keys, and nothing else shows it. So the agent reads each block once, beside its readings.
//!
//! * A node that lags passes the call to its leader. Each block names the node that has applied it, so an answer counts
//!   only if it has one of the node's own, or if the node follows nobody.
//! * A block is stored a moment after its height has risen, so it is lacking only if two answers leave it out.
//! * A gap is a fault only while another node has those blocks. Otherwise a vote has given them up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_member::host::join::join_all;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::cluster::{NodeStatus, Vault};
use super::version::Version;
use super::{ASK, Ledger};

/// The blocks that one call asks for.
const AT_ONCE: u64 = 100;
/// The pause before blocks are asked for a second time. Each further one is twice as long.
const PAUSE: Duration = Duration::from_millis(100);
/// The number of doublings, which leads to about a day.
const DOUBLINGS_MAX: u32 = 20;

/// The search, which all clones share.
#[derive(Debug, Clone, Default)]
pub(super) struct Blocks {
    record: Arc<watch::Sender<Record>>,
    /// Held by the task that reads blocks.
    reading: Arc<Mutex<()>>,
}

/// The blocks that the node is not known to have.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Shortfall {
    /// Those that it lacks, and that another node had when it was last asked.
    pub(super) lacking: u64,
    /// All that were not seen on it, also those that could not be read.
    pub(super) unseen: u64,
    /// The first vault that lacks any.
    pub(super) vault: Option<Vault>,
}

#[derive(Debug, Default)]
struct Record {
    node: u64,
    /// The height up to which each vault's blocks were seen or are open.
    heights: BTreeMap<Vault, u64>,
    /// The stretches that were not seen whole, by vault and first height.
    open: BTreeMap<(Vault, u64), Stretch>,
}

#[derive(Debug, Clone, Copy)]
struct Stretch {
    last: u64,
    unseen: u64,
    /// The blocks that the newest answer has left out.
    absent: u64,
    is_held_elsewhere: bool,
    tries: u32,
    due: Instant,
}

impl Record {
    /// Opens the blocks that are new in `own`. Another node or lower heights mean other data.
    fn extend(&mut self, own: &NodeStatus) {
        let has_fallen = |(vault, was)| own.tips.get(vault).is_some_and(|tip| &tip.height < was);
        if self.node != own.id || self.heights.iter().any(has_fallen) {
            *self = Self { node: own.id, ..Self::default() };
        }
        self.heights.retain(|vault, _| own.tips.contains_key(vault));
        self.open.retain(|(vault, _), _| own.tips.contains_key(vault));
        for (vault, tip) in &own.tips {
            let height = self.heights.entry(*vault).or_default();
            while *height < tip.height {
                let last = tip.height.min(height.saturating_add(AT_ONCE));
                let (unseen, due) = (last - *height, Instant::now());
                let stretch =
                    Stretch { last, unseen, absent: 0, is_held_elsewhere: false, tries: 0, due };
                self.open.insert((*vault, *height + 1), stretch);
                *height = last;
            }
        }
        if own.voters().len() == 1 {
            self.open.values_mut().for_each(|stretch| stretch.is_held_elsewhere = false);
        }
    }

    fn shortfall(&self) -> Shortfall {
        let mut gaps = self.open.iter().filter(|(_, it)| it.is_held_elsewhere && it.absent > 0);
        Shortfall {
            lacking: gaps.clone().map(|(_, stretch)| stretch.absent).sum(),
            unseen: self.open.values().map(|stretch| stretch.unseen).sum(),
            vault: gaps.next().map(|((vault, _), _)| *vault),
        }
    }
}

impl Blocks {
    /// Ends every pause, because a node that has lost its leader answers for itself.
    pub(super) fn hurry(&self) {
        let now = Instant::now();
        self.record.send_modify(|it| it.open.values_mut().for_each(|stretch| stretch.due = now));
    }
}

impl Ledger {
    /// Reads the new blocks of the own node, whose answers are `own`. After `within`, that goes on by itself.
    pub(super) async fn shortfall(&self, own: &NodeStatus, within: Duration) -> Shortfall {
        if own.version != Version::A2 {
            return Shortfall::default();
        }
        let Blocks { record, reading } = &self.blocks;
        record.send_modify(|record| record.extend(own));
        if let Ok(held) = Arc::clone(reading).try_lock_owned() {
            let ledger = self.clone();
            tokio::spawn(async move {
                while ledger.read_a_stretch().await {}
                drop(held);
            });
        }
        drop(tokio::time::timeout(within, reading.lock()).await);
        record.borrow().shortfall()
    }

    /// Reads one stretch that is due, and returns whether to go on.
    async fn read_a_stretch(&self) -> bool {
        let (record, now) = (&self.blocks.record, Instant::now());
        let id = record.borrow().node;
        let due = record.borrow().open.iter().find(|it| it.1.due <= now).map(|it| (*it.0, *it.1));
        let Some((key, mut stretch)) = due else { return false };
        let has_answered = Box::pin(self.look_at(id, key, &mut stretch)).await.is_some();
        stretch.due = Instant::now() + PAUSE * (1 << stretch.tries.min(DOUBLINGS_MAX));
        stretch.tries = stretch.tries.saturating_add(has_answered.into());
        record.send_modify(|record| {
            if record.node == id && record.open.remove(&key).is_some() && stretch.unseen > 0 {
                record.open.insert(key, stretch);
            }
        });
        has_answered
    }

    /// Updates `stretch` of the own node `id`, if that answers.
    async fn look_at(
        &self,
        id: u64,
        (vault, first): (Vault, u64),
        stretch: &mut Stretch,
    ) -> Option<()> {
        let (own, heights) = (&self.node(&self.member)?.client, (first, stretch.last));
        let headers = own.headers(vault, heights, ASK).await.ok()?;
        let absent = (stretch.last - first + 1).saturating_sub(headers.len() as u64);
        let mut appliers = headers.iter().flat_map(|header| &header.leader_id);
        let is_own = appliers.any(|applier| applier.id == id.to_string())
            || [0, id].contains(&own.cluster(ASK).await.ok()?.leader_id);
        if !is_own && absent == 0 {
            return Some(());
        }
        if absent > 0 && stretch.absent > 0 {
            let others = self.nodes.iter().filter(|node| node.member != self.member);
            let answers = join_all(others.map(|node| node.client.headers(vault, heights, ASK)));
            let most = answers.await.into_iter().flatten().map(|it| it.len()).max();
            // The last answer stands while no other node gives one.
            stretch.is_held_elsewhere =
                most.map_or(stretch.is_held_elsewhere, |most| most > headers.len());
        }
        stretch.absent = absent;
        if is_own {
            stretch.unseen = absent;
        }
        Some(())
    }
}
