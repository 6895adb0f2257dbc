//! Hosts that are only watched: the steps that they cannot take, and the moment to arm one.

use quorate_attest::id::MemberId;
use quorate_attest::reading::Role;
use quorate_attest::reading::health::MemberCondition;

use super::look_again;
use crate::planner::member::Member;
use crate::planner::reason::Reason;
use crate::planner::state::{ClusterState, Strategy};
use crate::planner::step::{Operation, PlannedStep};

impl ClusterState {
    /// Replaces each step that needs a watched host's agent by one that a person takes there.
    pub(super) fn fit_to_watching(&self, steps: &mut Vec<PlannedStep>) {
        for step in std::mem::take(steps) {
            let unarmed = self.select(|it| it.is_unarmed && needs_agent(&step.operation, it));
            for member in &unarmed {
                let instead = if matches!(step.operation, Operation::Restart(..)) {
                    look_again(Some(member), Reason::RestartByHand)
                } else {
                    Operation::Arm(member.id.clone()).because(Reason::OnlyWatched)
                };
                let instead = instead.when(step.when);
                if !steps.contains(&instead) {
                    steps.push(instead);
                }
            }
            if unarmed.is_empty() {
                steps.push(step);
            }
        }
    }

    /// Returns whether the cluster goes on taking writes while the member `id` is stopped. A voter that
    /// has no agent is not known to work, and so does not count.
    pub fn can_spare(&self, id: &MemberId) -> bool {
        let is_writer = self.member(id.as_str()).and_then(Member::role) == Some(Role::Writer);
        if is_writer && matches!(self.strategy(), Some(Strategy::Failover) | None) {
            return false;
        }
        let (report, voters) = (self.report(), self.voters());
        let roster = report.roster();
        let votes = |it: &Member| roster.as_ref().map_or(1, |all| all.votes_of(&it.id) as usize);
        let all = roster.as_ref().map_or(voters.len(), |all| all.votes() as usize);
        let works = |it: &&Member| {
            it.id != *id && it.is_up() && it.condition() == Some(MemberCondition::Participating)
        };
        let left: usize = voters.into_iter().filter(works).map(votes).sum();
        self.in_slot().is_none() && left >= report.quorum.of(all)
    }
}

/// Returns whether the agent of `member` has to act for `operation`.
fn needs_agent(operation: &Operation, member: &Member) -> bool {
    use Operation::{
        Adopt, Declare, Failover, Hold, Isolate, Readmit, Rejoin, Restart, SetAside, Start,
    };
    if matches!(operation, Start { .. } | Failover(_) | Isolate(_)) {
        return member.has_agent();
    }
    operation.member() == Some(&member.id)
        && matches!(
            operation,
            Adopt(_) | Declare(_) | Hold(..) | Readmit(_) | Rejoin(_) | Restart(..) | SetAside(_)
        )
}
