//! Bars: proposals that automation may not reopen until an operator acknowledges them.
//!
//! Without a bar, automation would repeat a vetoed, rejected or withdrawn proposal every second.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{ClusterId, ProposalId, Word};
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::shared::Shared;

/// The most bars per cluster. At the limit automation opens nothing there; no bar is evicted.
pub const BARS_PER_CLUSTER: usize = 512;

/// The identity of an automatic proposal: cluster, kind and target.
pub(crate) type Question = (ClusterId, Kind, Word);

/// Returns the proposal's cluster, kind and target.
pub(crate) fn question(proposal: &Proposal) -> Question {
    (proposal.cluster.clone(), proposal.kind, proposal.target.clone())
}

/// The barred questions, each with the proposal that was turned down.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Bars {
    #[borsh(deserialize_with = "crate::encoding::read_shared_map")]
    by: Shared<BTreeMap<Question, ProposalId>>,
}

impl Bars {
    pub(crate) fn raise(&mut self, proposal: &Proposal) {
        self.by.insert(question(proposal), proposal.id());
    }

    /// Removes the bar that `proposal` raised in `cluster`.
    pub(crate) fn acknowledge(&mut self, cluster: &ClusterId, proposal: ProposalId) {
        self.by.keep(|(of, _, _), by| of != cluster || *by != proposal);
    }

    pub(crate) fn bars(&self, question: &Question) -> Option<ProposalId> {
        self.by.get(question).copied()
    }

    /// Lists the bars of `cluster`.
    pub(crate) fn of<'a>(
        &'a self,
        cluster: &'a ClusterId,
    ) -> impl Iterator<Item = (&'a Question, ProposalId)> {
        let own = self.by.iter().filter(move |((of, _, _), _)| of == cluster);
        own.map(|(question, by)| (question, *by))
    }

    /// Lists the proposals that raised the bars of all clusters.
    pub(crate) fn proposals(&self) -> impl Iterator<Item = ProposalId> {
        self.by.values().copied()
    }

    pub(crate) fn is_full(&self, cluster: &ClusterId) -> bool {
        self.of(cluster).count() >= BARS_PER_CLUSTER
    }
}
