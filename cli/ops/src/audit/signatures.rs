//! Parallel verification of an export's signatures while its entries are validated.
//!
//! There is one thread per CPU, including the validating thread, which checks signatures whenever
//! it is ahead. The threads therefore do not compete for CPUs.

use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::thread::{JoinHandle, available_parallelism, spawn};

use quorate_attest::export::{EntrySignatures, ExportRefused};

/// The number of batches queued per thread, which bounds the read-ahead.
const WAITING: usize = 4;

/// The threads that check signatures, including the caller's.
pub(super) struct Checkers {
    others: Vec<Checker>,
    /// The result of the caller's thread.
    own: Result<(), ExportRefused>,
}

struct Checker {
    batches: SyncSender<EntrySignatures>,
    thread: JoinHandle<Result<(), ExportRefused>>,
}

impl Checkers {
    /// Starts one thread per CPU, except for the caller's.
    pub(super) fn start() -> Self {
        let processors = available_parallelism().map_or(1, usize::from);
        Self { others: (1..processors).map(|_| Checker::start()).collect(), own: Ok(()) }
    }

    /// Queues a batch, or checks it here if all threads are busy. Batches must arrive in log order.
    /// Returns `false` once an invalid signature is known.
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

    /// Waits for all threads, and returns the first entry with an invalid signature.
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
