//! The signatures of an export, checked on every processor while its entries are judged.
//!
//! There is one thread for each processor, the judge's included: it checks signatures whenever it is ahead. So
//! none of them pushes another one off its processor.

use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::thread::{JoinHandle, available_parallelism, spawn};

use quorate_attest::export::{EntrySignatures, ExportRefused};

/// Batches that wait for one thread: what is read ahead of the signatures stays small.
const WAITING: usize = 4;

/// Threads that check signatures, and the caller's own.
pub(super) struct Checkers {
    others: Vec<Checker>,
    /// What the caller's thread has found.
    own: Result<(), ExportRefused>,
}

struct Checker {
    batches: SyncSender<EntrySignatures>,
    thread: JoinHandle<Result<(), ExportRefused>>,
}

impl Checkers {
    /// Starts one for each processor but the caller's.
    pub(super) fn start() -> Self {
        let processors = available_parallelism().map_or(1, usize::from);
        Self { others: (1..processors).map(|_| Checker::start()).collect(), own: Ok(()) }
    }

    /// Has a batch checked, here if all others are busy; later batches have later entries. Answers whether
    /// to go on: not once a false signature is known.
    pub(super) fn give(&mut self, mut batch: EntrySignatures) -> bool {
        for checker in &self.others {
            match checker.batches.try_send(batch) {
                Ok(()) => return true,
                Err(TrySendError::Full(back)) => batch = back,
                Err(TrySendError::Disconnected(_)) => return false,
            }
        }
        if self.own.is_ok() {
            self.own = batch.verify();
        }
        self.own.is_ok()
    }

    /// Waits for all: the first entry with a false signature.
    pub(super) fn first_false(self) -> Option<ExportRefused> {
        let found = self.others.into_iter().filter_map(Checker::end);
        found.chain(self.own.err()).min_by_key(ExportRefused::entry)
    }
}

impl Checker {
    fn start() -> Self {
        let (batches, given) = sync_channel::<EntrySignatures>(WAITING);
        let thread = spawn(move || given.iter().try_for_each(|batch| batch.verify()));
        Self { batches, thread }
    }

    fn end(self) -> Option<ExportRefused> {
        drop(self.batches);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).err()
    }
}
