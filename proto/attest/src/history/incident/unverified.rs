//! Recoveries without an execution record, which only an operator can close.

use borsh::{BorshDeserialize, BorshSerialize};

use super::{Incident, Incidents};
use crate::id::{ClusterId, Digest, PlaybookId, Word};
use crate::log_time::LogTime;
use crate::number::DecisionNumber;

/// The number of unverified incidents, per target and playbook, that blocks new ones.
pub const UNVERIFIED_MAX: usize = 16;

/// A successful attempt whose execution record is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Unverified {
    /// Log time of the leaf that recorded the success.
    pub since: LogTime,
    /// The first decision without a record.
    pub number: DecisionNumber,
}

impl Incidents {
    /// How many unverified incidents a target has under a playbook.
    pub(in super::super) fn unverified(
        &self,
        (cluster, target, playbook, digest): (&ClusterId, &Word, &PlaybookId, &Digest),
    ) -> usize {
        let counts = |of: &ClusterId, incident: &Incident| {
            of == cluster
                && incident.unverified.is_some()
                && incident.is_of(target, playbook, digest)
        };
        self.iter().filter(|(of, _, incident)| counts(of, incident)).count()
    }

    /// Drops the target's ended incidents, except unverified ones.
    pub(super) fn reset(&mut self, cluster: &ClusterId, target: &Word) {
        self.of.retain(|(of, _), incident| {
            let ends = of == cluster && incident.target == *target && incident.last.ended.is_some();
            if ends && incident.unverified.is_some() {
                incident.reset = true;
                incident.escalated = None;
            }
            !ends || incident.unverified.is_some()
        });
    }
}
