//! The log times of claims and pauses, whose signed texts have none (rules version 5).
//!
//! They are only shown. No rule reads them, and each is dropped with its claim or pause.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::Claim;
use quorate_attest::id::{ClusterId, Digest, KeyName};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::DecisionNumber;
use quorate_attest::text::Statement as _;

use crate::state::State;

/// The time of each claim that is held, and of each pause in force by the digest of its text.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Times {
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    pub(super) claims: BTreeMap<(ClusterId, DecisionNumber, KeyName), LogTime>,
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    pub(super) pauses: BTreeMap<Digest, LogTime>,
}

impl State {
    /// Returns the time at which `agent` claimed a decision that holds its slot.
    pub fn claimed_at(
        &self,
        cluster: &ClusterId,
        number: DecisionNumber,
        agent: &KeyName,
    ) -> Option<LogTime> {
        self.v2.sections.times.claims.get(&(cluster.clone(), number, agent.clone())).copied()
    }

    /// Returns the time at which the pause with this digest began.
    pub fn paused_at(&self, pause: &Digest) -> Option<LogTime> {
        self.v2.sections.times.pauses.get(pause).copied()
    }

    /// Notes the time of a new claim.
    pub(crate) fn note_claim(&mut self, claim: &Claim) {
        if self.keeps_times() {
            let key = (claim.cluster.clone(), claim.number, claim.agent.clone());
            self.v2.sections.times.claims.insert(key, self.time);
        }
    }

    /// Notes the time of a pause that has just become a leaf. A resume leaves nothing behind.
    pub(crate) fn note_pause(&mut self, pause: Digest) {
        if self.keeps_times() {
            self.v2.sections.times.pauses.entry(pause).or_insert(self.time);
            self.forget_times();
        }
    }

    /// Drops the times of the claims and pauses that have ended.
    pub(crate) fn forget_times(&mut self) {
        let (Some(ledger), times) = (&self.ledger, &mut self.v2.sections.times) else { return };
        let is_claimed = |(cluster, number, _): &(ClusterId, DecisionNumber, KeyName)| {
            ledger.running(cluster).is_some_and(|running| running.has(*number))
        };
        if !times.claims.keys().all(is_claimed) {
            times.claims.retain(|key, _| is_claimed(key));
        }
        if !times.pauses.is_empty() {
            let in_force = ledger.history().pauses(self.time).map(|pause| pause.digest());
            let in_force = BTreeSet::from_iter(in_force);
            times.pauses.retain(|pause, _| in_force.contains(pause));
        }
    }

    /// Moves the times after `to` back to it, because a wrong clock stamped them.
    pub(crate) fn set_times_back(&mut self, to: LogTime) {
        let Times { claims, pauses } = &mut *self.v2.sections.times;
        for time in claims.values_mut().chain(pauses.values_mut()) {
            *time = to.min(*time);
        }
    }

    fn keeps_times(&self) -> bool {
        self.ledger.as_ref().is_some_and(|ledger| ledger.charter().is_v5())
    }
}
