//! The plan once a declaration has left tombstones, and no other member can be the survivor.

use super::{RecoveryPlan, run_agent, start};
use crate::planner::member::{Member, ids};
use crate::planner::reason::{Caution, Reason, Situation};
use crate::planner::state::ClusterState;
use crate::planner::step::{Operation, PlannedStep, Symptom, When};

impl ClusterState {
    /// Returns whether `member` has been tried as the survivor of this outage, and is still down.
    fn is_ruled_out(&self, member: &Member) -> bool {
        let has_failed =
            self.has_just_failed(member) || member.is_tombstoned() && self.has_failed(member);
        self.failed_declaration().is_some() && !member.is_up() && has_failed
    }

    /// Returns whether only a tombstoned member is left to be the survivor.
    pub(super) fn needs_second_choice(&self) -> bool {
        let is_out = |member: &Member| {
            let is_lost = member.is_silent() || member.is_failing() && !member.has_agent();
            !member.is_up() && (is_lost || member.is_held || self.is_ruled_out(member))
        };
        // A tombstoned member is stopped.
        !self.answers.system.needs_running_survivor
            && self.members.iter().any(Member::is_dead)
            && self.voters().into_iter().all(is_out)
    }

    pub(super) fn second_choice(&self) -> Option<RecoveryPlan> {
        if !self.needs_second_choice() {
            return None;
        }
        let candidates = self.select(|it| {
            it.is_dead() && it.has_agent() && !it.is_emptied() && !self.is_ruled_out(it)
        });
        let best = self.best_survivor(candidates, None);
        let (failed, lost): (Vec<_>, Vec<_>) =
            self.voters().into_iter().partition(|member| self.is_ruled_out(member));
        let mut steps = Vec::from_iter(lost.iter().filter_map(|member| self.regain(member)));
        match best {
            Some(best) => {
                for mut step in self.towards_declaration(best, !lost.is_empty()) {
                    let former = self.answers.status.survivor.clone();
                    step.warn(Caution::SecondChoice { survivor: best.id.clone(), former });
                    steps.push(step);
                }
            }
            None => {
                let dead = ids(&self.select(Member::is_dead));
                steps.push(run_agent(None, Reason::SecondChoiceNeedsAgent(dead)));
                for member in
                    failed.iter().filter(|it| it.has_agent() && !it.is_held && !it.is_emptied())
                {
                    let mut again = self.declare(member).when(When::AfterRepair);
                    again.warn(Caution::HasFailed);
                    steps.push(again);
                }
            }
        }
        let situation = self.unless_failed(Situation::SurvivorsLost(ids(&self.voters())));
        let members = self.select(|member| !member.status.removed);
        Some(RecoveryPlan::new(situation, true, steps).comparing(members, best))
    }

    /// Returns the step that brings back a member with newer data than the tombstoned ones.
    fn regain(&self, member: &Member) -> Option<PlannedStep> {
        if member.has_agent() {
            return self.failed_declaration().is_none().then(|| start(member, Reason::Held));
        }
        Some(run_agent(Some(member), Reason::HasNewestData))
    }

    /// Returns the plan if the cluster's only voter is down. A tombstoned member could take its place.
    pub(super) fn only_member_down(&self) -> Option<RecoveryPlan> {
        let [only] = self.voters()[..] else { return None };
        if !only.is_failing() || self.takes_writes() {
            return None;
        }
        let mut steps = Vec::new();
        if only.has_agent() {
            steps.push(start(only, Reason::OnlyCopy));
            let hold = Operation::Hold(only.id.clone(), Symptom::QuorumLost);
            let give_up = hold.because(Reason::OnlyCopyFails).when(When::Otherwise);
            let has_choice = !self.answers.system.needs_running_survivor
                && self.members.iter().any(Member::is_dead);
            steps.extend(has_choice.then_some(give_up));
        } else {
            steps.push(run_agent(Some(only), Reason::OnlyCopy));
        }
        Some(RecoveryPlan::new(Situation::OnlyMemberDown, true, steps))
    }
}
