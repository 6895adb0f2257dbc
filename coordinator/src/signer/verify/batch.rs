//! Verifies a batch of leaves with their signatures checked on all CPUs.
//!
//! The batch is appended to a copy of the ledger, which replaces the ledger only once every signature
//! has verified. After any failure the caller verifies leaf by leaf, which finds the invalid one.

use std::{sync::mpsc, thread};

use quorate_attest::{
    mutant,
    signed::{Deferred, DeferredLine, Signatures},
};

use super::{Verifier, cancel_by};

/// The fewest unverified leaves that are worth a thread.
const LEAVES_PER_THREAD: usize = 16;

impl Verifier {
    /// Verifies all of `entries` and returns `true`, or changes nothing.
    pub(super) fn judge_batch(&mut self, entries: &[(u64, Vec<u8>)]) -> bool {
        let unverified = entries.iter().filter(|(index, _)| *index >= self.trusted).count();
        let threads = unverified / LEAVES_PER_THREAD;
        // A snapshot's ledger is compared at exactly its size.
        let spans = |(size, _): (u64, _)| entries.iter().any(|(index, _)| *index == size);
        if threads < 2 || self.expected.is_some_and(spans) {
            return false;
        }
        let Some(mut ledger) = self.ledger.clone() else { return false };
        let mut assembler = self.assembler.clone();
        let judged = verifying(threads, |signatures| {
            let mut judged = Vec::with_capacity(entries.len());
            for (index, bytes) in entries {
                let Some(leaf) = assembler.push(bytes).ok()? else { continue };
                self.pinned.check(&leaf).ok()?;
                let (is_new, later) = (*index >= self.trusted, Deferred::default());
                let cancel = cancel_by(&ledger, *index, &leaf).filter(|_| is_new);
                let check = if is_new { Signatures::Defer(&later) } else { Signatures::Trust };
                ledger.append(&leaf, check).ok()?;
                signatures.send(later.into_lines()).ok()?;
                judged.push((*index, leaf.into_leaf(), cancel));
            }
            Some(judged)
        });
        let Some(judged) = judged else { return false };
        self.newest = Some(ledger.history().time());
        (self.ledger, self.assembler) = (Some(ledger), assembler);
        for (index, leaf, cancel) in judged {
            self.cancels.extend(cancel);
            self.note(index, leaf);
        }
        true
    }
}

/// Runs `produce`, and returns its result if all signatures that it sends are valid. They are
/// checked meanwhile on at most `threads` threads, which this one joins when it is done.
fn verifying<T>(
    threads: usize,
    produce: impl FnOnce(mpsc::Sender<Vec<DeferredLine>>) -> Option<T>,
) -> Option<T> {
    let (sender, queue) = mpsc::channel::<Vec<DeferredLine>>();
    #[expect(clippy::disallowed_types, reason = "the threads share one receiver")]
    let queue = std::sync::Mutex::new(queue);
    let next = || queue.lock().ok()?.recv().ok();
    let check = || std::iter::from_fn(next).flatten().all(|line| line.verify().is_ok());
    let threads = threads.min(thread::available_parallelism().map_or(1, usize::from));
    thread::scope(|scope| {
        // If a thread cannot be started, the others do its share.
        let start = |_| thread::Builder::new().spawn_scoped(scope, check).ok();
        let others: Vec<_> = (1..threads).filter_map(start).collect();
        let produced = produce(sender);
        let mut are_valid = check();
        for other in others {
            are_valid &= other.join().unwrap_or(false);
        }
        produced.filter(|_| are_valid || mutant::is("batch-signatures-ignored"))
    })
}
