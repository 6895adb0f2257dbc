//! The steps for a member that answers its probe, but has no part in a cluster that works without it.

use quorate_attest::reading::ReadingProblem;
use quorate_attest::remediation::Kind;

use super::decisions::{follow, votes};
use super::look_again;
use super::regrow::keep_data;
use crate::planner::member::Member;
use crate::planner::reason::Reason;
use crate::planner::state::ClusterState;
use crate::planner::step::{Operation, PlannedStep, Symptom, When};

impl ClusterState {
    /// Returns the voters that stay idle, except those that a decision keeps out.
    pub(super) fn idle_members(&self) -> Vec<&Member> {
        self.select(|member| {
            let is_restricted = self.answers.restricted.iter().any(|target| member.is(target));
            member.is_voter() && member.stays_idle && !is_restricted && !self.has_left(member)
        })
    }

    /// Returns the steps that make the idle `member` participate. Once it is stopped, it is missing, and
    /// the next plan goes on from there.
    pub(super) fn reconnect(&self, member: &Member) -> Vec<PlannedStep> {
        // The action may be the cause, or the cure.
        if let Some(decision) = self.in_slot() {
            return vec![follow(decision, Some(member))];
        }
        let can_rejoin = self.answers.system.rejoins;
        if can_rejoin && self.holds_more(member) {
            return vec![keep_data(member)];
        }
        let open = self.proposed_for(Kind::Readmit, member);
        if let Some(problem) = member
            .problem()
            .filter(|problem| ReadingProblem::decode(problem) == Some(ReadingProblem::NotAdded))
            && open.is_none()
        {
            return vec![look_again(
                Some(member),
                Reason::NotAdded { problem: problem.to_owned() },
            )];
        }
        if !self.can_rely_on(|other| other.participates() == Some(true)) {
            return vec![look_again(Some(member), Reason::IdleButNeeded)];
        }
        if let Some(open) = open {
            let hold = Operation::Hold(member.id.clone(), Symptom::Idle);
            let mut steps = vec![hold.because(Reason::IdleBlocksRejoin)];
            steps.extend(votes(open, Some(member)));
            return steps;
        }
        wait_then_stop(member, can_rejoin)
    }
}

/// Returns the steps that give an idle `member` time to catch up, and then hold or restart it.
pub(super) fn wait_then_stop(member: &Member, can_rejoin: bool) -> Vec<PlannedStep> {
    let remedy = if can_rejoin { Operation::Hold } else { Operation::Restart };
    vec![
        look_again(Some(member), Reason::IdleMayCatchUp).when(When::AfterElection),
        remedy(member.id.clone(), Symptom::Idle)
            .because(Reason::StaysIdle { can_rejoin })
            .when(When::Otherwise),
    ]
}
