//! The start window of a new decision.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::history::History;
use quorate_attest::id::ClusterId;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::number::LeafIndex;
use quorate_attest::proposal::Proposal;
use quorate_attest::shared::Shared;

/// For each cluster, until when gates may accept a head by a max-age that has been shortened.
///
/// A charter leaf carries no time, so the log cannot check these times. They only place a decision's
/// start window; the survivor's agent and gate count the wait from the amendment's certification.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct FormerAgeEnds {
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    of: Shared<BTreeMap<ClusterId, LogTime>>,
}

impl FormerAgeEnds {
    /// Records the ages that the leaf `amendment`, appended at `now`, has shortened.
    pub(crate) fn note(&mut self, history: &History, amendment: LeafIndex, now: LogTime) {
        let charter = history.charter();
        for line in &charter.cluster {
            let ages = history.former_ages(&line.name);
            if let Some(former) = ages.last().filter(|former| former.amendment == amendment) {
                let end = now.saturating_add(former.age).saturating_add(charter.skew);
                let known = self.of.entry(line.name.clone()).or_insert(end);
                *known = end.max(*known);
            }
        }
    }

    /// Moves every recorded time `by` into the past.
    pub(crate) fn set_back(&mut self, by: Span) {
        self.of.values_mut().for_each(|end| *end = end.saturating_sub(by));
    }

    /// Returns the not-before and the end of the start window of a decision made at `now`.
    pub(crate) fn window(
        &self,
        history: &History,
        proposal: &Proposal,
        now: LogTime,
    ) -> (LogTime, LogTime) {
        let earliest = history.earliest_start(proposal, now);
        let waits = earliest > now || history.may_skip_wait(proposal);
        let former = self.of.get(&proposal.cluster).filter(|_| waits);
        let not_before = former.map_or(earliest, |end| earliest.max(*end));
        (not_before, not_before.saturating_add(history.charter().start_window(proposal)))
    }
}
