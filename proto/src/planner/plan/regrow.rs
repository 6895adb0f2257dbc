//! The plan for a cluster that works without some of its members.

use quorate_attest::number::FencingToken;
use quorate_attest::reading::health::{MemberCondition, Trouble};
use quorate_attest::reading::{Source, replaceable};
use quorate_attest::remediation::Kind;

use super::decisions::{follow, inspect, votes};
use super::wrong_data::remount;
use super::{RecoveryPlan, look_again, run_agent, start};
use crate::planner::member::{Member, ids};
use crate::planner::reason::{Caution, Reason, Situation};
use crate::planner::service::Service;
use crate::planner::state::ClusterState;
use crate::planner::step::{Operation, PlannedStep, Symptom, When};

impl ClusterState {
    pub(super) fn missing_members(&self) -> Option<RecoveryPlan> {
        if let Some(plan) = self.only_member_down() {
            return Some(plan);
        }
        let mut missing = self
            .select(|member| (member.is_missing() || member.is_joining) && !self.has_left(member));
        // A probe can fail while the only voter takes writes. Any step for it would cause an outage.
        if let [only] = self.voters()[..]
            && self.takes_writes()
        {
            missing.retain(|member| member.id != only.id);
        }
        let idle = if self.takes_writes() { self.idle_members() } else { Vec::new() };
        if missing.is_empty() && idle.is_empty() {
            return None;
        }
        // The restart of a member that lives must not keep the slot from one that is hung.
        missing.sort_by_key(|member| member.is_alive());
        let mut steps = Vec::from_iter(missing.iter().flat_map(|member| self.bring_back(member)));
        let needs_host = missing.iter().any(|member| member.is_dead() && !member.has_agent());
        let by_hand = steps.iter_mut().find(|it| matches!(it.operation, Operation::Enrol { .. }));
        if let Some(step) = by_hand.filter(|_| needs_host && self.takes_writes()) {
            step.cautions.insert(0, Caution::GuidedRegrowth);
        }
        steps.extend(idle.iter().flat_map(|member| self.reconnect(member)));
        let members = self.roster().len();
        let situation = Situation::Incomplete { members, missing: ids(&missing), idle: ids(&idle) };
        Some(RecoveryPlan::new(situation, false, steps))
    }

    /// Returns the step for a member that hangs: a start does nothing while its process runs.
    pub(super) fn restart(&self, member: &Member) -> PlannedStep {
        let step = match self.proposed_for(Kind::Restart, member) {
            Some(open) => inspect(open, Some(member)).because(Reason::RestartProposed),
            None => {
                Operation::Restart(member.id.clone(), Symptom::NoAnswer).because(Reason::MayHang)
            }
        };
        step.when(When::IfHung)
    }

    /// Returns the steps that start a member which does not answer, on its own data.
    pub(super) fn start_again(&self, member: &Member) -> Vec<PlannedStep> {
        if let Some(step) = remount(member, true) {
            return vec![step];
        } else if member.is_held {
            return vec![start(member, Reason::Held)];
        }
        vec![start(member, Reason::Stopped), self.restart(member)]
    }

    fn bring_back(&self, member: &Member) -> Vec<PlannedStep> {
        let under_way = self.in_slot().filter(|decision| {
            let restarts = decision.kind == Kind::Restart.as_str() && member.is(&decision.target);
            member.is_joining || restarts && member.has_agent()
        });
        if let Some(decision) = under_way {
            return vec![follow(decision, Some(member))];
        }
        let open = self.proposed_for(Kind::Readmit, member);
        if let Some(open) = open.filter(|_| member.has_agent()) {
            return votes(open, Some(member));
        }
        if let Some(step) = self.follow_start(member).or_else(|| self.first_start(member)) {
            return vec![step];
        }
        if member.condition() == Some(MemberCondition::Alive)
            && !member.is_tombstoned()
            && !member.is_held
        {
            return self.reconnect(member);
        }
        let mut rejoin = self.rejoin(member);
        if let Some(step) = rejoin.take_if(|step| {
            step.when == When::Now && step.operation == Operation::Replace(member.id.clone())
        }) {
            let remount = remount(member, true).filter(|_| !member.is_tombstoned());
            return [step].into_iter().chain(remount).collect();
        }
        let mut steps = Vec::new();
        if !member.has_agent() {
            steps.extend(
                (!member.is_tombstoned()).then(|| run_agent(Some(member), Reason::HostMayReturn)),
            );
            let agent = member.status.agent.clone();
            let enrol = Operation::Enrol { member: member.id.clone(), agent };
            steps.push(enrol.because(Reason::HostGone).when(When::IfHostLost));
            steps.push(run_agent(Some(member), Reason::HostGone));
            steps.push(join(member, Reason::NeedsOwnKeys));
        } else if !member.is_tombstoned() {
            steps.extend(self.start_again(member));
        }
        match open {
            Some(open) => steps.extend(votes(open, Some(member))),
            None => steps.extend(rejoin),
        }
        if let Some(first) = steps.first_mut().filter(|it| it.operation.member().is_some()) {
            first.cautions.extend(self.given_up(member));
        }
        steps
    }

    /// Returns the step that rejoins `member`, or the one that says why its data must be kept. A rejoin
    /// begins with an empty directory, and this one may hold the only good copy (*last-copy*).
    pub(super) fn rejoin(&self, member: &Member) -> Option<PlannedStep> {
        let system = self.answers.system;
        let has_own_data = member.has_agent() && !member.is_tombstoned();
        let is_back = member.fresh_note().is_some_and(|note| {
            note.source == Source::Running && note.reading.participating == Some(true)
        });
        // Only a mark shows that the serving members, and not this one, hold the cluster's data.
        let is_unrelated = has_own_data && member.is_unrelated() && !member.seems_foreign;
        Some(if has_own_data && is_back {
            look_again(None, Reason::ProbesLag(member.id.clone()))
        } else if !self.can_rely_on(Member::is_up) {
            look_again(None, Reason::NoMajority)
        } else if self.none_participates() {
            look_again(None, Reason::NoneParticipates)
        } else if !system.rejoins && !member.is_tombstoned() {
            // A readmission would only open the gate, which is open.
            return None;
        } else if has_own_data && !is_unrelated && self.holds_more(member) {
            keep_data(member)
        } else if !matches!(self.service(), Service::Serves | Service::Unknown) {
            look_again(None, Reason::NotServing)
        } else if self.has_failed_rejoin(member) && self.is_replaceable(member) {
            let reason = Reason::ComesBack { joins: true, is_due: true };
            Operation::Replace(member.id.clone()).because(reason)
        } else if has_own_data && !is_unrelated && self.is_replaceable(member) {
            let replace = Operation::Replace(member.id.clone());
            let is_lost = member.is_damaged()
                || member.is_unreadable()
                || member.trouble().is_some_and(Trouble::is_damage);
            if is_lost {
                replace.because(Reason::NeedsNewData(member.class))
            } else {
                let reason = Reason::ComesBack { joins: true, is_due: false };
                replace.because(reason).when(When::Otherwise)
            }
        } else {
            let operation = match (system.rejoins, is_unrelated) {
                (true, true) => Operation::SetAside,
                (true, false) => Operation::Rejoin,
                (false, _) => Operation::Readmit,
            };
            let when = if system.keeps_old_data { When::Otherwise } else { When::AfterDataMoved };
            operation(member.id.clone())
                .because(Reason::ComesBack {
                    joins: system.rejoins,
                    is_due: member.is_tombstoned(),
                })
                .when(when)
        })
    }

    /// Returns whether a failed rejoin has tombstoned `member`, and every other agent keeps its vote. A
    /// tombstone that is newer than the last declaration has no other cause.
    fn has_failed_rejoin(&self, member: &Member) -> bool {
        let token = |text: &str| text.parse::<FencingToken>().ok();
        let Some(own) = token(&member.status.tombstoned_by) else { return false };
        let declared = self.answers.declarations.first().and_then(|it| token(&it.token));
        (self.answers.status.survivor.is_empty() || declared.is_some_and(|it| it < own))
            && member.has_agent()
            && self.select(Member::is_dead).len() == 1
    }

    /// Returns whether the agents would let one operator give `member` a new copy of the data.
    fn is_replaceable(&self, member: &Member) -> bool {
        self.answers.charter.as_ref().is_none_or(|it| it.replaces_disks(&self.id))
            && (self.answers.system.keeps_old_data || member.is_emptied())
            && replaceable::judge(&self.answers.readings, &member.id).is_ok()
    }
}

/// Returns the step that begins the replacement of a member's host.
pub(super) fn join(member: &Member, reason: Reason) -> PlannedStep {
    Operation::Join { member: member.id.clone(), address: None }
        .because(reason)
        .when(When::IfHostLost)
}

/// Returns the step in place of a rejoin that would replace the best known copy.
pub(super) fn keep_data(member: &Member) -> PlannedStep {
    look_again(Some(member), Reason::HoldsMore { is_foreign: member.is_foreign() })
}
