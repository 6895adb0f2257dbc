//! The advice once a declaration has left tombstones and no other member can be the survivor.

use quorate_proto::pb::v1::{AgentState, Decision, DecisionState, MemberStatus};

use super::{
    Situation, has_agent, hold, is_failing, is_tombstoned, is_up, names, run_agent, start, step,
};
use crate::recovery::{Action, Recovery, Step};

const KEEP: &str = "Keep every data directory as it is.";

/// Returns whether a declaration started, and left its survivor without a working cluster.
pub(in crate::recovery) fn has_failed(decision: &Decision) -> bool {
    matches!(decision.state(), DecisionState::Ineffective | DecisionState::Harmful)
        || decision.rollback
}

impl<'a> Situation<'a> {
    fn tombstoned(&self) -> Vec<&'a MemberStatus> {
        self.cluster.members.iter().filter(|one| is_tombstoned(one) && !one.removed).collect()
    }

    /// Returns whether `member` has failed as a survivor since the cluster last served.
    fn has_failed(&self, member: &MemberStatus) -> bool {
        let is_newest = self.cluster.survivor == member.member
            && self.failed_declaration().is_some_and(has_failed);
        let earlier = self.earlier.iter().take_while(|it| it.state() != DecisionState::Effective);
        let mut executions = earlier.filter(|it| has_failed(it)).flat_map(|it| &it.executions);
        let is_earlier = is_tombstoned(member) && executions.any(|it| it.agent == member.agent);
        self.failed_declaration().is_some() && !is_up(member) && (is_newest || is_earlier)
    }

    /// Returns whether only a tombstoned member is left to be the survivor.
    pub(super) fn needs_second_choice(&self) -> bool {
        let is_out = |one: &&MemberStatus| {
            // An agent's state is unspecified for a moment after the coordinators start.
            let is_lost =
                one.agent_state() == AgentState::Silent || is_failing(one) && !has_agent(one);
            !is_up(one) && (is_lost || self.has_signed_stop(one) || self.has_failed(one))
        };
        // A tombstoned member is stopped, and the survivor of a reseat must be running.
        !self.reseats() && !self.tombstoned().is_empty() && self.voters().iter().all(is_out)
    }

    pub(super) fn second_choice(&self) -> Recovery {
        let (voters, dead) = (self.voters(), self.tombstoned());
        let never_started = self.failed_declaration().is_some_and(|decision| {
            matches!(decision.state(), DecisionState::Voided | DecisionState::None)
        });
        let candidates = dead.iter().rev().copied();
        let best = candidates
            .filter(|one| has_agent(one) && !self.has_failed(one))
            .max_by_key(|one| self.merit(one));
        let is_allowed = self.has_second_choice || never_started;
        let (failed, lost): (Vec<_>, Vec<_>) =
            voters.iter().copied().partition(|one| self.has_failed(one));
        let mut next: Vec<Step> = lost.iter().filter_map(|one| self.regain(one)).collect();
        match best {
            Some(best) if is_allowed => next.extend(self.towards_second(best, !lost.is_empty())),
            Some(_) => next.push(upgrade()),
            None => {
                let why = format!(
                    "{KEEP} To continue with the data of another member ({}), start its agent on its \
                     host, then run `quorate status`:",
                    names(&dead)
                );
                next.push(run_agent(None, &why));
                let unheld =
                    failed.iter().filter(|one| has_agent(one) && !self.has_signed_stop(one));
                next.extend(unheld.map(|one| {
                    let mut again = self.declare(one);
                    let once = format!("Or repair {}, and try it again.", one.member);
                    again.why = format!("{once} {}", again.why);
                    again
                }));
            }
        }
        let summary = match self.failed_declaration() {
            Some(decision) => super::not_recovered(decision),
            None => format!("has lost quorum: nothing shows that {} still runs", names(&voters)),
        };
        let members = self.cluster.members.iter().filter(|one| !one.removed);
        let survivors =
            members.map(|one| self.survivor(one, best.filter(|_| is_allowed))).collect();
        Recovery { survivors, ..self.recovery(true, &summary, next) }
    }

    /// Returns the step that brings back a member with newer data than the tombstoned ones.
    fn regain(&self, member: &MemberStatus) -> Option<Step> {
        let name = &member.member;
        if has_agent(member) {
            let why = format!(
                "{name} is held. If its data is intact, run `quorate agent release --wait` on its host, then:"
            );
            return self.failed_declaration().is_none().then(|| start(member, &why));
        }
        let why = format!("If the host of {name} can come back, no data is lost. Start its agent:");
        Some(run_agent(Some(member), &why))
    }

    fn towards_second(&self, best: &MemberStatus, is_alternative: bool) -> Vec<Step> {
        let mut steps = self.towards_declaration(best, is_alternative);
        for step in &mut steps {
            step.why = format!(
                "{} can be the survivor instead of {}. Every write since it was declared dead is \
                 then lost. {KEEP}\n{}",
                best.member, self.cluster.survivor, step.why
            );
        }
        steps
    }

    /// Returns the step that gives up the only member, if a tombstoned one could take its place.
    pub(super) fn give_up(&self, only: &MemberStatus) -> Option<Step> {
        let why = format!(
            "If {} does not start any more, hold it. `quorate status` then names another survivor. \
             {KEEP}",
            only.member
        );
        (has_agent(only) && !self.tombstoned().is_empty()).then(|| hold(only, &why))
    }
}

fn upgrade() -> Step {
    let why = format!(
        "A member that was declared dead can be the survivor only under rules version 3. {KEEP} \
         Upgrade every coordinator and agent. Save this draft, have two operators run `quorate \
         charter sign` on it, submit it with `quorate charter amend`, and run `quorate status` again:"
    );
    let words = ["quorate", "charter", "next", "--upgrade"];
    step(Action::Upgrade, None, &why, &words)
}
