//! One run of a coordinator's store: the requests of Raft and the signer, and their acknowledgements.

use std::collections::{BTreeMap, BTreeSet};

use openraft::storage::{IOFlushed, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use openraft::vote::{RaftLeaderId, RaftVote};
use quorate_attest::checkpoint::Checkpoint;
use quorate_attest::log_time::CosignTime;
use quorate_attest::merkle::{Hash, root_at};
use quorate_attest::number::{DecisionNumber, Epoch, LeafIndex, TreeSize};
use quorate_attest::refusal::{Cause, Refusal};
use quorate_rig::torn::{Chance, TornDisk};
use quorate_store::{
    Entry, EntryPayload, HeadRequest, LeaderId, LogId, Proposed, Store, TypeConfig, Vote,
};

use crate::support::picture::{Model, read};
use crate::support::{apply, found, origin, pause};

/// Operations in one life.
const OPERATIONS: usize = 30;

/// The requested writes, each with the moment of its acknowledgement.
#[derive(Default)]
pub(crate) struct WriteHistory {
    /// The log after each operation, and when it was acknowledged, if it was.
    pub(crate) log: Vec<(Option<usize>, Model)>,
    /// Heads whose signature was released.
    pub(crate) signed: Vec<(usize, (TreeSize, Hash, CosignTime))>,
    /// Decisions whose refusal was released.
    pub(crate) refused: Vec<(usize, LeafIndex)>,
}

impl WriteHistory {
    /// How many answers were given up to `moment`.
    pub(crate) fn until(&self, moment: usize) -> u64 {
        let log = self.log.iter().filter(|(at, _)| at.is_some_and(|at| at <= moment)).count();
        let signed = self.signed.iter().filter(|(at, _)| *at <= moment).count();
        let refused = self.refused.iter().filter(|(at, _)| *at <= moment).count();
        (log + signed + refused) as u64
    }
}

/// The model of a store that was just opened after a power loss.
#[derive(Clone, Default)]
pub(crate) struct RecoveredModel {
    pub(crate) log: Model,
    /// Every committed entry, the purged ones too.
    pub(crate) history: BTreeMap<u64, Entry>,
    pub(crate) refused: BTreeSet<LeafIndex>,
    /// Makes terms, times and commands differ from each other, in every life.
    pub(crate) serial: u64,
}

/// The store refused: its disk has failed.
#[derive(Debug)]
pub(crate) struct StoreStopped;

fn stopped<E>(_: E) -> StoreStopped {
    StoreStopped
}

pub(crate) struct Workload<'a> {
    pub(crate) disk: &'a TornDisk,
    pub(crate) store: &'a mut Store,
    pub(crate) chance: &'a mut Chance,
    pub(crate) past: &'a mut RecoveredModel,
    pub(crate) told: &'a mut WriteHistory,
    /// The last entry that was applied.
    pub(crate) applied: Option<LogId>,
}

impl Workload<'_> {
    /// Random operations, each of them answered before the next one begins, as Raft's core does it for
    /// votes and snapshots; appends may overtake purges.
    pub(crate) async fn live(&mut self) -> Result<(), StoreStopped> {
        self.told.log.push((Some(0), self.past.log.clone()));
        for _ in 0..OPERATIONS {
            self.past.serial += 1;
            match self.chance.below(14) {
                0..=4 => self.append().await?,
                5..=6 => self.apply().await?,
                7 => self.vote().await?,
                8 => self.truncate().await?,
                9 => self.snapshot().await?,
                10..=12 => self.cosign().await?,
                _ => self.refuse().await?,
            }
        }
        Ok(())
    }

    /// From now on the log may be in this state, even before it is acknowledged.
    fn ask(&mut self) {
        self.told.log.push((None, self.past.log.clone()));
    }

    /// Records the acknowledgement.
    async fn answer(&mut self) {
        assert_eq!(read(&mut self.store.log).await, self.past.log, "the store forgot it already");
        if let Some((moment, _)) = self.told.log.last_mut() {
            *moment = Some(self.disk.moment());
        }
    }

    pub(crate) async fn append(&mut self) -> Result<(), StoreStopped> {
        let first = self.past.log.next();
        let term = self.past.serial;
        let count = 1 + self.chance.below(4);
        let entries: Vec<Entry> = (first..first + count)
            .map(|index| {
                let payload = match index {
                    0 => EntryPayload::Normal(Proposed::new(found()).unwrap()),
                    _ if self.chance.percent(25) => EntryPayload::Blank,
                    _ => {
                        EntryPayload::Normal(Proposed::new(pause(term * 10 + index % 10)).unwrap())
                    }
                };
                Entry { log_id: LogId::new_term_index(term, index), payload }
            })
            .collect();
        self.past.log.entries.extend(entries.iter().cloned());
        self.ask();
        let (tell, flushed) = TypeConfig::oneshot();
        self.store.log.append(entries, IOFlushed::signal(tell)).await.map_err(stopped)?;
        flushed.await.map_err(stopped)?.map_err(stopped)?;
        self.answer().await;
        Ok(())
    }

    /// Commits and applies some of what the log holds: leaves appear.
    async fn apply(&mut self) -> Result<(), StoreStopped> {
        let next = self.applied.map_or(0, |last| last.index + 1);
        let range = next..next + self.chance.below(6);
        let ready = self.past.log.entries.iter().filter(|e| range.contains(&e.log_id.index));
        let ready: Vec<Entry> = ready.cloned().collect();
        let Some(last) = ready.last().map(|entry| entry.log_id) else { return Ok(()) };
        self.store.log.save_committed(Some(last)).await.map_err(stopped)?;
        apply(&mut self.store.state_machine, ready.clone()).await.map_err(stopped)?;
        self.past.history.extend(ready.into_iter().map(|entry| (entry.log_id.index, entry)));
        self.applied = Some(last);
        Ok(())
    }

    pub(crate) async fn vote(&mut self) -> Result<(), StoreStopped> {
        let leader = LeaderId::new(self.past.serial, 1);
        let vote = Vote::from_leader_id(leader, self.chance.percent(50));
        self.past.log.vote = Some(vote);
        self.ask();
        self.store.log.save_vote(&vote).await.map_err(stopped)?;
        self.answer().await;
        Ok(())
    }

    /// A new leader takes back what was never committed.
    async fn truncate(&mut self) -> Result<(), StoreStopped> {
        let keep = self.applied.map_or(0, |last| last.index + 1);
        let end = self.past.log.next();
        if keep >= end {
            return Ok(());
        }
        let from = keep + self.chance.below(end - keep);
        self.past.log.entries.retain(|entry| entry.log_id.index < from);
        self.ask();
        self.store.log.truncate_after(self.past.log.last()).await.map_err(stopped)
    }

    /// Builds a snapshot and purges some of what it covers.
    async fn snapshot(&mut self) -> Result<(), StoreStopped> {
        let Some(last) = self.applied else { return Ok(()) };
        let builder = self.store.state_machine.try_create_snapshot_builder(true).await;
        builder.unwrap().build_snapshot().await.map_err(stopped)?;
        let covered = self.past.log.entries.iter().filter(|entry| entry.log_id <= last);
        let Some(purged) = covered.map(|entry| entry.log_id).nth(3) else { return Ok(()) };
        self.past.log.purged = Some(purged);
        self.past.log.entries.retain(|entry| entry.log_id > purged);
        self.ask();
        self.store.log.purge(purged).await.map_err(stopped)
    }

    fn now(&self) -> CosignTime {
        CosignTime::new(1_790_000_000 + self.past.serial).unwrap()
    }

    async fn signed(&self) -> Result<u64, StoreStopped> {
        let head = self.store.sign_once.head().await.map_err(stopped)?;
        Ok(head.map_or(0, |head| head.size.get()))
    }

    pub(crate) async fn cosign(&mut self) -> Result<(), StoreStopped> {
        let view = self.store.leaves.view().map_err(stopped)?;
        let size = view.size();
        if size.get() == 0 || size.get() < self.signed().await? {
            return Ok(());
        }
        let root = root_at(&view, size).map_err(stopped)?;
        let checkpoint = Checkpoint { origin: origin(), size, root };
        let request =
            HeadRequest { checkpoint, time: self.now(), resolved: self.past.refused.clone() };
        let signature = self.store.sign_once.cosign(request, view).await.map_err(stopped)?;
        self.told.signed.push((self.disk.moment(), (size, root, signature.time)));
        Ok(())
    }

    pub(crate) async fn refuse(&mut self) -> Result<(), StoreStopped> {
        let leaf = LeafIndex::new(self.signed().await? + self.chance.below(3)).unwrap();
        let refusal = Refusal {
            origin: origin(),
            epoch: Epoch::MIN,
            cluster: "etcd".parse().unwrap(),
            number: DecisionNumber::MIN,
            leaf,
            cause: Cause::Vetoed,
        };
        self.store.sign_once.refuse(refusal, self.now()).await.map_err(stopped)?;
        self.past.refused.insert(leaf);
        self.told.refused.push((self.disk.moment(), leaf));
        Ok(())
    }
}
