//! Bars: proposals that automation may not reopen until an operator acknowledges them.
//!
//! Without a bar, automation would repeat a vetoed, rejected or withdrawn proposal every second.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, ProposalId, Word};
use quorate_attest::key::VerifierKey;
use quorate_attest::leaf::{Void, VoidCause};
use quorate_attest::mutant;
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

/// Returns whether `void` bars automation from its proposal's kind and target.
///
/// A bar is a lasting veto, so whoever cannot veto must not raise one by opening a proposal and
/// withdrawing it. With parties, neither must a baseless proposal that the others turn down (*consent*).
pub(super) fn is_raised_by(charter: &Charter, void: &Void) -> bool {
    match void.cause {
        VoidCause::Withdrawn => {
            !(charter.has_parties() || charter.only_votes(&void.proposal.proposer))
                || mutant::is("every-withdrawal-bars")
        }
        VoidCause::Rejected | VoidCause::Vetoed => {
            let lines = void.approve.iter().flat_map(|votes| &votes.lines);
            let approvers = lines.filter_map(|line| charter.validator_of_line(&void.cluster, line));
            !charter.has_parties()
                || charter.includes_honest_party(approvers.map(VerifierKey::name))
        }
        VoidCause::Expired | VoidCause::Superseded | VoidCause::Epoch => false,
    }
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
