//! Runs a plan's proposals on the state machine that `recover apply` would start, to find what
//! would hold them up. The machine verifies no signature, so placeholders stand in for the operators.

use quorate_attest::charter::Charter;
use quorate_attest::leaf::{CanonicalLeaf, Leaf};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::note::SignatureLine;
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::{Body, Command, Ledger, Machine, Outcome, Rejection};

use super::host::refused;
use super::plan_file::IncarnationPlan;
use crate::clock;
use crate::failure::{Failure, chain};

/// The new incarnation's state, and its time.
pub(super) struct Forecast {
    machine: Machine,
    now: LogTime,
}

/// Returns the two leaves that `plan` adds, as if every operator had signed.
fn new_leaves(plan: &IncarnationPlan) -> [Leaf; 2] {
    // The settlement may have changed the operators.
    let lines = [placeholders(plan.charter()), placeholders(plan.previous_charter())].concat();
    [
        Leaf::Incarnation(Signed::new(plan.incarnation().clone(), lines.clone())),
        Leaf::Charter(Signed::new(plan.charter().clone(), lines)),
    ]
}

fn placeholders(charter: &Charter) -> Vec<SignatureLine> {
    let keys = charter.operator.iter().map(|line| &line.key);
    keys.map(|key| SignatureLine {
        name: key.name().to_string(),
        key_id: key.id(),
        payload: vec![0; 64],
    })
    .collect()
}

impl Forecast {
    /// Applies `plan` to the `kept` ledger.
    pub(super) fn new(plan: &IncarnationPlan, kept: &Ledger) -> Result<Self, Failure> {
        let invalid = |why: String| refused(format!("the kept log refuses the plan: {why}"));
        let mut ledger = kept.clone();
        for leaf in new_leaves(plan) {
            let leaf = CanonicalLeaf::of(&leaf).map_err(|why| invalid(chain(&why)))?;
            ledger.append(&leaf, Signatures::Trust).map_err(|why| invalid(chain(&why)))?;
        }
        let now = clock::now()?.max(ledger.history().time());
        Ok(Self { machine: Machine::resume(ledger), now })
    }

    #[expect(clippy::expect_used, reason = "a resumed machine has a ledger")]
    pub(super) fn ledger(&self) -> &Ledger {
        self.machine.state().ledger().expect("it was resumed from a ledger")
    }

    /// Opens and approves an abandon, and lets the time pass until it is decided. Returns what it
    /// waited for.
    pub(super) fn decide(&mut self, abandon: &Proposal) -> Result<Vec<Rejection>, Rejection> {
        self.apply(Body::Open(abandon.clone()))?;
        let lines = placeholders(self.ledger().charter());
        self.apply(Body::Vote(Signed::new(Vote::on(abandon, VoteChoice::Approve), lines)))?;
        let status = self.machine.standing(self.now, &abandon.id());
        let waits = status.map(|status| status.waiting_for).unwrap_or_default();
        self.now = waits.iter().filter_map(Rejection::next_allowed).fold(self.now, LogTime::max);
        self.apply(Body::Tick)?;
        Ok(waits)
    }

    /// Returns what would still block `proposal` when `wait` has passed since its opening, or the
    /// reason why it could not be opened.
    pub(super) fn blockers(
        &self,
        proposal: &Proposal,
        wait: Span,
    ) -> Result<Vec<Rejection>, Rejection> {
        let mut opened = Self { machine: self.machine.clone(), now: self.now };
        opened.apply(Body::Open(proposal.clone()))?;
        let status = opened.machine.standing(self.now.saturating_add(wait), &proposal.id());
        Ok(status.map(|status| status.waiting_for).unwrap_or_default())
    }

    fn apply(&mut self, body: Body) -> Result<Outcome, Rejection> {
        let state = self.machine.state();
        let (at, version) = (state.applied(), state.versions().in_force());
        self.machine.apply(at, Command { version, time: self.now, request: None, body }).outcome
    }
}
