//! Compares the store after a power loss with the acknowledged writes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt;
use openraft::StorageHelper;
use openraft::storage::RaftStateMachine;
use quorate_attest::id::Digest;
use quorate_core::Machine;
use quorate_rig::torn::TornDisk;
use quorate_store::{Disk, Entry, EntryPayload, LogId, OpenOptions, Store, WriterMode};
use tokio::sync::watch;

use super::life::{RecoveredModel, WriteHistory};
use crate::support::picture::{Model, read};

/// A violation after a power loss.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loss {
    /// The store does not open, or does not recover.
    Unopenable(String),
    /// An acknowledged entry, truncation or purge is gone.
    Acknowledged(String),
    /// The log is none that there ever was.
    Mixed(String),
    /// Raft's vote is older than one that was answered with.
    VoteForgotten,
    /// A signature or a refusal was released and is not known.
    SignatureForgotten(String),
    /// The machine's state is not that of its log.
    State(String),
}

/// Writers as tasks of one thread: the same seed gives the same writes in the same order.
pub(crate) fn options() -> OpenOptions {
    let (_, fsync) = watch::channel(Duration::from_millis(1));
    let mode = WriterMode::Task { fsync };
    OpenOptions { mode, ..crate::support::options() }
}

/// The state that a machine has after a log, remembered by its last entry: equal last entries mean
/// equal logs.
#[derive(Default)]
pub(crate) struct ExpectedStates(BTreeMap<LogId, Digest>);

impl ExpectedStates {
    fn after(&mut self, history: &BTreeMap<u64, Entry>) -> Digest {
        let last = history.last_key_value().map(|(_, entry)| entry.log_id);
        let compute = || {
            let mut machine = Machine::new();
            for entry in history.values() {
                if let EntryPayload::Normal(proposed) = &entry.payload {
                    let term = entry.log_id.leader_id.term;
                    let at = quorate_core::LogId { term, index: entry.log_id.index };
                    machine.apply(at, proposed.command().clone());
                }
            }
            machine.state_hash()
        };
        last.map_or_else(compute, |last| *self.0.entry(last).or_insert_with(compute))
    }
}

/// Opens and checks the files left by a power loss at `moment`. The store stays open for the next run.
pub(crate) async fn recover(
    disk: &TornDisk,
    past: &RecoveredModel,
    told: &WriteHistory,
    moment: usize,
    expected: &mut ExpectedStates,
) -> Result<(Store, RecoveredModel), Loss> {
    let opening =
        async { Store::open(&Disk::Simulated(std::sync::Arc::new(disk.clone())), options()) };
    let opened = std::panic::AssertUnwindSafe(opening).catch_unwind().await;
    let unopenable = |what: String| Loss::Unopenable(what);
    let mut store = opened
        .map_err(|_| unopenable("redb panicked".into()))?
        .map_err(|refused| unopenable(refused.to_string()))?;
    let judged = judge(&mut store, past, told, moment, expected).await;
    match judged {
        Ok(past) => Ok((store, past)),
        Err(loss) => {
            crate::support::close(store).await;
            Err(loss)
        }
    }
}

async fn judge(
    store: &mut Store,
    past: &RecoveredModel,
    told: &WriteHistory,
    moment: usize,
    expected: &mut ExpectedStates,
) -> Result<RecoveredModel, Loss> {
    let log = read(&mut store.log).await;
    judge_log(&log, told, moment)?;
    judge_signer(store, told, moment).await?;
    let purged = log.purged.map_or(0, |purged| purged.index + 1);
    let mut history: BTreeMap<u64, Entry> =
        past.history.range(..purged).map(|(index, entry)| (*index, entry.clone())).collect();
    history.extend(log.entries.iter().map(|entry| (entry.log_id.index, entry.clone())));
    judge_state(store, &log, expected.after(&history)).await?;
    let refusals = store.sign_once.refusals().await.map_err(|e| Loss::State(e.to_string()))?;
    let refused = refusals.iter().map(quorate_store::sign_once::RefusedLeaf::leaf).collect();
    Ok(RecoveredModel { log, history, refused, serial: past.serial })
}

/// The log equals the one after some operation, and that is no earlier than the last acknowledged.
fn judge_log(log: &Model, told: &WriteHistory, moment: usize) -> Result<(), Loss> {
    let is_due = |told: &(Option<usize>, Model)| told.0.is_some_and(|at| at <= moment);
    let acknowledged = told.log.iter().rposition(is_due).unwrap_or(0);
    if log.vote < told.log[acknowledged].1.vote {
        return Err(Loss::VoteForgotten);
    }
    let what = |found| format!("operation {acknowledged} was acknowledged, found {found:?}");
    match told.log.iter().rposition(|(_, after)| after == log) {
        Some(found) if found >= acknowledged => Ok(()),
        Some(found) => Err(Loss::Acknowledged(what(Some(found)))),
        None => Err(Loss::Mixed(what(None))),
    }
}

async fn judge_signer(store: &Store, told: &WriteHistory, moment: usize) -> Result<(), Loss> {
    let unreadable = |refused: quorate_store::SignRefused| Loss::Unopenable(refused.to_string());
    let head = store.sign_once.head().await.map_err(unreadable)?;
    let released = told.signed.iter().rev().find(|(at, _)| *at <= moment);
    if let Some((_, (size, root, time))) = released {
        let known = head.as_ref().is_some_and(|head| {
            head.size > *size
                || (head.size == *size && head.root == *root && head.cosignature.time >= *time)
        });
        if !known {
            return Err(Loss::SignatureForgotten(format!("the head of size {size}: {head:?}")));
        }
    }
    let refusals = store.sign_once.refusals().await.map_err(unreadable)?;
    for (_, leaf) in told.refused.iter().filter(|(at, _)| *at <= moment) {
        if !refusals.iter().any(|known| known.leaf() == *leaf) {
            return Err(Loss::SignatureForgotten(format!("the refusal of leaf {leaf}")));
        }
    }
    Ok(())
}

/// Starts as openraft does, applies what the log still holds, and compares.
async fn judge_state(store: &mut Store, log: &Model, expected: Digest) -> Result<(), Loss> {
    let unopenable = |failure: &dyn std::fmt::Display| Loss::Unopenable(failure.to_string());
    let mut helper = StorageHelper::new(&mut store.log, &mut store.state_machine).with_id(1);
    helper.get_initial_state().await.map_err(|failure| unopenable(&failure))?;
    let (applied, _) =
        store.state_machine.applied_state().await.map_err(|failure| unopenable(&failure))?;
    let rest = log.entries.iter().filter(|entry| Some(entry.log_id) > applied).cloned().collect();
    crate::support::apply(&mut store.state_machine, rest)
        .await
        .map_err(|failure| unopenable(&failure))?;
    let found = crate::support::state_hash(store).await;
    if found != expected {
        return Err(Loss::State(format!("the state is {found}, of this log it is {expected}")));
    }
    let machine = store.machine.read(|m| m.state().ledger().map(|l| l.history().head()));
    let stored = store.leaves.view().map_err(|e| unopenable(&e))?.head();
    match machine.map_err(|e| unopenable(&e))? {
        Some(head) if stored.as_ref().ok() != Some(&head) => {
            Err(Loss::State(format!("the leaves have {stored:?}, the state has {head:?}")))
        }
        _ => Ok(()),
    }
}
