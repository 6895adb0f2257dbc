//! Tells an agent's restart from a copy of its disk, which may run beside the original (*single-effect*).
//!
//! A process locks its journal. So an earlier process that had the same file open during the same boot has ended. Any
//! other may still be acting on another host, and its outcome is not probed until its deadlines have passed.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use quorate_attest::id::Nonce;
use quorate_attest::log_time::Span;
use quorate_attest::merkle::leaf_hash;
use quorate_attest::mutant;

use super::act::REST;
use super::{Executor, Order};
use crate::host::Boot;
use crate::journal::Entry;
use crate::log::trust::DecisionStatus;

/// The random bytes of a process's nonce. The others identify its boot and its journal file.
const RANDOM_BYTES: usize = 10;

/// Draws the nonce of the process that has `journal` open. It is all random if the boot or the file is unknown.
///
/// # Errors
/// The system has no randomness.
pub fn process_nonce(journal: &Path) -> Result<Nonce, getrandom::Error> {
    let mut random = [0; 16];
    getrandom::fill(&mut random)?;
    let lock = Boot::current().zip(std::fs::metadata(journal).ok());
    let lock = lock.and_then(|(boot, file)| borsh::to_vec(&(boot, file.dev(), file.ino())).ok());
    Ok(lock.map_or(Nonce::from_bytes(random), |lock| nonce_under(&lock, random)))
}

/// Returns the nonce of a process that holds `lock`, which no two processes can hold at once.
#[must_use]
pub fn nonce_under(lock: &[u8], mut random: [u8; 16]) -> Nonce {
    random[RANDOM_BYTES..].copy_from_slice(&leaf_hash(lock).as_bytes()[RANDOM_BYTES..16]);
    Nonce::from_bytes(random)
}

fn have_same_lock(one: &Nonce, other: &Nonce) -> bool {
    one.as_bytes()[RANDOM_BYTES..] == other.as_bytes()[RANDOM_BYTES..]
}

impl Executor {
    /// Waits until the process that claimed `entry` can no longer be acting. Returns `false` if the decision ended
    /// meanwhile, or this agent's outcome reached the log.
    pub(super) async fn outlast_original(&self, order: &Order, entry: &Entry) -> bool {
        let mut claimants = entry.claim.iter().flat_map(|claim| &claim.by);
        // A report is written only after the action, or after this wait.
        let is_over = entry.report.is_some() || claimants.all(|it| have_same_lock(it, &self.nonce));
        let left = self.time_left(order, entry);
        if is_over || left == Span::ZERO || mutant::is("clone-reports-at-once") {
            return true;
        }
        let why = format!(
            "this host has rebooted or its disk was copied, so the original may still be acting; \
             the outcome is probed in {}, or end the decision with `quorate action abandon`",
            left.words()
        );
        tracing::warn!(token = %order.token(), why);
        self.quorum.explain(order.token().number, &why);
        let ended = self.status_becomes(order, &[DecisionStatus::Ended, DecisionStatus::Answered]);
        tokio::time::timeout(Duration::from_millis(left.get()), ended).await.is_err()
    }

    /// Returns how long the original may still execute and verify, by this agent's deadlines.
    fn time_left(&self, order: &Order, entry: &Entry) -> Span {
        let started = entry.started.unwrap_or(order.decision().expires);
        let acting = self.deadlines.execute + self.time_to_copy(order, started) + REST;
        let limit = (acting + self.deadlines.verify + REST).as_millis();
        let limit = Span::from_millis(u64::try_from(limit).unwrap_or(u64::MAX));
        let view = self.view.borrow();
        let skew = view.history().map_or(Span::ZERO, |history| history.charter().skew);
        // A clock that is ahead must not shorten the wait.
        let now = self.clock.now();
        let now = view.head().map_or(now, |head| now.min(head.as_of().to_log_time()));
        started.saturating_add(limit).saturating_add(skew).since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_has_the_lock_of_its_predecessor_and_a_copy_does_not() {
        let directory = tempfile::tempdir().unwrap();
        let [journal, copy, missing] = ["a", "b", "c"].map(|name| directory.path().join(name));
        std::fs::write(&journal, "journal").unwrap();
        std::fs::copy(&journal, &copy).unwrap();
        let nonce = |path| process_nonce(path).unwrap();
        assert_ne!(nonce(&journal), nonce(&journal));
        assert!(have_same_lock(&nonce(&journal), &nonce(&journal)));
        assert!(!have_same_lock(&nonce(&journal), &nonce(&copy)));
        assert!(!have_same_lock(&nonce(&missing), &nonce(&missing)));
    }
}
