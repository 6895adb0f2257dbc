//! Finds the blocks that the own node lacks although its heights count them.
//!
//! A node of version A2 that has fallen far behind is sent a snapshot. That has the heights, but neither the blocks
//! nor their keys, and nothing else shows it. So the agent reads each new block, beside its readings.
//!
//! * A batch of writes raises the height by their number, and is one block. So a sound node has no block at many
//!   heights either, and only a comparison with the other nodes shows a gap.
//! * A majority has had each entry in its log. If a majority shows no more than this node, nothing is lacking, or a
//!   declaration has given it up.
//! * A node that lags passes the call to its leader. Each block names the node that has applied it, so an answer is the
//!   node's own if it has such a block, if the node follows nobody, or if the leader's is longer. Other answers may be
//!   the leader's too, so an agreement counts only when it is repeated.

mod record;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_member::host::join::join_all;
use quorate_platform::blocking;
use quorate_proto::foreign::ledger::ClusterMemberRole;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use self::record::{FILE, Origin, Record, Shortfall, Stretch};
use super::cluster::{Node, NodeStatus};
use super::version::Version;
use super::{ASK, Ledger};

/// The pause before blocks are asked for a second time. Each further one is twice as long.
const PAUSE: Duration = Duration::from_millis(100);
/// The number of doublings, which leads to about a day.
const DOUBLINGS_MAX: u32 = 20;
/// The least time between two writes of the record.
const SAVE_EVERY: Duration = Duration::from_secs(2);

/// The search, which all clones share.
#[derive(Debug, Clone)]
pub(super) struct Blocks {
    record: Arc<watch::Sender<Record>>,
    /// Held by the task that reads blocks. It has the time at which the record was last written.
    reading: Arc<Mutex<Option<Instant>>>,
}

impl Blocks {
    /// Goes on from the record in the agent's `data_dir`.
    pub(super) fn new(data_dir: &Path) -> Self {
        let record = FILE.inside(data_dir).read().unwrap_or_default();
        Self { record: Arc::new(watch::Sender::new(record)), reading: Arc::default() }
    }

    /// Ends every pause, because a node that has lost its leader answers for itself.
    pub(super) fn hurry(&self) {
        self.record.send_modify(|it| it.open.iter_mut().for_each(|stretch| stretch.due = None));
    }

    async fn save(&self, data_dir: PathBuf) {
        let mut record = self.record.borrow().clone();
        // These are not stored, and must not count as a change.
        for stretch in &mut record.open {
            (stretch.tries, stretch.agreements, stretch.due) = (0, 0, None);
        }
        let written = blocking::run(move || FILE.inside(&data_dir).write_if_changed(&record)).await;
        if let Ok(Err(why)) = written {
            tracing::warn!(%why, "cannot store which blocks were seen, so they may be read again");
        }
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
        if let Ok(mut saved) = Arc::clone(reading).try_lock_owned() {
            let ledger = self.clone();
            tokio::spawn(async move {
                while ledger.read_a_stretch().await {}
                // Only the running agent writes to its directory.
                if let Ok(data_dir) = ledger.agent.data_dir()
                    && saved.is_none_or(|at| at.elapsed() >= SAVE_EVERY)
                {
                    ledger.blocks.save(data_dir.to_owned()).await;
                    *saved = Some(Instant::now());
                }
            });
        }
        drop(tokio::time::timeout(within, reading.lock()).await);
        record.borrow().shortfall()
    }

    /// Reads the stretch that has been due for longest, and returns whether to go on.
    async fn read_a_stretch(&self) -> bool {
        let record = &self.blocks.record;
        let id = record.borrow().node;
        let next = record.borrow().open.iter().min_by_key(|stretch| stretch.due).copied();
        let Some(mut stretch) = next.filter(|it| it.due <= Some(Instant::now())) else {
            return false;
        };
        let is_settled = Box::pin(self.look_at(id, &mut stretch)).await;
        stretch.due = Some(Instant::now() + PAUSE * (1 << stretch.tries.min(DOUBLINGS_MAX)));
        stretch.tries = stretch.tries.saturating_add(1);
        record.send_modify(|record| {
            let is_same = |it: &Stretch| (it.vault, it.first) == (stretch.vault, stretch.first);
            if let Some(at) = record.open.iter().position(is_same).filter(|_| record.node == id) {
                record.open.remove(at);
                record.open.extend((is_settled != Some(true)).then_some(stretch));
            }
        });
        is_settled.is_some()
    }

    /// Updates `stretch` of the own node `id`, and returns whether it is settled; `None` without an answer.
    async fn look_at(&self, id: u64, stretch: &mut Stretch) -> Option<bool> {
        let own = &self.node(&self.member)?.client;
        let headers = own.headers(stretch.vault, (stretch.first, stretch.last), ASK).await.ok()?;
        let absent = stretch.count().saturating_sub(headers.len() as u64);
        let mut appliers = headers.iter().flat_map(|header| &header.leader_id);
        let has_own_block = appliers.any(|applier| applier.id == id.to_string());
        if has_own_block && absent == 0 {
            return Some(true);
        }
        let cluster = own.cluster(ASK).await.ok()?;
        let others = self.nodes.iter().filter(|node| node.member != self.member);
        let answers = join_all(others.map(|node| blocks_of(node, *stretch))).await;
        let (longer, equal): (Vec<_>, Vec<_>) =
            answers.into_iter().flatten().partition(|(_, blocks)| *blocks > headers.len());
        let is_own = has_own_block
            || [0, id].contains(&cluster.leader_id)
            || longer.iter().any(|(of, _)| *of == cluster.leader_id);
        if is_own {
            stretch.absent = absent;
            // The newest block may have been stored only after the first answer.
            stretch.is_held_elsewhere |= !longer.is_empty() && stretch.tries > 0;
        }
        let voter = i32::from(ClusterMemberRole::Voter);
        let voters = cluster.members.iter().filter(|it| it.role == voter).map(|it| it.node_id);
        let agreeing =
            voters.clone().filter(|it| *it == id || equal.iter().any(|(of, _)| of == it));
        let is_agreed = longer.is_empty() && agreeing.count() * 2 > voters.count();
        stretch.agreements = if is_agreed { stretch.agreements + 1 } else { 0 };
        let needed = match (stretch.origin, is_own) {
            _ if is_own && absent == 0 => 0,
            (Origin::Log, true) => 1,
            (Origin::Log, false) | (Origin::FirstLook | Origin::Jump, true) => 3,
            // A node that began on a copy has only other nodes' blocks up to there.
            (Origin::FirstLook, false) => 10,
            (Origin::Jump, false) => u32::MAX,
        };
        Some(stretch.agreements >= needed)
    }
}

/// Returns the id of `node` and the number of its blocks in `stretch`, if it has reached that height.
async fn blocks_of(
    node: &Node,
    Stretch { vault, first, last, .. }: Stretch,
) -> Option<(u64, usize)> {
    let client = &node.client;
    let asked = tokio::try_join!(
        client.node(ASK),
        client.own_height(vault, ASK),
        client.headers(vault, (first, last), ASK)
    );
    let (info, height, headers) = asked.ok()?;
    (height >= last).then_some((info.node_id, headers.len()))
}
