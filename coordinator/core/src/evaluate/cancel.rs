//! Cancelling a decision that no executor has claimed (rules version 2, R17).
//!
//! An agent claims before it starts, and the state machine refuses claims on a decision that has
//! left the slot. So an unclaimed decision can be cancelled at any time without risking a second
//! effect (*single-effect*); the cause only determines when that is useful. For the same reason a `run`
//! that some hosts have answered is cancelled for the rest, if none of those has claimed it (R24).
//!
//! The state machine does not know which leaves are certified. The leader proposes a cancellation
//! only for a certified decision, and each cosigner checks that again.

use quorate_attest::history::{Slot, Turn};
use quorate_attest::id::{ClusterId, KeyName};
use quorate_attest::key::VerifierKey;
use quorate_attest::leaf::CancelCause;
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::{DecisionNumber, LeafIndex};
use quorate_attest::run::Run;

use crate::evaluate;
use crate::ledger::{Ledger, Running};
use crate::message::rejection::Rejection;
use crate::rule;
use crate::state::State;

/// A decision that [`Body::Cancel`](crate::Body::Cancel) would cancel.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Cancellable {
    pub cluster: ClusterId,
    pub number: DecisionNumber,
    /// The decision's leaf, which must be certified first.
    pub leaf: LeafIndex,
    pub cause: CancelCause,
}

/// Returns the decision in the slot of `cluster` if it should be cancelled at `now`.
pub(crate) fn due(state: &State, cluster: &ClusterId, now: LogTime) -> Option<Cancellable> {
    let ledger = state.ledger.as_ref()?;
    let (running, slot) = (ledger.running(cluster)?, ledger.slot(cluster)?);
    let cause = if is_unclaimed(state, cluster) {
        cause(state, ledger, running, now)?
    } else if is_rest_unclaimed(state, cluster)
        && !expects_claim(state, ledger, (running, slot), now)
    {
        CancelCause::RestUnclaimed
    } else {
        return None;
    };
    Some(Cancellable { cluster: cluster.clone(), number: running.newest(), leaf: slot.leaf, cause })
}

/// Returns whether the log allows cancelling the action in the slot, and no executor has claimed it
/// under any of its numbers.
pub(crate) fn is_unclaimed(state: &State, cluster: &ClusterId) -> bool {
    let Some(ledger) = &state.ledger else { return false };
    let Some(running) = ledger.running(cluster) else { return false };
    let earlier = running.earlier().filter(|_| !mutant::is("cancel-sees-newest-claims-only"));
    let is_taken = |number| {
        let is_open = state.reports(cluster, number).any(|taken| taken.index.is_none());
        is_open || state.claims.is_claimed(cluster, number) && !mutant::is("cancel-ignores-claims")
    };
    ledger.history().may_cancel(cluster) && !earlier.chain([running.newest()]).any(is_taken)
}

/// Returns whether the log allows releasing the run in the slot, and no host that it awaits has claimed
/// it under any of its numbers.
pub(crate) fn is_rest_unclaimed(state: &State, cluster: &ClusterId) -> bool {
    let Some(ledger) = &state.ledger else { return false };
    let Some((running, slot)) = ledger.running(cluster).zip(ledger.slot(cluster)) else {
        return false;
    };
    let is_taken = |number| {
        let holders = state.claims.holders(cluster, number).map(|(agent, _)| agent);
        let open = state.reports(cluster, number).filter(|taken| taken.index.is_none());
        let mut agents = holders.chain(open.map(|taken| &taken.report.statement.agent));
        agents.any(|agent| slot.awaited.contains(agent)) && !mutant::is("release-ignores-claims")
    };
    ledger.history().may_release(cluster)
        && !running.earlier().chain([running.newest()]).any(is_taken)
}

/// Returns whether an awaited host of a run may be about to claim it: its agent is heard, and it is
/// its turn. A check that failed before the decision may pass now, so that host answers for itself.
fn expects_claim(
    state: &State,
    ledger: &Ledger,
    (running, slot): (&Running, &Slot),
    now: LogTime,
) -> bool {
    let Some(run) = Run::of(running.proposal()) else { return true };
    let charter = ledger.charter();
    let is_expected = |agent: &KeyName| {
        slot.turn_of(&run, agent) == Turn::Now
            && !rule::is_silent(charter, &state.observations, agent, now)
    };
    now <= running.expires().saturating_add(charter.skew) && slot.awaited.iter().any(is_expected)
        || mutant::is("unclaimed-host-holds-the-slot")
}

fn cause(state: &State, ledger: &Ledger, running: &Running, now: LogTime) -> Option<CancelCause> {
    let (head, charter) = (running.head(), ledger.charter());
    if is_in_the_way(state, ledger, running, now) {
        return Some(CancelCause::OperatorsFirst);
    }
    // A declaration may wait for minutes; its executor only has to be there when the wait ends.
    let overdue = now > head.not_before.saturating_add(charter.freshness(&head.cluster));
    let executors = head.proposal.executor.iter();
    let silent = executors.filter(|it| rule::is_silent(charter, &state.observations, it, now));
    if overdue
        && silent.clone().next().is_some()
        && !charter.can_lack_executors(&head.proposal, silent)
        && !ledger.is_overridden(&running.proposal_id(), "executor-silent", now)
    {
        return Some(CancelCause::ExecutorSilent);
    }
    (now > head.expires.saturating_add(charter.skew)).then_some(CancelCause::Expired)
}

/// Returns whether `running` is automatic, and the only obstacle to an operator's proposal.
fn is_in_the_way(state: &State, ledger: &Ledger, running: &Running, now: LogTime) -> bool {
    let (head, charter) = (running.head(), ledger.charter());
    let operators = head.votes.lines.iter().filter_map(|line| charter.operator_of_line(line));
    let has_operator =
        charter.is_ordered_by_operators(&head.proposal, operators.map(VerifierKey::name));
    let is_slot = |blocker: &Rejection| matches!(blocker, Rejection::SlotBusy { .. });
    charter.agent(&head.proposal.proposer).is_some()
        && !has_operator
        && evaluate::operators_waiting(state, ledger, &head.cluster, now, is_slot).is_some()
}
