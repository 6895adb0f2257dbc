//! The way on from a declaration whose preflight keeps failing.

use quorate_attest::remediation::Kind;

use super::decisions::inspect;
use crate::names::last;
use crate::pb::v1::{Proposal, Refusal};
use crate::planner::reason::{Caution, Reason};
use crate::planner::state::{ClusterState, is_start};
use crate::planner::step::{Operation, PlannedStep, When};

/// A preflight may fail for this long after the approval only because the members have yet to notice the outage.
const SETTLE_SECONDS: u64 = 60;

fn survivor(proposal: &Proposal) -> Option<&str> {
    proposal.params.iter().find(|param| param.key == "survivor")?.values.first().map(String::as_str)
}

impl ClusterState {
    /// Returns whether `proposal` is a declaration that its preflight still refuses after it has had time.
    pub(in crate::planner) fn is_refused(&self, proposal: &Proposal) -> bool {
        let fails = proposal.waiting_for.iter().any(Refusal::is_failed_preflight);
        let now = self.answers.readings.now().get() / 1_000;
        let age = proposal.approved.map(|time| now.saturating_sub(time.seconds.unsigned_abs()));
        let declares = proposal.kind == Kind::DeclareDead.as_str() && !is_start(proposal);
        declares && fails && age >= Some(SETTLE_SECONDS)
    }

    /// Returns the steps that mend the `refused` declarations, or else replace them. While they stay open,
    /// they are the record of the survivors that have been tried.
    pub(super) fn replace_refused(
        &self,
        refused: &[&Proposal],
        is_outage: bool,
    ) -> Vec<PlannedStep> {
        let mend = |proposal: &&Proposal| inspect(proposal, None).because(Reason::PreflightFails);
        let mut steps = Vec::from_iter(refused.iter().map(mend));
        let is_second_choice = self.needs_second_choice();
        let untried = self.select(|member| {
            let is_tried = refused.iter().any(|it| survivor(it) == Some(member.id.as_str()));
            let is_eligible = if is_second_choice { member.is_dead() } else { member.is_voter() };
            let has_copy = member.has_readable_data() && !member.is_damaged();
            let can_run = member.has_agent()
                && (member.is_up() || !self.answers.system.needs_running_survivor);
            is_eligible && has_copy && can_run && !is_tried && !self.has_proof(member, None)
        });
        let Some(best) = self.best_survivor(untried, None).filter(|_| is_outage) else {
            steps.extend(refused.iter().map(|proposal| {
                let operator = last(&proposal.proposer).to_owned();
                let withdraw = Operation::Withdraw { proposal: proposal.id.clone(), operator };
                withdraw.because(Reason::NeedsOtherText).when(When::Otherwise)
            }));
            return steps;
        };
        for mut step in self.towards_declaration(best, true) {
            if is_second_choice {
                let former = self.answers.status.survivor.clone();
                step.warn(Caution::SecondChoice { survivor: best.id.clone(), former });
            }
            steps.push(step);
        }
        steps
    }
}
