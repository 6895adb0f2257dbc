//! The plan for a cluster with one primary, which a standby replaces.

use quorate_attest::preflight::ACCEPT_LOSS_PARAM;
use quorate_attest::reading::Role;
use quorate_attest::remediation::Kind;

use super::decisions::{follow, votes};
use super::{RecoveryPlan, look_again, run_agent};
use crate::planner::member::{Member, ids};
use crate::planner::reason::{Reason, Situation};
use crate::planner::state::ClusterState;
use crate::planner::step::{Operation, PlannedStep, Symptom, When};

/// The actions that change a member's part in the cluster.
const KINDS: [Kind; 4] =
    [Kind::Failover, Kind::ActivateRegion, Kind::IsolateMember, Kind::UnisolateMember];

impl ClusterState {
    fn replicas(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.status.removed && !member.is_enforcer)
    }

    /// Returns the place of the member's isolation among those in force, counted from the oldest.
    fn isolation(&self, member: &Member) -> Option<usize> {
        self.answers.isolated.iter().position(|target| member.is(target))
    }

    pub(super) fn is_isolated(&self, member: &Member) -> bool {
        self.isolation(member).is_some()
    }

    /// Returns the member that is the primary, or else the one that a failover has to replace.
    fn primary(&self) -> Option<&Member> {
        // A member that answers and has no reading may be the primary.
        let knows_roles = self.replicas().all(|member| !member.is_up() || member.role().is_some());
        let possible = self.replicas().filter(|member| match member.role() {
            Some(Role::Writer) => true,
            Some(Role::Follower) => false,
            // A primary that has lost its data has no role any more.
            Some(_) | None => knows_roles && !member.is_up(),
        });
        possible.max_by_key(|member| {
            let isolation = self.isolation(member);
            (isolation.is_none(), member.role().is_some(), member.is_up(), isolation)
        })
    }

    pub(super) fn failover(&self) -> Option<RecoveryPlan> {
        if let Some(plan) = self.not_started().filter(|_| !self.replicas().any(Member::is_up)) {
            return Some(plan);
        }
        let is_missing = |member: &&Member| member.is_failing() || self.is_isolated(member);
        let missing = Vec::from_iter(self.replicas().filter(is_missing));
        let mut idle = self.idle_members();
        idle.retain(|member| member.role() == Some(Role::Follower) && !self.is_isolated(member));
        let primary = self.primary().filter(|_| !missing.is_empty() || !idle.is_empty())?;
        if is_missing(&primary) {
            let is_isolated = self.is_isolated(primary);
            let situation = Situation::PrimaryLost { primary: primary.id.clone(), is_isolated };
            return Some(RecoveryPlan::new(situation, true, self.replace_primary(primary)));
        }
        let mut steps =
            Vec::from_iter(missing.iter().flat_map(|it| self.make_standby(it, primary)));
        steps.extend(idle.iter().flat_map(|member| self.reconnect_standby(member, primary)));
        let members = self.replicas().count();
        let situation = Situation::Incomplete { members, missing: ids(&missing), idle: ids(&idle) };
        // A primary that waits for its standbys holds no election, so no pause ends by itself.
        let is_outage = self.answers.readings.serves() == Some(false);
        Some(RecoveryPlan::new(situation, is_outage, steps))
    }

    /// Returns the steps that follow a decision or proposal of one of `kinds` about `member`.
    fn under_way(&self, member: &Member, kinds: &[Kind]) -> Option<Vec<PlannedStep>> {
        let is_about = |kind: &str, target: &str| {
            kind.parse().is_ok_and(|kind| kinds.contains(&kind))
                && (member.is(target) || target.starts_with("region:"))
        };
        if let Some(decision) = self.in_slot().filter(|it| is_about(&it.kind, &it.target)) {
            return Some(vec![follow(decision, Some(member))]);
        }
        let open = self.answers.proposals.iter().find(|it| is_about(&it.kind, &it.target))?;
        Some(votes(open, Some(member)))
    }

    /// Returns the steps that start a member which is not isolated.
    fn revive(&self, member: &Member) -> Vec<PlannedStep> {
        if !member.has_agent() {
            return vec![run_agent(Some(member), Reason::HostMayReturn)];
        }
        self.first_start(member).map_or_else(|| self.start_again(member), |step| vec![step])
    }

    /// Returns the steps for a standby that answers, but does not follow `primary`.
    fn reconnect_standby(&self, member: &Member, primary: &Member) -> Vec<PlannedStep> {
        if let Some(decision) = self.in_slot() {
            return vec![follow(decision, Some(member))];
        }
        let reason = if self.holds_more(member) {
            Reason::StandbyAhead { primary: primary.id.clone() }
        } else {
            Reason::StandbyMayNeedCopy
        };
        vec![
            look_again(Some(member), Reason::NotFollowing { primary: primary.id.clone() }),
            Operation::Restart(member.id.clone(), Symptom::Idle)
                .because(reason)
                .when(When::Otherwise),
        ]
    }

    /// Returns the steps that bring `primary` back, or else promote a standby.
    fn replace_primary(&self, primary: &Member) -> Vec<PlannedStep> {
        if let Some(decision) = self.in_slot().filter(|decision| primary.is(&decision.target)) {
            return vec![follow(decision, Some(primary))];
        }
        let is_adoptable = primary.has_agent()
            && primary.is_damaged()
            && primary.has_data()
            && !self.is_isolated(primary);
        let adoption = self.proposed(Kind::Restart).find(|open| {
            primary.is(&open.target) && open.params.iter().any(|it| it.key == ACCEPT_LOSS_PARAM)
        });
        if let Some(open) = adoption.filter(|_| is_adoptable) {
            return votes(open, Some(primary));
        }
        let others = self.replicas().filter(|it| it.id != primary.id && !self.is_isolated(it));
        let (silent, standbys): (Vec<&Member>, Vec<_>) = others.partition(|it| it.is_failing());
        let mut steps = if self.is_isolated(primary) { Vec::new() } else { self.revive(primary) };
        if is_adoptable {
            let reason = Reason::PrimaryRestored { is_held: primary.is_held };
            steps.push(
                Operation::Adopt(primary.id.clone()).because(reason).when(When::IfDataRestored),
            );
        }
        steps.extend(silent.iter().flat_map(|member| self.revive(member)));
        if standbys.is_empty() {
            return steps;
        }
        let mut propose = |member: &Member, step: PlannedStep| {
            let proposal = || vec![step.when(When::Otherwise)];
            steps.extend(self.under_way(member, &KINDS).unwrap_or_else(proposal));
        };
        for standby in &silent {
            let reason = Reason::StandbyBlocksFailover { primary: primary.id.clone() };
            propose(standby, Operation::Isolate(standby.id.clone()).because(reason));
        }
        if silent.is_empty() {
            propose(primary, Operation::Failover(primary.id.clone()).because(Reason::PrimaryLost));
        }
        steps
    }

    /// Returns the steps that make `member` a standby of `primary`. The command that ends an isolation is
    /// shown with that isolation.
    fn make_standby(&self, member: &Member, primary: &Member) -> Vec<PlannedStep> {
        if let Some(decision) = self.in_slot().filter(|decision| member.is(&decision.target)) {
            return vec![follow(decision, Some(member))];
        }
        if !member.has_agent() {
            let mut steps = self.revive(member);
            steps.push(super::regrow::join(member, Reason::StandbyHostGone));
            return steps;
        }
        // An isolation that is in force has been dealt with, whatever else is proposed.
        let is_isolated = self.is_isolated(member);
        let kind = if is_isolated { Kind::UnisolateMember } else { Kind::IsolateMember };
        if let Some(steps) = self.under_way(member, &[kind]) {
            return steps;
        }
        let mut steps = if is_isolated { Vec::new() } else { self.revive(member) };
        // The script knows only the addresses of the time at which it was written.
        let moved = self.answers.charter.as_ref().map(|it| it.member_addresses(&self.id));
        let source = moved.and_then(|mut moved| Some(moved.remove(&primary.id)?.client));
        let reason =
            Reason::NeedsCopy { primary: primary.id.clone(), is_isolated, is_held: member.is_held };
        let copy = Operation::Copy { member: member.id.clone(), source };
        steps.push(copy.because(reason).when(When::IfDataLost));
        steps
    }
}
