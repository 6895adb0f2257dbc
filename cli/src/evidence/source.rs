//! The substance of an evidence file, verified.

use quorate_attest::leaf::{Decision, Outcome, Void};

/// All of it.
#[derive(Debug, Default)]
pub(crate) struct Source {
    /// In the order of their numbers.
    pub decisions: Vec<DecisionSource>,
    /// In the order of their leaves.
    pub voids: Vec<Proved<Void>>,
}

/// A leaf, and the tlog-proof file that shows it in the log.
#[derive(Debug)]
pub(crate) struct Proved<L> {
    /// What it says.
    pub leaf: L,
    /// The file.
    pub proof: String,
}

/// One decision, and how it ended.
#[derive(Debug)]
pub(crate) struct DecisionSource {
    /// With its certificate.
    pub decision: Proved<Decision>,
    /// In the order of their leaves.
    pub outcomes: Vec<OutcomeSource>,
    /// The void of a decision that coordinators refused to certify, or cancelled.
    pub refused: Option<Proved<Void>>,
    /// The decision that gave it up.
    pub abandoned: Option<Proved<Decision>>,
}

/// What one agent reported, and its record.
#[derive(Debug)]
pub(crate) struct OutcomeSource {
    /// The leaf with the signed report.
    pub outcome: Proved<Outcome>,
    /// The record that the report names.
    pub record: Kept,
}

/// The record of an outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Kept {
    /// Here, exact bytes.
    Here(String),
    /// The signed report names none.
    NoneNamed,
    /// Missing, and this operator answers for it.
    SignedOff(String),
}

/// What a file says of a record that its report does not name.
pub(crate) const NONE_NAMED: &str = "the signed report names no record";
/// What a file says of a record that is lost.
pub(crate) const LOST: &str = "no coordinator holds it, and an operator closes without it";

impl DecisionSource {
    /// Whether nobody can act under it any more: refused, given up, continued by `later`, or each
    /// executor has reported on its action. Else who has not.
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
