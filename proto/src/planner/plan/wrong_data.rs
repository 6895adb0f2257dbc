//! The plans for members whose data is emptied, rolled back or foreign (*known-data*).

use quorate_attest::mutant;
use quorate_attest::reading::data::DiskClass;

use super::{RecoveryPlan, look_again, run_agent, start};
use crate::planner::member::{Member, ids};
use crate::planner::reason::{Caution, Reason, Situation};
use crate::planner::service::Service;
use crate::planner::state::ClusterState;
use crate::planner::step::{Operation, PlannedStep, Symptom, When};

/// Returns the step that gives a damaged member its own data back, which loses nothing. The member then
/// `starts`, unless it has to wait for a cold start.
pub(super) fn remount(member: &Member, starts: bool) -> Option<PlannedStep> {
    let (class, id) = (member.damage?.class, member.id.clone());
    let reason = Reason::WrongDisk { class, starts, is_held: member.is_held };
    // A gate without a mark would not refuse foreign data, so no command that starts it is printed.
    let step = if class == DiskClass::Foreign {
        PlannedStep { cautions: vec![Caution::ForeignData(id)], ..look_again(Some(member), reason) }
    } else if starts {
        Operation::StartMember(id).because(reason)
    } else {
        look_again(Some(member), reason)
    };
    Some(step.when(When::AfterRepair))
}

impl ClusterState {
    /// Returns the plan that stops the members which run on wrong data. Their disks are compared then.
    pub(super) fn stray_members(&self) -> Option<RecoveryPlan> {
        if self.declaring().is_some() {
            return None;
        }
        let report = self.report();
        let strays = report.strays();
        let strays = self.select(|member| {
            // A reading outlasts the process, and a member without a mark is compared only once it is down.
            let may_run = member.is_up() || !member.is_held && !member.seems_foreign;
            may_run && strays.iter().any(|it| it.name == member.id)
        });
        let hold = |member: &&Member| {
            let reason = Reason::RunsOnWrongData(member.damage?.class);
            Some(Operation::Hold(member.id.clone(), Symptom::WrongData).because(reason))
        };
        let steps = Vec::from_iter(strays.iter().filter_map(hold));
        let (situation, is_outage) =
            (Situation::Strays(ids(&strays)), self.service() == Service::Outage);
        (!steps.is_empty()).then(|| RecoveryPlan::new(situation, is_outage, steps))
    }

    /// Returns the plan for an outage that the undamaged members are too few to end.
    pub(super) fn wrong_data(&self) -> Option<RecoveryPlan> {
        let voters = self.voters();
        let damaged = self.select(|it| it.is_voter() && it.has_agent() && it.is_damaged());
        let is_down = self.service() == Service::Outage || self.failed_declaration().is_some();
        let has_second_choice = self.members.iter().any(Member::is_dead)
            && matches!(voters[..], [only] if only.is_emptied());
        if damaged.is_empty()
            || !is_down
            || has_second_choice
            || self.answers.system.needs_running_survivor
            || self.has_majority(|member| member.has_agent() && !member.is_damaged())
        {
            return None;
        }
        let starts = !self.report().is_cold();
        let mut steps = Vec::from_iter(damaged.iter().filter_map(|it| remount(it, starts)));
        for member in voters.iter().filter(|it| !it.is_damaged() && !it.is_up()) {
            if !member.has_agent() {
                steps.push(run_agent(Some(member), Reason::HostMayReturn));
            } else if starts && !member.is_held {
                steps.push(start(member, Reason::Stopped));
            }
        }
        let mut copies = self.select(|member| {
            let has_copy = !member.is_emptied() || mutant::is("emptied-member-survives");
            member.is_voter() && member.has_agent() && has_copy && !self.has_proof(member, None)
        });
        // Of equal copies, the one that needs no release is taken.
        copies.sort_by_key(|member| member.is_held);
        let best = self.best_survivor(copies, None);
        match best {
            Some(best) => steps.extend(self.towards_declaration(best, true)),
            None => steps.push(look_again(None, Reason::NoCopy).when(When::IfDataLost)),
        }
        let situation = self.unless_failed(Situation::WrongData(ids(&damaged)));
        Some(RecoveryPlan::new(situation, true, steps).comparing(voters, best))
    }

    /// Warns of the foreign members that `steps` leave out.
    pub(super) fn warn_of_foreign_data(&self, steps: &mut [PlannedStep]) {
        let Some(first) = steps.first_mut() else { return };
        for member in self.select(|member| member.is_voter() && member.is_foreign()) {
            first.warn(Caution::ForeignData(member.id.clone()));
        }
    }
}
