//! When a decision that awaits this agent is executed, declined, or left waiting.

use quorate_attest::history::Orders;
use quorate_attest::remediation::{Kind, Touch};

use super::Intent;
use crate::control::snapshot::{OrderFacts, Question, Snapshot};
use crate::journal::Phase;
use crate::state::held::HALTED;
use crate::state::hold::{Hold, Stage};

const HELD_FOR_ANOTHER: &str = "its member is held stopped for a start or declaration that is open";

pub(super) fn next(now: &Snapshot) -> Vec<Intent> {
    // A decision that the journal has settled needs no certificate; the reporter sends any pending report.
    let is_open = |order: &&OrderFacts| order.is_due && !order.phase.is_some_and(Phase::is_final);
    let Some(order) = now.order.as_ref().filter(is_open).filter(|_| !now.log.has_alarm) else {
        return Vec::new();
    };
    // A started action is only probed, and one of an older epoch or of old rules only declined.
    if order.phase.is_some_and(Phase::is_under_way)
        || order.is_outdated
        || now.log.is_upgrade_pending && order.orders == Orders::Action
    {
        return vec![Intent::Execute];
    }
    if now.is_halted && !matches!(order.kind.touch(), Touch::Nothing | Touch::Stop) {
        return vec![Intent::Decline(HALTED)];
    }
    // A halt begins and ends beside a hold, which goes on.
    let is_beside = matches!(order.kind, Kind::Halt | Kind::Resume);
    match now.present_hold().filter(|_| now.is_held() && !is_beside) {
        Some(hold) => held(now, order, hold),
        None => vec![unless_statements(order, Intent::Execute)],
    }
}

fn held(now: &Snapshot, order: &OrderFacts, hold: &Hold) -> Vec<Intent> {
    let why = if hold.is_for_start() || hold.stage != Stage::Holding {
        "its member's hold ends by itself once the coordinators confirm the release"
    } else {
        "its member is held stopped: `quorate agent release`"
    };
    // These declare members dead themselves, or undo harm, so they give way to no other proposal.
    if matches!(order.kind, Kind::DeclareDead | Kind::RestoreBackup)
        || order.orders == Orders::Rollback
        || hold.stage != Stage::Holding
    {
        return vec![Intent::Wait(why.to_owned())];
    }
    let verdict = now.answers.open.map(|open| {
        // That proposal waits for the slot, and the hold for the proposal.
        if open.cites_hold || hold.is_for_start() && open.has_start {
            unless_statements(order, Intent::Decline(HELD_FOR_ANOTHER))
        } else {
            Intent::Wait(why.to_owned())
        }
    });
    [Intent::Ask(Question::Proposals)].into_iter().chain(verdict).collect()
}

/// A declaration cannot begin while a member could still start on a peer statement given here. Its tombstones
/// prevent new ones, and normally its preflight has waited already.
fn unless_statements(order: &OrderFacts, intent: Intent) -> Intent {
    order.statements.clone().map_or(intent, Intent::Wait)
}
