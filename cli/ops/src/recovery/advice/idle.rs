//! The advice for a member that answers its probe, but has no part in a cluster that works without it.

use quorate_attest::reading::{ClusterReadings, Source};
use quorate_node::action::NOT_ADDED;
use quorate_node::systems;
use quorate_proto::pb::v1::MemberStatus;
use quorate_proto::shell;

use super::{Situation, has_agent, hold_for, is_up};
use crate::recovery::{Action, Step};

const REASON: &str = "does not participate";

/// Returns whether a member runs without participating, if only for a moment.
pub(in crate::recovery) fn has_idle(readings: &ClusterReadings) -> bool {
    readings.current().any(|(_, note)| {
        note.source == Source::Running && note.reading.participating == Some(false)
    })
}

impl<'a> Situation<'a> {
    /// Returns the idle members, except those that a decision keeps out.
    pub(super) fn idle_members(&self) -> Vec<&'a MemberStatus> {
        let mut idle = self.voters();
        idle.retain(|one| {
            let is_restricted = self.restricted.contains(&format!("member:{}", one.member));
            has_agent(one) && self.is_idle(one) && !is_restricted
        });
        idle
    }

    /// Returns a step that only waits, because of `why`.
    pub(super) fn look_again(&self, member: &MemberStatus, why: &str) -> Step {
        self.as_caller(Action::Wait, Some(member), why, &["quorate", "status"])
    }

    /// Returns the step that restarts a member which answers.
    pub(super) fn restart_idle(&self, member: &MemberStatus, why: &str) -> Step {
        let words = ["quorate", "restart", &member.member, "--reason", REASON];
        self.as_caller(Action::Restart, Some(member), why, &words)
    }

    /// Returns the step in place of a rejoin that would replace the best known copy (*last-copy*).
    pub(super) fn keep_data(&self, member: &MemberStatus) -> Step {
        let name = &member.member;
        let rejoin = shell::quorate("proposal create rejoin")
            .argument(format_args!("member:{name}"))
            .option("--reason", "its own writes are given up");
        let holds = if !is_up(member) && self.is_foreign(member) {
            "the data of another cluster, so do not start it, and"
        } else {
            "data that the serving members lack, so"
        };
        let why = format!(
            "{name} holds {holds} keep its data directory. To give that data up after all, save a \
             copy, stop {name} with `quorate agent hold`, and run `{rejoin}`. Otherwise repair it, \
             and look again:"
        );
        self.look_again(member, &why)
    }

    /// Returns whether the participating members are a quorum by themselves.
    fn can_spare_idle(&self) -> bool {
        let voters = self.voters();
        let active = voters.iter().filter(|one| self.participates(one) == Some(true)).count();
        2 * active > voters.len() || self.serves_without_majority()
    }

    /// Returns the steps that make the idle `member` participate. Once it is stopped, it is missing, and
    /// the next advice goes on from there.
    pub(super) fn reconnect(&self, member: &MemberStatus) -> Vec<Step> {
        // The action may be the cause, or the cure.
        if let Some(decision) = self.in_slot() {
            return vec![self.follow(decision, Some(member))];
        }
        let has_rejoin = systems::declaration(&self.cluster.adapter).is_some();
        if has_rejoin && self.holds_more(member) {
            return vec![self.keep_data(member)];
        }
        let name = &member.member;
        let problem = self.note(member).and_then(|note| note.reading.problem.as_deref());
        if let Some(problem) = problem.filter(|it| it.starts_with(NOT_ADDED))
            && self.open_readmission(member).is_none()
        {
            let why = format!("{name} says: {problem}. Then look again:");
            return vec![self.look_again(member, &why)];
        }
        if !self.can_spare_idle() {
            let restart = shell::quorate("restart").argument(name).option("--reason", REASON);
            let why = format!(
                "{name} does not participate, but the quorum may need it, so do not stop it. Bring \
                 back the other members, and check its log and its links; `{restart}` restarts it. \
                 Then look again:"
            );
            return vec![self.look_again(member, &why)];
        }
        if let Some(open) = self.open_readmission(member) {
            let why = format!(
                "{name} answers without participating, and is not rejoined while it answers. Stop it \
                 on its host:"
            );
            let mut steps = vec![hold_for(REASON, member, &why)];
            steps.extend(self.votes(open, Some(member)));
            return steps;
        }
        let why = format!(
            "{name} answers, but does not participate. Wait if its log shows that it copies data, and \
             check that it reaches the others. An election ends by itself, so go on only if this lasts \
             for a minute:"
        );
        let remedy = if has_rejoin {
            let why = format!(
                "Otherwise stop {name} on its host. `quorate status` then prints how to start it \
                 again, or to rejoin it:"
            );
            hold_for(REASON, member, &why)
        } else {
            self.restart_idle(member, "Otherwise restart it:")
        };
        vec![self.look_again(member, &why), remedy]
    }
}
