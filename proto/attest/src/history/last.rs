//! The newest decision on each target that has a pending undo.
//!
//! A decision with `param ttl-ms` arms an undo that runs outside the slot. Before undoing, the
//! agent checks here that no later decision changed the target, whichever agent executed it
//! (*single-effect*).
//!
//! An entry is dropped once its undo is overdue by [`KEPT`]. A missing entry does not mean
//! "unchanged": the undo must not run.

use borsh::{BorshDeserialize, BorshSerialize};

use super::History;
use crate::charter::Charter;
use crate::id::{ClusterId, ProposalId, Word};
use crate::leaf::{Decision, Void};
use crate::log_time::{LogTime, Span};
use crate::mutant;
use crate::number::DecisionNumber;
use crate::remediation::Kind;

/// How long an undo may be overdue: 30 days.
const KEPT: Span = Span::from_secs(30 * 24 * 60 * 60);

/// The newest decision of one target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct LastOn {
    /// Its number; a re-issue of the same action has a higher one.
    pub number: DecisionNumber,
    /// Its proposal, which is equal across re-issues. Compare this field.
    pub proposal: ProposalId,
}

/// An update of a target's newest decision.
pub(super) struct LastUpdate {
    pub(super) target: Word,
    pub(super) until: LogTime,
    pub(super) last: LastOn,
}

impl Charter {
    /// Returns whether an action of `kind` leaves a pending undo of its target in place (rules version
    /// 5). Only an action that takes the target out or brings it back replaces the undo, and a
    /// promotion, after which the old primary must stay out.
    pub fn keeps_undo(&self, kind: Kind) -> bool {
        let replaces = kind.takes_out()
            || kind.ends_outage_of().is_some()
            || matches!(kind, Kind::Failover | Kind::ActivateRegion | Kind::Readmit);
        self.is_v5() && !replaces && !mutant::is("any-action-drops-an-undo")
    }
}

impl History {
    /// Returns the newest decision on a target whose undo is pending or overdue by at most 30 days.
    /// With `None`, no undo of this target may run.
    pub fn last_on(&self, cluster: &ClusterId, target: &Word) -> Option<LastOn> {
        self.last.get(&(cluster.clone(), target.clone())).copied()
    }

    pub(super) fn changed_by(
        &self,
        decision: &Decision,
        proposal: ProposalId,
    ) -> Option<LastUpdate> {
        if self.charter.keeps_undo(decision.proposal.kind) {
            return None;
        }
        let until = match decision.proposal.ttl() {
            Some(ttl) => decision.expires.saturating_add(ttl).saturating_add(KEPT),
            // Kept for as long as the decision before it.
            None if self.last_on(&decision.cluster, &decision.proposal.target).is_some() => {
                decision.time
            }
            None => return None,
        };
        let last = LastOn { number: decision.number, proposal };
        Some(LastUpdate { target: decision.proposal.target.clone(), until, last })
    }

    /// Restores the previous decision after a refused one, which never ran.
    pub(super) fn restored_by(void: &Void, before: Option<LastOn>) -> Option<LastUpdate> {
        Self::restored(void.proposal.target.clone(), void.time, before)
    }

    /// Restores the previous decision, whose undo is still due, after one that had no effect on any
    /// executor. The entry is kept at least as long as before.
    pub(super) fn restored(
        target: Word,
        until: LogTime,
        before: Option<LastOn>,
    ) -> Option<LastUpdate> {
        before.map(|last| LastUpdate { target, until, last })
    }
}
