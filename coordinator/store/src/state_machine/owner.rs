//! The task that owns the state machine, and handles that read its published copies.
//!
//! After each batch the owner publishes a copy-on-write copy, so a read sees whole entries and
//! never blocks a write.
//!
//! A batch is applied, its leaves are written, the copy is published, and then replies are sent. A
//! leaf named in a reply is therefore readable.

use std::sync::Arc;

use openraft::EntryPayload;
use quorate_attest::log_time::Span;
use quorate_attest::mutant;
use quorate_core::{Alarm, Effect, Machine, MachineVersion};
use tokio::sync::{broadcast, mpsc, oneshot, watch};

use crate::fault::{Fault, FaultCell};
use crate::leaves::file::LeafOperation;
use crate::snapshot::{MachineCopy, head_of};
use crate::types::{Answer, Entry, LogId, Membership, Reply, SnapshotMeta, StoredMembership};
use crate::writer::WriterHandle;

/// Messages that wait for the owner. Raft sends one batch at a time.
const QUEUE_MAX: usize = 16;
/// Alarms that a slow listener can be behind before it misses some.
const ALARMS_MAX: usize = 1024;

enum Message {
    Apply { entries: Vec<Entry>, done: oneshot::Sender<Result<Vec<Reply>, Arc<Fault>>> },
    Freeze(oneshot::Sender<MachineCopy>),
    Install { restored: Box<RestoredMachine>, done: oneshot::Sender<()> },
    Applied(oneshot::Sender<(Option<LogId>, StoredMembership)>),
}

/// A machine from a snapshot, with what it covers.
pub(crate) struct RestoredMachine {
    pub(crate) machine: Machine,
    pub(crate) meta: SnapshotMeta,
}

/// An alarm and the entry that raised it. Entries are applied again after a restart, so listeners
/// subscribe once recovery is over.
#[derive(Debug, Clone)]
pub struct Raised {
    /// The entry.
    pub at: LogId,
    /// The alarm.
    pub alarm: Alarm,
}

/// A handle for reading the state machine. Cheap to clone.
#[derive(Debug, Clone)]
pub struct MachineHandle {
    messages: mpsc::Sender<Message>,
    shown: watch::Receiver<Arc<Machine>>,
    applied: watch::Receiver<Option<LogId>>,
    restored: watch::Receiver<u64>,
    alarms: broadcast::Sender<Raised>,
    fault: FaultCell,
}

impl MachineHandle {
    /// Runs `read` on the state machine between two batches of entries.
    pub fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> Result<T, Arc<Fault>> {
        self.fault.check()?;
        // Not borrowed while it is read: the owner would wait.
        let shown = Arc::clone(&self.shown.borrow());
        Ok(read(&shown))
    }

    /// Returns the last applied entry; changes after its leaves can be read.
    pub fn applied(&self) -> watch::Receiver<Option<LogId>> {
        self.applied.clone()
    }

    /// Returns a watch that counts restores from snapshots, including the stored one. A restored
    /// state is unverified until its ledger was compared with a replay of the leaves.
    pub fn restored(&self) -> watch::Receiver<u64> {
        self.restored.clone()
    }

    /// Subscribes to new alarms. A listener that lags learns how many it missed.
    pub fn alarms(&self) -> broadcast::Receiver<Raised> {
        self.alarms.subscribe()
    }

    /// Applies committed entries. Only the owner of the Raft log may call it.
    pub async fn apply(&self, entries: Vec<Entry>) -> Result<Vec<Reply>, Arc<Fault>> {
        self.fault.check()?;
        self.ask(|done| Message::Apply { entries, done }).await?
    }

    pub(crate) async fn freeze(&self) -> Result<MachineCopy, Arc<Fault>> {
        self.ask(Message::Freeze).await
    }

    pub(crate) async fn install(&self, restored: RestoredMachine) -> Result<(), Arc<Fault>> {
        let restored = Box::new(restored);
        self.ask(|done| Message::Install { restored, done }).await
    }

    /// Returns the last applied entry and the membership at that entry.
    pub async fn applied_state(&self) -> Result<(Option<LogId>, StoredMembership), Arc<Fault>> {
        self.ask(Message::Applied).await
    }

    async fn ask<T>(
        &self,
        message: impl FnOnce(oneshot::Sender<T>) -> Message,
    ) -> Result<T, Arc<Fault>> {
        let (answer, answered) = oneshot::channel();
        let ended = || self.fault.raise(Fault::MachineEnded);
        self.messages.send(message(answer)).await.map_err(|_| ended())?;
        answered.await.map_err(|_| ended())
    }
}

/// Starts the owner with an empty machine. Returns its handle and the announced number of leaves.
pub(crate) fn start(
    leaf_writer: WriterHandle<LeafOperation>,
    fault: FaultCell,
) -> (MachineHandle, watch::Receiver<u64>) {
    let (messages, queue) = mpsc::channel(QUEUE_MAX);
    let applied = watch::Sender::new(None);
    let leaves = watch::Sender::new(0);
    let restored = watch::Sender::new(0);
    let alarms = broadcast::Sender::new(ALARMS_MAX);
    let shown = watch::Sender::new(Arc::new(Machine::new()));
    let handle = MachineHandle {
        messages,
        shown: shown.subscribe(),
        applied: applied.subscribe(),
        restored: restored.subscribe(),
        alarms: alarms.clone(),
        fault: fault.clone(),
    };
    let sizes = leaves.subscribe();
    let owner = Owner {
        machine: Machine::new(),
        size: 0,
        membership: StoredMembership::default(),
        shown,
        applied,
        restored,
        leaves,
        alarms,
        leaf_writer,
        fault,
    };
    tokio::spawn(owner.run(queue));
    (handle, sizes)
}

struct Owner {
    machine: Machine,
    /// Leaves announced so far.
    size: u64,
    membership: StoredMembership,
    shown: watch::Sender<Arc<Machine>>,
    applied: watch::Sender<Option<LogId>>,
    restored: watch::Sender<u64>,
    leaves: watch::Sender<u64>,
    alarms: broadcast::Sender<Raised>,
    leaf_writer: WriterHandle<LeafOperation>,
    fault: FaultCell,
}

/// The results of a batch of entries.
#[derive(Default)]
struct Batch {
    replies: Vec<Reply>,
    first_leaf: Option<u64>,
    leaves: Vec<Vec<u8>>,
    alarms: Vec<Raised>,
    last: Option<LogId>,
}

impl Owner {
    async fn run(mut self, mut queue: mpsc::Receiver<Message>) {
        while let Some(message) = queue.recv().await {
            match message {
                Message::Apply { entries, done } => {
                    let replies = self.apply(entries).await;
                    // Raft may have stopped.
                    drop(done.send(replies));
                }
                Message::Freeze(done) => {
                    let meta = SnapshotMeta {
                        last_log_id: *self.applied.borrow(),
                        last_membership: self.membership.clone(),
                    };
                    drop(done.send(MachineCopy { machine: self.machine.clone(), meta }));
                }
                Message::Install { restored, done } => {
                    self.install(*restored);
                    done.send(()).ok();
                }
                Message::Applied(done) => {
                    drop(done.send((*self.applied.borrow(), self.membership.clone())));
                }
            }
        }
    }

    async fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Reply>, Arc<Fault>> {
        let mut batch = Batch::default();
        for entry in entries {
            self.apply_entry(entry, &mut batch).map_err(|fault| self.fault.raise(fault))?;
        }
        if let Some(first) = batch.first_leaf {
            let leaves = batch.leaves;
            self.leaf_writer.run(|ack| LeafOperation::Append { first, leaves, ack }).await?;
        }
        if batch.last.is_some() {
            self.show(batch.last);
        }
        for raised in batch.alarms {
            // There may be no listener.
            drop(self.alarms.send(raised));
        }
        Ok(batch.replies)
    }

    /// Publishes the state machine and its number of leaves atomically.
    fn show(&mut self, applied: Option<LogId>) {
        let shown = Arc::new(self.machine.clone());
        let size = head_of(&self.machine).size.get();
        let mut before = None;
        self.leaves.send_if_modified(|leaves| {
            before = Some(self.shown.send_replace(shown));
            let grown = *leaves != size;
            *leaves = size;
            grown
        });
        // Free the old copy outside the lock.
        drop(before);
        self.size = size;
        self.applied.send_replace(applied);
    }

    fn apply_entry(&mut self, entry: Entry, batch: &mut Batch) -> Result<(), Fault> {
        let at = entry.log_id;
        batch.last = Some(at);
        let mut command = match entry.payload {
            EntryPayload::Blank => {
                batch.replies.push(Reply::Nothing);
                return Ok(());
            }
            EntryPayload::Membership(membership) => {
                self.store_membership(at, membership);
                batch.replies.push(Reply::Nothing);
                return Ok(());
            }
            EntryPayload::Normal(proposed) => proposed.command().clone(),
        };
        if command.version > MachineVersion::SUPPORTED {
            return Err(Fault::MachineVersion {
                index: at.index,
                needed: command.version.0,
                supported: MachineVersion::SUPPORTED.0,
            });
        }
        let place = quorate_core::LogId { term: at.leader_id.term, index: at.index };
        if mutant::is("clock-read-in-apply") {
            let wall = std::time::UNIX_EPOCH.elapsed().map_or(0, |wall| wall.as_micros() % 1_000);
            let span = Span::from_millis(u64::try_from(wall).unwrap_or_default());
            command.time = command.time.saturating_add(span);
        }
        let applied = self.machine.apply(place, command);
        let before = batch.first_leaf.map_or(self.size, |first| first + batch.leaves.len() as u64);
        let mut next = before;
        for effect in applied.effects {
            match effect {
                Effect::Leaf { index, bytes } => {
                    if index.get() != next {
                        return Err(Fault::LeafGap { index: index.get(), size: next });
                    }
                    next += 1;
                    batch.first_leaf.get_or_insert(index.get());
                    batch.leaves.push(bytes);
                }
                Effect::Raise(alarm) => batch.alarms.push(Raised { at, alarm }),
            }
        }
        let answer = Answer { outcome: applied.outcome, leaves: before..next };
        batch.replies.push(Reply::Answer(Box::new(answer)));
        Ok(())
    }

    fn store_membership(&mut self, at: LogId, membership: Membership) {
        self.membership = StoredMembership::new(Some(at), membership);
    }

    /// No effects: what the snapshot's entries caused was done when they were applied.
    fn install(&mut self, restored: RestoredMachine) {
        self.machine = restored.machine;
        // Counted before the leaves are announced, so that their reader knows to verify the state.
        self.restored.send_modify(|count| *count += 1);
        self.membership = restored.meta.last_membership;
        self.show(restored.meta.last_log_id);
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.fault.raise(Fault::MachineEnded);
        }
    }
}
