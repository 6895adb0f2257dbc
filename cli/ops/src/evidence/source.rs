//! The verified signed content of an evidence file.

use quorate_attest::leaf::{Decision, Outcome, Void};

/// The decisions and voids of one incident.
#[derive(Debug, Default)]
pub(crate) struct Source {
    /// In the order of their numbers.
    pub decisions: Vec<DecisionSource>,
    /// In the order of their leaves.
    pub voids: Vec<LeafWithProof<Void>>,
}

/// A leaf and the tlog-proof file of its inclusion.
#[derive(Debug)]
pub(crate) struct LeafWithProof<L> {
    pub leaf: L,
    /// The file.
    pub proof: String,
}

/// One decision, and how it ended.
#[derive(Debug)]
pub(crate) struct DecisionSource {
    /// The decision and its certificate.
    pub decision: LeafWithProof<Decision>,
    /// In the order of their leaves.
    pub outcomes: Vec<OutcomeSource>,
    /// The void of a decision that coordinators refused to certify, or cancelled.
    pub refused: Option<LeafWithProof<Void>>,
    /// The decision that abandoned it.
    pub abandoned: Option<LeafWithProof<Decision>>,
}

/// One agent's report and record.
#[derive(Debug)]
pub(crate) struct OutcomeSource {
    /// The leaf with the signed report.
    pub outcome: LeafWithProof<Outcome>,
    /// The record that the report names.
    pub record: OutcomeRecord,
}

/// The record of an outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OutcomeRecord {
    /// Present, as exact bytes.
    Here(String),
    /// The signed report names none.
    NoneNamed,
    /// Missing, and signed off by this operator.
    SignedOff(String),
}

impl DecisionSource {
    /// Returns the executors whose reports are still awaited. There are none if the decision was
    /// refused, abandoned or continued by a later one.
    pub(crate) fn awaited(&self, all: &[Self]) -> Vec<String> {
        let decision = &self.decision.leaf;
        let continued =
            || all.iter().any(|other| other.decision.leaf.continues == Some(decision.number));
        if self.refused.is_some() || self.abandoned.is_some() || continued() {
            return Vec::new();
        }
        let action = decision.proposal.id();
        let reports: Vec<_> = all
            .iter()
            .filter(|other| other.decision.leaf.proposal.id() == action)
            .flat_map(|other| &other.outcomes)
            .map(|outcome| &outcome.outcome.leaf.agent)
            .collect();
        let executors = decision.proposal.executor.iter();
        executors.filter(|name| !reports.contains(name)).map(ToString::to_string).collect()
    }
}
