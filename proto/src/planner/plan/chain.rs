//! The plan for a chain, whose members come back with their own data and need no decision for that.

use quorate_attest::reading::Cause;
use quorate_attest::reading::health::MemberCondition::{CannotStart, Crashed, Stopped};
use quorate_attest::reading::health::cause;
use quorate_attest::remediation::Kind;

use super::decisions::follow;
use super::{RecoveryPlan, run_agent, start};
use crate::planner::member::{Member, ids};
use crate::planner::reason::{Caution, Reason, Situation};
use crate::planner::state::ClusterState;
use crate::planner::step::PlannedStep;

/// Returns whether the live agent of `member` has not said that its process has ended.
fn may_sign(member: &Member) -> bool {
    let has_ended = member.note.as_ref().is_some_and(|it| it.reading.participating == Some(false));
    let has_ended =
        has_ended || matches!(member.condition(), Some(Stopped | CannotStart | Crashed));
    member.has_agent() && !has_ended && !member.is_held
}

/// A node without RPC shows life only when it writes a block, so it may count as hung in between.
fn lives(member: &Member) -> bool {
    member.is_alive() || member.trouble().is_some_and(|it| it.cause.as_str() == cause::RPC_CLOSED)
}

impl ClusterState {
    pub(super) fn chain(&self) -> Option<RecoveryPlan> {
        let mut missing = self.select(|member| !member.status.removed && member.is_failing());
        // A start would only halt again. The cure of that cause names the step.
        missing.retain(|it| it.trouble().is_none_or(|it| it.cause.as_str() != cause::PLANNED_HALT));
        if missing.is_empty() {
            return None;
        }
        // A validator that may still sign is restarted last, when the chain can spare it. One that
        // lives comes after one that hangs.
        missing.sort_by_key(|member| (may_sign(member), !member.has_agent(), lives(member)));
        let steps = missing.iter().map(|member| self.revive_validator(member)).collect();
        let is_outage = self.cause() == Some(Cause::QuorumLost);
        Some(RecoveryPlan::new(Situation::ChainLacks(ids(&missing)), is_outage, steps))
    }

    fn revive_validator(&self, member: &Member) -> PlannedStep {
        let restarting = self.in_slot().filter(|decision| {
            matches!(decision.kind.parse(), Ok(Kind::Restart | Kind::ForceViewChange))
                && member.is(&decision.target)
        });
        if !member.has_agent() {
            run_agent(Some(member), Reason::HostMayReturn)
        } else if let Some(decision) = restarting {
            follow(decision, Some(member))
        } else if may_sign(member) {
            PlannedStep { cautions: vec![Caution::MaySign], ..self.restart(member) }
        } else {
            start(member, Reason::ValidatorStopped { is_held: member.is_held })
        }
    }
}
