//! Setbacks: when an action on a target last ended otherwise than well.
//!
//! What anybody saw of the target before that says nothing of how the action left it. Until it is seen
//! again it holds up no floor: else the next approval would be decided in the very entry that reports the
//! harm, on facts from before it (*floor*).

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{ClusterId, MemberId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::Proposal;
use quorate_attest::shared::Shared;

/// The newest setback of each target.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Setbacks {
    last: Shared<BTreeMap<(ClusterId, Word), LogTime>>,
}

impl Setbacks {
    /// Moves every recorded time `by` into the past.
    pub(super) fn set_back(&mut self, by: Span) {
        self.last.values_mut().for_each(|at| *at = at.saturating_sub(by));
    }

    pub(crate) fn note(&mut self, proposal: &Proposal, now: LogTime) {
        self.last.insert((proposal.cluster.clone(), proposal.target.clone()), now);
    }

    /// When the last action on a member ended badly, as far as it still matters.
    pub(crate) fn of(&self, cluster: &ClusterId, member: &MemberId) -> Option<LogTime> {
        let word = format!("member:{member}").parse().ok()?;
        self.last.get(&(cluster.clone(), word)).copied()
    }

    /// Only those of `cluster`.
    pub(crate) fn only(&self, cluster: &ClusterId) -> Self {
        let mut only = self.clone();
        only.last.keep(|(of, _), _| of == cluster);
        only
    }

    /// Drops what is older than `matters` for its cluster, while a leaf is recorded.
    pub(crate) fn forget(&mut self, matters: impl Fn(&ClusterId) -> Span, now: LogTime) {
        self.last.keep(|(cluster, _), at| at.saturating_add(matters(cluster)) >= now);
    }
}
