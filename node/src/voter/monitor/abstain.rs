//! An observer's reasons for not voting, which it logs and publishes as facts for `proposal show`.

use std::collections::BTreeMap;

use quorate_attest::agent_statement::Fact;
use quorate_attest::id::ProposalId;
use quorate_attest::log_time::{LogTime, Span};

use crate::voter::vote::Abstention;

/// A reason that changes, such as one with a measured time in it, is replaced at most this often.
const REPLACE_AFTER: Span = Span::from_secs(10);

/// The newest reason for each open proposal that this observer has not approved, and when it was noted.
#[derive(Debug, Default)]
pub(super) struct Abstentions(BTreeMap<ProposalId, (String, LogTime)>);

impl Abstentions {
    /// Notes and logs a reason, unless it is known or the last one is recent.
    pub(super) fn note(&mut self, proposal: ProposalId, why: String, now: LogTime) {
        let stands =
            |(known, at): &(String, LogTime)| *known == why || now.since(*at) < REPLACE_AFTER;
        if !self.0.get(&proposal).is_some_and(stands) {
            tracing::info!(%proposal, why, "abstaining");
            self.0.insert(proposal, (why, now));
        }
    }

    pub(super) fn has(&self, proposal: &ProposalId) -> bool {
        self.0.contains_key(proposal)
    }

    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut LogTime> {
        self.0.values_mut().map(|(_, at)| at)
    }

    pub(super) fn retain(&mut self, is_undecided: impl Fn(&ProposalId) -> bool) {
        self.0.retain(|proposal, _| is_undecided(proposal));
    }

    /// Returns one fact for each reason.
    pub(super) fn facts(&self) -> impl Iterator<Item = Fact> {
        self.0.iter().filter_map(|(id, (why, _))| Abstention::fact(*id, why))
    }
}
