//! The accounting of actions that never started: cancelled, or declined by every executor (rules
//! version 2). Neither spends budget nor starts a cooldown. From version 5 neither is an attempt, which
//! [`Ledger::record_refusal`] has seen to before.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::ClusterId;
use quorate_attest::leaf::{CancelCause, Void};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::Proposal;
use quorate_attest::shared::Shared;

use super::{Ledger, Retries, Running};

/// For each cluster, the attempts on the target of its newest action before that action.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) struct Retractions(Shared<BTreeMap<ClusterId, Retries>>);

impl Retractions {
    /// Moves every recorded time `by` into the past.
    pub(super) fn set_back(&mut self, by: Span) {
        self.0.values_mut().for_each(|retries| retries.set_back(by));
    }
}

impl Ledger {
    /// Saves the attempt count of a target before a new action raises it.
    pub(super) fn remember_attempts(&mut self, proposal: &Proposal) {
        if self.is_v2() {
            let before = self.retries.only(&proposal.cluster, &proposal.target);
            self.v2.retractions.0.insert(proposal.cluster.clone(), before);
        }
    }

    /// Records a cancellation. It counts towards the retry cap only if running executors let the decision
    /// expire, because that would repeat without end, and if it is no false alarm.
    pub(super) fn record_cancel(&mut self, void: &Void, cause: CancelCause) {
        let cluster = &void.cluster;
        if let Some(running) = self.running.get(cluster).filter(|_| void.is_release()) {
            // The hosts that reported may have acted. If none has, the units are back already.
            let end = running.end();
            self.complete(cluster, end, void.time);
            return;
        }
        self.release(cluster, void.time);
        self.before.remove(cluster);
        self.excuse(&void.proposal);
        if let Some(before) = self.v2.retractions.0.remove(cluster)
            && cause != CancelCause::Expired
        {
            self.retries.retract(cluster, &void.proposal.target, &before);
        }
    }

    /// Records that every executor declined. The attempt counts towards the retry cap, unless it is a
    /// false alarm.
    pub(super) fn record_decline(&mut self, cluster: &ClusterId, now: LogTime) {
        if let Some(running) = self.release(cluster, now) {
            // An executor may have declined because of the target's health, so it must be seen again.
            self.setbacks.note(running.proposal(), now);
            self.excuse(running.proposal());
        }
    }

    /// Takes back the attempt of the cluster's newest action if it was a false alarm (rules version 3).
    pub(super) fn excuse(&mut self, proposal: &Proposal) {
        if self.history.is_false_alarm(proposal) {
            self.retract(proposal);
        }
    }

    /// Takes back the attempt of the cluster's newest action.
    pub(super) fn retract(&mut self, proposal: &Proposal) {
        if let Some(before) = self.v2.retractions.0.remove(&proposal.cluster) {
            self.retries.retract(&proposal.cluster, &proposal.target, &before);
        }
    }

    fn release(&mut self, cluster: &ClusterId, now: LogTime) -> Option<Running> {
        self.refund(cluster);
        self.outages.postpone(cluster, now);
        self.running.remove(cluster)
    }
}
