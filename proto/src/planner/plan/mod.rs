//! Chooses the next steps of a recovery. Each module has the branches for one kind of trouble.

mod chain;
mod decisions;
mod declaration;
mod failover;
mod idle;
mod least_harm;
mod membership;
mod quorum;
mod refused;
mod regrow;
mod restored;
mod second_choice;
mod start;
mod watched;
mod wrong_data;

use quorate_attest::charter::Charter;
use quorate_attest::reading::Cause;

use super::first_step::FirstStep;
use super::member::Member;
use super::reason::{Reason, Situation};
use super::state::{ClusterState, Strategy};
use super::step::{Operation, PlannedStep, When};

/// The steps that are due for one cluster.
#[derive(Debug, Clone)]
pub struct RecoveryPlan {
    /// The cluster's trouble.
    pub situation: Situation,
    /// Whether the cluster takes no writes for lack of members.
    pub is_outage: bool,
    /// The members that could be the survivor; empty unless one must be chosen.
    pub candidates: Vec<Candidate>,
    /// The steps, with the least harmful first.
    pub steps: Vec<PlannedStep>,
}

/// A member that is compared with the others as the possible survivor.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// The member's state.
    pub member: Member,
    /// Whether it is the best choice, and is known to hold the cluster's data.
    pub is_recommended: bool,
}

/// Returns the plan, or `None` if the cluster needs none, no step is known, or a settlement or the end of a halt
/// must come first.
pub fn plan(state: &ClusterState) -> Option<RecoveryPlan> {
    if state.is_untroubled() || state.is_unsettled() || state.is_halted() {
        return None;
    }
    if let Some(plan) = state.strategy().and_then(|_| waiting_hosts(state)) {
        return Some(plan);
    }
    let recovery = state.strategy().and_then(|strategy| match strategy {
        Strategy::Failover => state.stray_members().or_else(|| state.failover()),
        Strategy::Chain => state.chain(),
        // The first branch that applies wins. A declaration under way precedes the outage that it is to end, or the
        // plan would advise a second one.
        Strategy::Declaration => state
            .stray_members()
            .or_else(|| state.start_due())
            .or_else(|| state.declaration_under_way())
            .or_else(|| state.not_started())
            .or_else(|| state.outage())
            .or_else(|| state.unread_members())
            .or_else(|| state.missing_members()),
    });
    let mut plan =
        recovery.or_else(|| state.troubled_members()).or_else(|| state.differing_members())?;
    state.await_rejoin(&mut plan);
    state.fit_to_conditions(&mut plan.steps);
    // The gate would refuse to start an isolated member. `status` shows how to end the isolation.
    for member in state.select(|member| state.is_isolated(member)) {
        plan.steps.retain(|step| step.operation != Operation::StartMember(member.id.clone()));
    }
    if plan.is_outage && plan.steps.is_empty() {
        let isolated = if let Situation::PrimaryLost { primary, .. } = &plan.situation {
            state.member(primary.as_str())
        } else {
            state.members.iter().find(|member| state.is_isolated(member))
        };
        plan.steps.extend(isolated.map(|member| look_again(Some(member), Reason::Isolated)));
    }
    plan.steps.splice(0..0, state.free_slot());
    // A cure loses nothing, and may make every other step needless.
    state.cure_first(&mut plan);
    // An amendment ends all open proposals, so it waits for the end of an outage.
    if !plan.is_outage {
        plan.steps.extend(state.alignment());
    }
    state.fit_to_watching(&mut plan.steps);
    if !state.answers.has_leader {
        // Nothing can be voted on without a leader, so only the steps on the hosts themselves remain.
        plan.steps.retain(|step| {
            matches!(step.reason, Reason::Cure { .. } | Reason::Runs)
                || matches!(step.operation, Operation::Arm(_))
                || matches!(step.operation, Operation::StartMember(_) | Operation::RunAgent(_))
                || matches!(step.reason, Reason::RunsOnWrongData(_) | Reason::WrongDisk { .. })
        });
        plan.steps
            .push(Operation::Collect.because(Reason::NoCoordinatorQuorum).when(When::IfHostLost));
    } else if state.answers.system.reads_on_request {
        for candidate in &mut plan.candidates {
            candidate.is_recommended &= !candidate.member.is_being_read();
        }
        for step in &mut plan.steps {
            if let Operation::StartMember(id) = &step.operation {
                step.cautions.extend(state.member(id.as_str()).and_then(|it| state.being_read(it)));
            }
        }
    }
    least_harm::mark_last_resort(&mut plan.steps);
    // The coordinators would refuse such a step until the upgrade. A plan without one need not wait for it.
    let is_pending = state.answers.charter.as_ref().is_some_and(Charter::is_upgrade_pending);
    if is_pending && plan.steps.iter().any(|step| step.operation.needs_newer_rules()) {
        plan.steps.insert(0, Operation::Upgrade.because(Reason::UpgradePending));
    }
    Some(plan)
}

/// Returns the plan while the gates only wait for a missing shared host, which no declaration cures.
fn waiting_hosts(state: &ClusterState) -> Option<RecoveryPlan> {
    (state.answers.verdict.as_ref()?.first_step()? == FirstStep::PermitHosts).then(|| {
        let absent = state.select(|member| !member.has_agent() && !member.status.removed);
        let mut steps =
            Vec::from_iter(absent.iter().map(|it| run_agent(Some(it), Reason::HostMayReturn)));
        steps.push(Operation::PermitHosts.because(Reason::HostStaysMissing).when(When::IfHostLost));
        RecoveryPlan::new(Situation::HostsWait, true, steps)
    })
}

impl ClusterState {
    /// Returns whether the cluster is down because a voted `halt` keeps its members stopped.
    pub fn is_halted(&self) -> bool {
        self.answers.verdict.as_ref().is_some_and(|it| it.cause == Cause::Halted.as_str())
            && self.members.iter().any(Member::is_halted)
    }

    /// Returns the plan that ends an outage of a cluster that recovers by a declaration, whatever is
    /// proposed already, and whether or not the coordinators can decide.
    pub(super) fn outage(&self) -> Option<RecoveryPlan> {
        self.second_choice()
            .or_else(|| self.restored())
            .or_else(|| self.wrong_data())
            .or_else(|| self.lost_quorum())
            .or_else(|| self.stalled())
    }
}

impl RecoveryPlan {
    const fn new(situation: Situation, is_outage: bool, steps: Vec<PlannedStep>) -> Self {
        Self { situation, is_outage, candidates: Vec::new(), steps }
    }

    fn comparing(self, members: Vec<&Member>, best: Option<&Member>) -> Self {
        let best = best.filter(|best| !best.is_unreadable() && !best.is_damaged());
        let candidate = |member: &Member| Candidate {
            member: member.clone(),
            is_recommended: best.is_some_and(|best| best.id == member.id),
        };
        Self { candidates: members.into_iter().map(candidate).collect(), ..self }
    }
}

/// Returns the step that starts `member` on its own data, which may have to be mounted first.
fn start(member: &Member, reason: Reason) -> PlannedStep {
    wrong_data::remount(member, true).unwrap_or_else(|| start_as_is(member, reason))
}

fn start_as_is(member: &Member, reason: Reason) -> PlannedStep {
    let when = if member.is_held { When::AfterRelease } else { When::IfDataIntact };
    Operation::StartMember(member.id.clone()).because(reason).when(when)
}

fn run_agent(member: Option<&Member>, reason: Reason) -> PlannedStep {
    Operation::RunAgent(member.map(|it| it.id.clone())).because(reason).when(When::IfHostReturns)
}

fn look_again(member: Option<&Member>, reason: Reason) -> PlannedStep {
    Operation::LookAgain { about: member.map(|it| it.id.clone()) }.because(reason)
}
