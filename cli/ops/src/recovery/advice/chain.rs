//! The advice for a chain, whose members come back with their own data and need no decision for it.

use quorate_attest::reading::Cause;
use quorate_attest::remediation::Kind;
use quorate_node::systems;
use quorate_proto::pb::v1::{ClusterStatus, Decision, MemberStatus};

use super::{Situation, absences, has_agent, is_failing, run_agent, start};
use crate::recovery::{Recovery, Step};

/// Returns whether the system of `cluster` is a chain.
pub(in crate::recovery) fn is_chain(cluster: &ClusterStatus) -> bool {
    systems::profile(&cluster.adapter).is_some_and(|it| it.is_chain)
}

/// Returns the advice, unless every member answers.
pub(in crate::recovery) fn advise(situation: &Situation<'_>) -> Option<Recovery> {
    let members = situation.cluster.members.iter();
    let mut missing = Vec::from_iter(members.filter(|one| !one.removed && is_failing(one)));
    if missing.is_empty() {
        return None;
    }
    // One that may still sign is restarted last, when the chain can spare it.
    missing.sort_by_key(|one| (situation.may_run(one), !has_agent(one)));
    let mut next = situation.free_slot();
    next.extend(missing.iter().map(|one| situation.revive(one)));
    let summary = format!("lacks members; {}", absences(&missing, &[]));
    Some(situation.recovery(situation.cause() == Some(Cause::QuorumLost), &summary, next))
}

impl Situation<'_> {
    /// Returns whether the live agent of `member` has not said that its process has ended.
    fn may_run(&self, member: &MemberStatus) -> bool {
        let has_ended = self.note(member).is_some_and(|it| it.reading.participating == Some(false));
        has_agent(member) && !has_ended && !self.has_signed_stop(member)
    }

    /// Returns the step that brings back a member which does not answer.
    fn revive(&self, member: &MemberStatus) -> Step {
        let (name, target) = (&member.member, format!("member:{}", member.member));
        if !has_agent(member) {
            let why = format!("The agent of {name} is silent. Start its host, and there:");
            return run_agent(Some(member), &why);
        }
        let restarts = |it: &&Decision| {
            let kinds = [Kind::Restart.as_str(), Kind::ForceViewChange.as_str()];
            kinds.contains(&it.kind.as_str()) && it.target == target
        };
        if let Some(decision) = self.in_slot().filter(restarts) {
            return self.follow(decision, Some(member));
        }
        if self.may_run(member) {
            let mut step = self.restart(member);
            let caution = "may still sign, and a restart can stall a chain that needs it";
            step.why = format!("{name} {caution}. {}", step.why);
            return step;
        }
        let (state, first) = if self.has_signed_stop(member) {
            ("held", "run `quorate agent release --wait` on its host, then")
        } else {
            ("stopped", "start it on its host")
        };
        start(
            member,
            &format!("{name} is {state}. Unless another node signs with its key, {first}:"),
        )
    }
}
