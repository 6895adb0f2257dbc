//! The steps that bring a proposal or a decision to its end.

use quorate_attest::remediation::Kind;

use crate::pb::v1::{Decision, Proposal, ProposalState, ValidatorRole};
use crate::planner::member::Member;
use crate::planner::reason::Reason;
use crate::planner::state::ClusterState;
use crate::planner::step::{Operation, PlannedStep, When};

pub(super) fn follow(decision: &Decision, member: Option<&Member>) -> PlannedStep {
    let act = format!("{} {}", decision.kind, decision.target);
    Operation::Follow { decision: decision.number, about: member.map(|it| it.id.clone()) }
        .because(Reason::UnderWay { act })
}

pub(super) fn inspect(proposal: &Proposal, member: Option<&Member>) -> Operation {
    Operation::Inspect { proposal: proposal.id.clone(), about: member.map(|it| it.id.clone()) }
}

/// Lists the operators' missing votes, then the step that shows what else is awaited.
pub(super) fn votes(proposal: &Proposal, member: Option<&Member>) -> Vec<PlannedStep> {
    let act = format!("{} {}", proposal.kind, proposal.target);
    let tally = proposal.tally.clone().unwrap_or_default();
    let is_approved = proposal.state() == ProposalState::Approved;
    let reason = if is_approved {
        Reason::InVetoWindow { act: act.clone() }
    } else {
        let operators = tally.operators_need.saturating_sub(tally.operators_have);
        let count = operators.max(tally.need.saturating_sub(tally.have));
        Reason::NeedsVotes { act: act.clone(), count }
    };
    let mut steps = Vec::new();
    for voter in tally.missing.into_iter().filter(|it| it.role() == ValidatorRole::Operator) {
        let about = member.map(|member| member.id.clone());
        let vote = Operation::Vote { proposal: proposal.id.clone(), operator: voter.name, about };
        steps.push(vote.because(reason.clone()));
    }
    if is_approved || steps.is_empty() {
        steps.push(inspect(proposal, member).because(Reason::Waiting { act }));
    }
    steps
}

impl ClusterState {
    /// Returns the steps that free the slot, if a stuck action holds it: nothing is decided before.
    pub fn free_slot(&self) -> Vec<PlannedStep> {
        let action = self.answers.status.action.as_ref();
        let Some((action, stuck)) = action.zip(self.in_slot()) else { return Vec::new() };
        let lost = self.select(|it| action.awaited.contains(&it.status.agent) && !it.has_agent());
        // Nothing cancels a decision of an earlier incarnation.
        let is_orphaned = self.is_outlived(stuck) && lost.iter().any(|member| member.is_silent());
        if !action.stuck && !is_orphaned {
            return Vec::new();
        }
        if let Some(open) = self.proposed(Kind::Abandon).next() {
            return votes(open, None);
        }
        // The coordinator offers a command only if the decision can be re-issued.
        let can_report = lost.is_empty() && !action.command.is_empty();
        let decision = stuck.number;
        let act = format!("{} {}", stuck.kind, stuck.target);
        let reason = Reason::Stuck { decision, act, can_report };
        if can_report {
            return vec![Operation::Reissue { decision }.because(reason)];
        }
        let about = lost.first().map(|member| member.id.clone());
        vec![Operation::Abandon { decision, about }.because(reason).when(When::IfHostLost)]
    }
}
