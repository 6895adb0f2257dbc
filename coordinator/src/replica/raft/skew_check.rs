//! The clock-skew check, which drops entries dated in the future.
//!
//! Log time never decreases, so a leader whose clock is an hour ahead would advance the whole log
//! by an hour. A follower therefore refuses AppendEntries dated more than 2 s ahead of its clock,
//! which Raft treats as a lost message. It also refuses that leader's heartbeats until its clock
//! has caught up, so that they do not renew a useless lease.
//!
//! Old timestamps cannot be refused here, because entries legitimately arrive late after a
//! partition. This module only records when the leader had no uncommitted entries ([`IdleLeader`]), and
//! the signer does the rest.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use openraft::{EntryPayload, raft::AppendEntriesRequest};
use quorate_attest::log_time::LogTime;
use quorate_store::{LogId, TypeConfig};
use tokio::{sync::watch, time::Instant};

use crate::runtime::clock::Clock;

/// The leader's entries lie ahead of this coordinator's clock.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("log time {ahead} is more than 2 s ahead of this coordinator's clock")]
pub(crate) struct AheadOfClock {
    /// The time refused.
    pub ahead: LogTime,
}

/// A leader's message that ended exactly at its commit index, so it had no uncommitted entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdleLeader {
    /// The leader's term, in which it also committed the entry.
    pub term: u64,
    /// The commit index.
    pub index: u64,
    /// The time of arrival, by our wall clock.
    pub at: LogTime,
    /// The time of arrival, by the monotonic clock.
    pub heard: Instant,
}

/// The skew check of one replica. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct SkewCheck {
    clock: Clock,
    refused: Arc<LastRefusal>,
    calm: watch::Sender<Option<IdleLeader>>,
}

/// The last refused leader and entry. Separate atomics suffice: a torn read refuses or admits one
/// more message, and both are safe.
#[derive(Debug, Default)]
struct LastRefusal {
    term: AtomicU64,
    time_ms: AtomicU64,
    index: AtomicU64,
}

impl SkewCheck {
    /// Creates a check against `clock`.
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, refused: Arc::default(), calm: watch::Sender::new(None) }
    }

    /// Returns a watch of the newest message without uncommitted entries.
    pub(crate) fn calm(&self) -> watch::Receiver<Option<IdleLeader>> {
        self.calm.subscribe()
    }

    /// Records a message without uncommitted entries. Only a commit in the leader's own term
    /// counts: before that, it does not know which earlier entries are committed.
    pub(crate) fn note(&self, request: &AppendEntriesRequest<TypeConfig>) {
        let term = request.vote.leader_id().term;
        let end = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let Some(commit) = request.leader_commit.filter(|commit| Some(*commit) == end) else {
            return;
        };
        if commit.leader_id.term == term {
            let (at, heard) = (self.clock.now(), Instant::now());
            self.calm.send_replace(Some(IdleLeader { term, index: commit.index, at, heard }));
        }
    }

    /// Checks whether this message may reach Raft. It skips the entries that this replica `holds`: a new
    /// leader sends them again, and they stay dated ahead after the clocks are corrected.
    pub(super) fn admit_new(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        holds: impl Fn(&LogId) -> bool,
    ) -> Result<(), AheadOfClock> {
        let term = request.vote.leader_id().term;
        let new = request.entries.iter().filter(|entry| !holds(&entry.log_id));
        let newest = new.filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(proposed) => Some((proposed.command().time, entry.log_id.index)),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        });
        let newest = newest.max();
        if let Some((ahead, index)) = newest.filter(|(time, _)| self.clock.is_ahead(*time)) {
            self.refused.index.store(index, Ordering::Relaxed);
            self.refused.time_ms.store(ahead.get(), Ordering::Relaxed);
            self.refused.term.store(term, Ordering::Relaxed);
            return Err(AheadOfClock { ahead });
        }
        if self.refused.term.load(Ordering::Relaxed) == term && term > 0 {
            let ahead = LogTime::new(self.refused.time_ms.load(Ordering::Relaxed));
            // After a reset of the log's time, a snapshot takes this replica past the entry.
            let refused = self.refused.index.load(Ordering::Relaxed);
            let is_past = request.prev_log_id.is_some_and(|previous| previous.index >= refused);
            match ahead {
                Ok(ahead) if self.clock.is_ahead(ahead) && !is_past => {
                    return Err(AheadOfClock { ahead });
                }
                Ok(_) | Err(_) => self.refused.term.store(0, Ordering::Relaxed),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicI64;

    use openraft::vote::{RaftLeaderId, RaftVote};
    use quorate_attest::log_time::Span;
    use quorate_core::{Body, Command};
    use quorate_store::{Entry, LeaderId, Proposed, Vote};

    use super::*;

    fn append(term: u64, times: &[LogTime]) -> AppendEntriesRequest<TypeConfig> {
        let entries = times.iter().zip(1..).map(|(time, index)| Entry {
            log_id: LogId::new_term_index(term, index),
            payload: EntryPayload::Normal(
                Proposed::new(Command::internal(*time, Body::Tick)).unwrap(),
            ),
        });
        AppendEntriesRequest {
            vote: Vote::from_leader_id(LeaderId::new(term, 1), true),
            prev_log_id: Some(LogId::new_term_index(term, 0)),
            entries: entries.collect(),
            leader_commit: None,
        }
    }

    #[test]
    fn an_append_is_calm_only_if_it_ends_at_its_leaders_own_commit() {
        let clock = Clock::system();
        let skew_check = SkewCheck::new(clock.clone());
        let calm = skew_check.calm();
        let note = |request: AppendEntriesRequest<TypeConfig>, commit: Option<LogId>| {
            skew_check.note(&AppendEntriesRequest { leader_commit: commit, ..request });
            calm.borrow().map(|calm| (calm.term, calm.index))
        };
        let at = |term, index| Some(LogId::new_term_index(term, index));
        assert_eq!(note(append(3, &[]), None), None, "it claims nothing");
        assert_eq!(note(append(3, &[clock.now()]), at(3, 0)), None, "an entry is on its way");
        let of_a_predecessor = AppendEntriesRequest { prev_log_id: at(2, 9), ..append(3, &[]) };
        assert_eq!(note(of_a_predecessor, at(2, 9)), None, "not its own");
        assert_eq!(note(append(3, &[]), at(3, 7)), None, "we do not have all of it yet");
        assert_eq!(note(append(3, &[clock.now()]), at(3, 1)), Some((3, 1)));
        assert_eq!(note(append(4, &[]), at(4, 0)), Some((4, 0)));
    }

    #[test]
    fn a_future_dated_entry_is_accepted_again_if_it_is_already_stored() {
        let clock = Clock::system();
        let far = clock.now().saturating_add(Span::from_secs(3_600));
        let skew_check = SkewCheck::new(clock.clone());
        assert!(skew_check.admit_new(&append(3, &[far, clock.now()]), |id| id.index <= 1).is_ok());
        assert!(skew_check.admit_new(&append(3, &[far, far]), |id| id.index <= 1).is_err());
    }

    #[test]
    fn a_future_dated_entry_and_its_leaders_later_heartbeats_are_refused() {
        let shift = Arc::new(AtomicI64::new(0));
        let clock = Clock::shifted(Arc::clone(&shift));
        let skew_check = SkewCheck::new(clock.clone());
        let near = clock.now().saturating_add(Span::from_millis(1_000));
        let far = clock.now().saturating_add(Span::from_millis(60_000));
        assert!(skew_check.admit_new(&append(3, &[near]), |_| false).is_ok());
        assert!(skew_check.admit_new(&append(3, &[near, far]), |_| false).is_err());
        assert!(
            skew_check.admit_new(&append(3, &[]), |_| false).is_err(),
            "a heartbeat keeps no lease for it"
        );
        assert!(skew_check.admit_new(&append(4, &[]), |_| false).is_ok(), "another leader");
        shift.store(59_000, Ordering::Relaxed);
        assert!(
            skew_check.admit_new(&append(3, &[]), |_| false).is_ok(),
            "our clock has caught up"
        );
    }
}
