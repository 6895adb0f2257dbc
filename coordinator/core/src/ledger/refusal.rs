//! Refusals: decisions that every executor declined, that expired unclaimed or that coordinators refused.
//!
//! A refusal changed nothing, so it counts against no budget or breaker, whoever proposed it (rules
//! version 5). Nothing would then stop automation from repeating one, so it has to wait longer after
//! each (*budget*). That wait ends by itself, unlike an open breaker, so a real failure is still repaired.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{ClusterId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::shared::Shared;

use super::Ledger;

/// The waits after the first refusals of a series, in seconds. The last one repeats.
const WAITS: [u64; 9] = [0, 0, 10, 20, 40, 80, 160, 320, 600];
/// A series is over when its newest refusal is this old.
const QUIET: Span = Span::from_secs(3_600);

/// The recent refusals of automatic decisions of one kind on one target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Series {
    pub(crate) count: u32,
    newest: LogTime,
}

impl Series {
    /// Returns when automation may have its next decision on the target.
    pub(crate) fn next_allowed(self) -> LogTime {
        let wait = WAITS.iter().take(self.count as usize).next_back();
        self.newest.saturating_add(Span::from_secs(wait.copied().unwrap_or(0)))
    }
}

/// A cluster, a target, a kind, and whether it starts a crashed member.
type Key = (ClusterId, Word, Kind, bool);

/// The series of each target that has one.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct BackOffs(
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")] Shared<BTreeMap<Key, Series>>,
);

impl BackOffs {
    /// Moves every recorded time `by` into the past.
    pub(super) fn set_back(&mut self, by: Span) {
        self.0.values_mut().for_each(|series| series.newest = series.newest.saturating_sub(by));
    }

    /// Ends every series of a target.
    pub(super) fn reset(&mut self, cluster: &ClusterId, target: &Word) {
        self.0.keep(|(of, on, ..), _| of != cluster || on != target);
    }

    /// Drops the series that are over. Called only while recording a leaf.
    pub(super) fn forget(&mut self, now: LogTime) {
        self.0.keep(|_, series| now.since(series.newest) < QUIET);
    }
}

impl Ledger {
    /// Takes back the units and the attempt of the running action, which has ended as a refusal.
    pub(super) fn record_refusal(&mut self, cluster: &ClusterId) {
        let Some(proposal) = self.running.get(cluster).map(|it| it.proposal().clone()) else {
            return;
        };
        let is_automatic = self.charter().agent(&proposal.proposer).is_some();
        if mutant::is("false-alarm-counts") || !is_automatic && mutant::is("refused-request-counts")
        {
            return;
        }
        self.refund(cluster);
        self.retract(&proposal);
        if is_automatic && !mutant::is("false-alarms-are-endless") {
            let count = self.refusals_of(&proposal).map_or(1, |it| it.count.saturating_add(1));
            let series = Series { count, newest: self.history.time() };
            let key = self.key_of(&proposal);
            self.back_offs.0.insert(key, series);
        }
    }

    /// Returns the recent refusals of automatic decisions in the series of `proposal`.
    pub(crate) fn refusals_of(&self, proposal: &Proposal) -> Option<Series> {
        self.back_offs.0.get(&self.key_of(proposal)).copied()
    }

    /// Each kind has its own series, and so has the start of a crashed member. A member that declines its
    /// restarts therefore delays neither its ban nor its start after a real crash.
    fn key_of(&self, proposal: &Proposal) -> Key {
        let is_start = self.charter().starts_crashed(proposal);
        (proposal.cluster.clone(), proposal.target.clone(), proposal.kind, is_start)
    }
}
