//! The history of decisions, from the leaves after them. Each leaf is read once per batch.

use std::ops::Range;

use quorate_attest::{
    agent_statement::Report,
    leaf::{CancelCause, Decision, Leaf, LeafKind as Kind},
    number::DecisionNumber,
    operator_statement::{Act, Subject},
    remediation::Kind as Remediation,
    signed::Signed,
};
use quorate_store::LeavesView;

use super::leaves;
use crate::storage::catalog::{Catalog, NEARBY};

/// The most decisions that a list or watch loads at once.
pub(super) const TOGETHER_MAX: usize = 256;

/// The events that followed a decision in the log.
#[derive(Debug, Default)]
pub(super) struct DecisionHistory {
    pub(super) outcomes: Vec<(u64, Report)>,
    pub(super) voided: bool,
    /// Set if the void is a cancellation.
    pub(super) cancelled: Option<CancelCause>,
    pub(super) abandoned: bool,
    /// Whether a run has ended without the hosts that have no outcome.
    pub(super) released: bool,
    pub(super) continued_by: Option<DecisionNumber>,
    pub(super) acknowledged: Option<(String, String)>,
}

/// A decision with its leaf index and history.
pub(crate) struct LocatedDecision {
    pub(crate) index: u64,
    pub(crate) decision: Decision,
    pub(super) bytes: Vec<u8>,
    pub(super) history: DecisionHistory,
    /// The size of the log when `history` was read.
    pub(super) read_to: u64,
}

impl LocatedDecision {
    /// Returns whether the history shows the decision's end.
    pub(super) fn has_ended(&self) -> bool {
        let DecisionHistory { outcomes, voided, abandoned, released, continued_by, .. } =
            &self.history;
        *voided
            || *abandoned
            || *released
            || continued_by.is_some()
            || outcomes.len() >= self.decision.proposal.executor.len()
    }

    /// Adds the leaves that were appended since the history was read.
    pub(super) fn catch_up(mut self, view: &LeavesView) -> Self {
        leaves::forwards(view, self.read_to, u64::MAX, |at, bytes| {
            self.history.read(at, &telling(bytes)?, &self.decision);
            None::<()>
        });
        Self { read_to: view.size().get(), ..self }
    }
}

/// Loads the decisions at the ascending `indexes`, with their histories.
pub(super) fn place(view: &LeavesView, catalog: &Catalog, indexes: &[u64]) -> Vec<LocatedDecision> {
    let read_to = view.size().get();
    let at = |&index: &u64| {
        let bytes = view.get(index).ok()??;
        let Leaf::Decision(decision) = Leaf::parse(&bytes).ok()? else { return None };
        Some(LocatedDecision {
            index,
            decision,
            bytes,
            history: DecisionHistory::default(),
            read_to,
        })
    };
    let mut placed: Vec<LocatedDecision> = indexes.iter().filter_map(at).collect();
    for stretch in stretches(indexes) {
        leaves::forwards(view, stretch.start, stretch.end - stretch.start, |at, bytes| {
            let leaf = telling(bytes)?;
            for one in placed.iter_mut().filter(|one| after(one.index).contains(&at)) {
                one.history.read(at, &leaf, &one.decision);
            }
            None::<()>
        });
    }
    for LocatedDecision { index, decision, history, .. } in &mut placed {
        let late = catalog.late(decision.cluster.as_str(), decision.number.get());
        for at in late.into_iter().filter(|at| (after(*index).end..read_to).contains(at)) {
            if let Some(leaf) = view.get(at).ok().flatten().as_deref().and_then(telling) {
                history.read(at, &leaf, decision);
            }
        }
    }
    placed
}

/// The leaves that are scanned for the decision at `index`. The catalog knows of later ones.
fn after(index: u64) -> Range<u64> {
    index + 1..index + 1 + NEARBY
}

/// Returns the ranges to scan for ascending `indexes`, without overlap.
fn stretches(indexes: &[u64]) -> impl Iterator<Item = Range<u64>> {
    let near = indexes.chunk_by(|one, next| after(*one).contains(next));
    near.filter_map(|near| Some(after(*near.first()?).start..after(*near.last()?).end))
}

/// Parses a leaf if its kind can refer to a decision.
fn telling(bytes: &[u8]) -> Option<Leaf> {
    match Kind::of_entry(bytes)? {
        Kind::Decision | Kind::Void | Kind::Outcome | Kind::Act => Leaf::parse(bytes).ok(),
        Kind::Charter | Kind::Evidence | Kind::Override | Kind::Pause | Kind::Incarnation => None,
    }
}

impl DecisionHistory {
    fn read(&mut self, at: u64, leaf: &Leaf, decision: &Decision) {
        match leaf {
            Leaf::Outcome(outcome)
                if outcome.cluster == decision.cluster && outcome.number == decision.number =>
            {
                self.outcomes.push((at, outcome.report.statement.clone()));
            }
            Leaf::Void(void) if void.cluster == decision.cluster => {
                let refused = void.refused();
                if void.decision() == Some(decision.number) {
                    self.released = void.is_release();
                    self.voided = !self.released;
                    self.cancelled = void.cancelled().map(|it| it.1).filter(|_| self.voided);
                }
                // A continuation that was never certified: this decision holds the slot again.
                self.continued_by = self.continued_by.filter(|number| Some(*number) != refused);
            }
            Leaf::Decision(later) if later.cluster == decision.cluster => {
                if later.continues == Some(decision.number) {
                    self.continued_by = Some(later.number);
                }
                // The first abandon after it is of the decision that held the slot then.
                let is_settled =
                    self.continued_by.is_some() || self.voided || !self.outcomes.is_empty();
                self.abandoned |= later.proposal.kind == Remediation::Abandon && !is_settled;
            }
            Leaf::Act(act) => self.acknowledge(act, decision),
            Leaf::Outcome(_)
            | Leaf::Void(_)
            | Leaf::Decision(_)
            | Leaf::Charter(_)
            | Leaf::Evidence(_)
            | Leaf::Override(_)
            | Leaf::Pause(_)
            | Leaf::Incarnation(_) => {}
        }
    }

    fn acknowledge(&mut self, act: &Signed<Act>, decision: &Decision) {
        let statement = &act.statement;
        if statement.cluster == decision.cluster
            && statement.subject() == Some(Subject::Decision(decision.token()))
        {
            let by = act.lines.iter().map(|line| line.name.as_str()).collect::<Vec<_>>().join(" ");
            self.acknowledged = Some((by, statement.reason.to_text()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn read_ranges_cover_exactly_the_leaves_near_a_decision_once() {
        let indexes = [1, 3, 3 + NEARBY, 4 + 2 * NEARBY, 1_000_000];
        let telling: BTreeSet<u64> = indexes.into_iter().flat_map(after).collect();
        assert!(stretches(&indexes).flatten().eq(telling));
    }
}
