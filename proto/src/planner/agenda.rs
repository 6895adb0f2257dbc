//! The part of a plan that `quorate declare-dead` carries out itself.

use quorate_attest::id::MemberId;
use quorate_attest::remediation::Kind;

use super::member::{Member, ids};
use super::plan::{RecoveryPlan, plan};
use super::reason::Reason;
use super::service::Service;
use super::state::ClusterState;
use super::step::{Declare, Operation, PlannedStep};
use crate::pb::v1::{AgentState, Proposal, ProposalState};

/// The proposals to open, vote on or follow for one cluster, while the coordinators have a quorum.
#[derive(Debug, Default)]
pub struct Agenda {
    /// The plan, if the cluster needs one.
    pub plan: Option<RecoveryPlan>,
    /// Whether the outage is over, so that the cluster can grow back.
    pub serves: bool,
    /// The number of members that answer. The coordinators refuse a proposal if they count otherwise.
    pub answering: u32,
    /// Whether the coordinators have just started, and do not know yet which agents run.
    pub is_unsure: bool,
    /// Whether a declaration is proposed, even if it is not due because the cluster seems to serve.
    pub is_proposed: bool,
    /// The declaration, or else the rejoins, that are running or undecided. A running one is first.
    pub proposals: Vec<Proposal>,
    /// The undecided declarations and rejoins that another one has made needless.
    pub spare: Vec<Proposal>,
    /// The members that are declared dead.
    pub dead: Vec<MemberId>,
    /// The dead members whose rejoin can be proposed.
    pub returned: Vec<MemberId>,
    /// The dead members whose new hosts have joined, but run no agent yet.
    pub joined: Vec<MemberId>,
    /// The other dead members without an agent.
    pub lost: Vec<MemberId>,
    may_declare: bool,
}

impl Agenda {
    /// Plans the recovery, and picks what is due.
    pub fn of(state: &ClusterState) -> Self {
        let (plan, proposals) = (plan(state), in_order(state));
        let dead = state.select(Member::is_dead);
        // A probe does not show that the cluster serves, but suffices to go on with the rejoins.
        let is_regrowing = !dead.is_empty() && state.has_majority(Member::is_up);
        let serves = state.service() == Service::Serves
            || state.service() == Service::Unknown && is_regrowing;
        let is_proposed = |kind: Kind| proposals.iter().any(|it| it.kind == kind.as_str());
        let mut agenda = Self {
            serves: serves && !plan.as_ref().is_some_and(|plan| plan.is_outage),
            plan,
            answering: answering(state),
            is_unsure: state.members.iter().any(|Member { status, .. }| {
                !status.agent.is_empty() && status.agent_state() == AgentState::Unspecified
            }),
            is_proposed: is_proposed(Kind::DeclareDead),
            dead: ids(&dead),
            ..Self::default()
        };
        // Nothing else is decided while a stuck action holds the slot.
        let frees_slot =
            |it: &Operation| matches!(it, Operation::Abandon { .. } | Operation::Reissue { .. });
        if agenda.advises(frees_slot) || state.open_abandon().is_some() {
            return agenda;
        }
        agenda.proposals = agenda.under_way(&proposals, &dead);
        let kinds = [Kind::DeclareDead, Kind::Readmit].map(Kind::as_str);
        let own = state.answers.proposals.iter().filter(|it| kinds.contains(&it.kind.as_str()));
        agenda.spare = own.filter(|proposal| state.is_spare(proposal)).cloned().collect();
        agenda.may_declare = !agenda.serves && agenda.proposals.is_empty();
        if agenda.serves {
            agenda.sort_dead(state, &dead);
        }
        agenda
    }

    fn planned(&self) -> impl Iterator<Item = &PlannedStep> {
        self.plan.iter().flat_map(|plan| &plan.steps)
    }

    /// Returns whether the plan has an operation of which `holds` is true.
    pub fn advises(&self, holds: impl Fn(&Operation) -> bool) -> bool {
        self.planned().any(|step| holds(&step.operation))
    }

    /// Returns the declaration to propose, with its step. There is none while a member must be held first.
    pub fn declaration(&self) -> Option<(&Declare, &PlannedStep)> {
        self.planned().filter(|_| self.may_declare).find_map(|step| {
            let Operation::Declare(declare) = &step.operation else { return None };
            Some((declare, step))
        })
    }

    /// Returns the plan's steps, without the [declaration](Self::declaration), whose prompt also says to
    /// start the silent hosts instead.
    pub fn other_steps(&self) -> impl Iterator<Item = &PlannedStep> {
        let declares = self.declaration().is_some();
        self.planned().filter(move |step| {
            !(declares
                && (matches!(step.operation, Operation::Declare(_))
                    || step.reason == Reason::HostMayReturn && step.cautions.is_empty()))
        })
    }

    /// Returns the one declaration that all operators vote on, or else the dead members' rejoins.
    fn under_way(&self, proposals: &[&Proposal], dead: &[&Member]) -> Vec<Proposal> {
        let is_running = |proposal: &Proposal| proposal.state() == ProposalState::Decided;
        let of = |kind: Kind| proposals.iter().copied().filter(move |it| it.kind == kind.as_str());
        // An interrupted `system start` leaves a proposal that only that command can complete.
        let needs_votes = !self.serves && !self.advises(|it| matches!(it, Operation::Start { .. }));
        if let Some(declaration) = of(Kind::DeclareDead).find(|it| needs_votes || is_running(it)) {
            return vec![declaration.clone()];
        }
        let is_due = |proposal: &&Proposal| {
            is_running(proposal) || dead.iter().any(|member| member.is(&proposal.target))
        };
        of(Kind::Readmit).filter(|proposal| self.serves && is_due(proposal)).cloned().collect()
    }

    /// Sorts the dead members without a rejoin by what they still need.
    fn sort_dead(&mut self, state: &ClusterState, dead: &[&Member]) {
        for member in dead {
            let id = &member.id;
            let is_proposed = self.proposals.iter().any(|proposal| member.is(&proposal.target));
            let is_advised = self.advises(
                |it| matches!(it, Operation::Rejoin(of) | Operation::Readmit(of) if of == id),
            );
            if member.has_agent() {
                self.returned.extend((is_advised && !is_proposed).then(|| id.clone()));
            } else if state.answers.replaced.contains(id) {
                self.joined.push(id.clone());
            } else {
                self.lost.push(id.clone());
            }
        }
    }
}

/// Returns the proposal in the slot, then the undecided ones that are still pursued, oldest first.
fn in_order(state: &ClusterState) -> Vec<&Proposal> {
    let mut proposals = Vec::from_iter(&state.answers.proposals);
    proposals.retain(|proposal| state.in_slot().is_none_or(|it| it.proposal_id != proposal.id));
    proposals.retain(|proposal| state.is_pursued(proposal) && !state.is_refused(proposal));
    proposals.sort_by_key(|proposal| proposal.opened.map(|time| (time.seconds, time.nanos)));
    proposals.splice(0..0, &state.answers.running);
    proposals
}

/// Counts the members that answer, as the rules do.
fn answering(state: &ClusterState) -> u32 {
    let answering = state.select(|member| !member.is_enforcer && member.is_up());
    u32::try_from(answering.len()).unwrap_or(u32::MAX)
}
