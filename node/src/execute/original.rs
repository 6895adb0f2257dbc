//! Tells an agent's restart from a copy of its disk, which may run beside the original (*single-effect*).
//!
//! A process locks its journal. So an earlier process that had the same file open during the same boot has ended. Any
//! other may still be acting on another host, and its outcome is not probed until its deadlines have passed.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use quorate_attest::id::Nonce;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::merkle::leaf_hash;
use quorate_attest::mutant;
use quorate_member::host::Boot;

use super::act::REST;
use super::verdict::time_to_judge;
use super::{Executor, VerifiedDecision};
use crate::journal::Entry;

/// The random bytes of a process's nonce. The others identify its boot and its journal file.
const RANDOM_BYTES: usize = 10;

/// Draws the nonce of the process that has `journal` open. It is all random if the boot or the file is unknown.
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
    /// Says why `entry` cannot be probed yet: the process that claimed it may still be acting.
    pub(super) fn original_may_act(
        &self,
        order: &VerifiedDecision,
        entry: &Entry,
    ) -> Option<String> {
        let mut claimants = entry.claim.iter().flat_map(|claim| &claim.by);
        // A report is written only after the action, or after this wait.
        let is_over = entry.report.is_some() || claimants.all(|it| have_same_lock(it, &self.nonce));
        if is_over || mutant::is("clone-reports-at-once") {
            return None;
        }
        let view = self.view.borrow().clone();
        let skew = view.history().map_or(Span::ZERO, |history| history.charter().skew);
        let end = self.latest_end(order, entry).saturating_add(skew);
        // A clock that is ahead must not shorten the wait.
        let now = self.clock.now();
        let now = view.head().map_or(now, |head| now.min(head.as_of().to_log_time()));
        (now < end).then(|| {
            format!(
                "this host has rebooted or its disk was copied, so the original may still be \
                 acting; this agent probes the outcome by itself after {}",
                end.utc()
            )
        })
    }

    /// Returns when the original has executed and verified at the latest, by this agent's deadlines.
    /// Under load it may measure for longer, but it has stopped acting.
    fn latest_end(&self, order: &VerifiedDecision, entry: &Entry) -> LogTime {
        // A continuation has a later window than the entry that it continues.
        let expires = order.decision().expires.min(entry.forget_after);
        let started = entry.started.unwrap_or(expires);
        let copy = self.time_to_copy(order, entry.prepared.as_ref(), started..expires);
        let acting = self.time_to_act(order, copy);
        let judging =
            entry.prepared.as_ref().map_or(Duration::ZERO, |it| time_to_judge(&it.witness));
        let limit = (acting + self.deadlines.verify + judging + REST).as_millis();
        started.saturating_add(Span::from_millis(u64::try_from(limit).unwrap_or(u64::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_nonces_share_a_lock_across_restarts_but_not_across_journal_copies() {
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
