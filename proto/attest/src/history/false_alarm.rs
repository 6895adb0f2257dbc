//! False alarms: decisions that were declined, were refused or expired, and changed nothing (rules
//! version 3).
//!
//! Usually the fault was gone, so they must not use up the attempts for a real one. The log cannot tell
//! them from a fault that the executor declines again and again, or from a proposer that flaps. So only
//! the first of a series on one target are free. The rest count as attempts, and lead to operators.
//! From version 5 that holds only for the attempts of a playbook, and no longer for the retry cap.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};

use super::History;
use crate::id::{ClusterId, ProposalId, Word};
use crate::leaf::{CancelCause, Leaf};
use crate::log_time::{LogTime, Span};
use crate::mutant;
use crate::proposal::Proposal;

/// The decisions of a series that are free.
const FREE_MAX: usize = 2;
/// A series is over when its newest decision ended this long ago.
const QUIET: Span = Span::from_secs(3_600);

/// The series of each target that has one.
pub(super) type FalseAlarms = BTreeMap<(ClusterId, Word), Series>;

/// The recent decisions on one target that changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Series {
    /// The proposals of the first decisions.
    free: Vec<ProposalId>,
    ended: LogTime,
}

impl Series {
    fn is_next_free(&self) -> bool {
        let is_within = self.free.len() < FREE_MAX || mutant::is("false-alarms-are-endless");
        is_within && !mutant::is("false-alarm-counts")
    }
}

impl History {
    /// Returns whether the decision of an automatic `proposal` has ended as a false alarm, which is
    /// not an attempt. That is known until its series is over.
    pub fn is_false_alarm(&self, proposal: &Proposal) -> bool {
        let series = self.v3.false_alarms.get(&(proposal.cluster.clone(), proposal.target.clone()));
        series.is_some_and(|it| it.free.contains(&proposal.id()))
            && self.charter.agent(&proposal.proposer).is_some()
    }

    /// Records an accepted leaf before it is applied. `frees` says whether it frees the slot.
    pub(super) fn note_false_alarm(&mut self, leaf: &Leaf, frees: bool) {
        if !self.charter.is_v3() {
            return;
        }
        if let Leaf::Decision(decision) = leaf {
            // The distance, because a reset of the log's time leaves an end in the future.
            self.v3.false_alarms.retain(|(of, _), series| {
                *of != decision.cluster || decision.time.distance(series.ended) < QUIET
            });
        }
        let Some((cluster, ended)) = leaf.cluster().zip(leaf.time()) else { return };
        let slot = self.clusters.get(cluster).and_then(|known| known.slot());
        let Some(slot) = slot.filter(|_| frees && self.changes_nothing(cluster, leaf)) else {
            return;
        };
        let (key, newest) = ((cluster.clone(), slot.target.clone()), slot.proposal);
        let free = self.v3.false_alarms.remove(&key).map(|it| it.free).unwrap_or_default();
        let mut series = Series { free, ended };
        if series.is_next_free() {
            series.free.push(newest);
            // A void takes back its playbook's attempt in any case.
            if matches!(leaf, Leaf::Outcome(_)) {
                self.incidents.excuse(cluster, newest);
            }
        }
        self.v3.false_alarms.insert(key, series);
    }

    /// Returns whether `leaf`, if it frees the slot, ends an action that never started. A cancellation
    /// for a silent executor or for the operators is always free, and belongs to no series.
    pub fn changes_nothing(&self, cluster: &ClusterId, leaf: &Leaf) -> bool {
        let Some(action) = self.action(cluster).filter(|it| !it.started) else { return false };
        if let Leaf::Outcome(outcome) = leaf {
            return action.is_declined_by(outcome);
        }
        let Leaf::Void(void) = leaf else { return false };
        void.refused() == Some(action.first)
            || void.is_release()
            || void.cancelled().is_some_and(|(_, cause)| cause == CancelCause::Expired)
    }
}
