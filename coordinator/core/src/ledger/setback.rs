//! Setbacks: the time of the last failed action on each target.
//!
//! Earlier observations do not show how the action left the target, so it does not count towards a
//! floor until it is observed again. Otherwise the entry that reports harm could decide the next
//! approval on stale facts (*floor*).

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{ClusterId, MemberId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::proposal::Proposal;
use quorate_attest::shared::Shared;

/// The newest setback of each target.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Setbacks {
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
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

    /// Returns when the last action on a member failed, if that is still recorded.
    pub(crate) fn of(&self, cluster: &ClusterId, member: &MemberId) -> Option<LogTime> {
        let word = format!("member:{member}").parse().ok()?;
        self.last.get(&(cluster.clone(), word)).copied()
    }

    /// Returns a copy restricted to `cluster`.
    pub(crate) fn only(&self, cluster: &ClusterId) -> Self {
        let mut only = self.clone();
        only.last.keep(|(of, _), _| of == cluster);
        only
    }

    /// Drops setbacks older than `matters` for their cluster. Called only while recording a leaf.
    pub(crate) fn forget(&mut self, matters: impl Fn(&ClusterId) -> Span, now: LogTime) {
        self.last.keep(|(cluster, _), at| at.saturating_add(matters(cluster)) >= now);
    }
}
