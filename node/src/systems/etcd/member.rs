//! `add-member`, `remove-member` and `transfer-leader`, on a cluster that has a leader.
//!
//! A new member joins as a learner and is promoted once it has caught up, because a voter that has
//! not started would raise the quorum while counting as dead. A learner that fails to catch up is
//! removed, because etcd allows only one. A removal is checked against the members that answer now
//! (`quorum-floor`), not against what etcd would allow.

use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_proto::foreign::etcd::Member;
use tokio::time::Instant;

use super::client::CallFailed;
use super::measure::{MemberState, nothing_is_lost, revision_of, term_of};
use super::roster::{ASK, POLL, Roster};
use super::{EtcdAdapter, Liveness};
use crate::action::{
    Execution, Interruption, Measure, MeasuredEffect, Order, Precondition, PrepareRefused,
    Prepared, Witness,
};
use crate::member::wait::Wait;

/// The witness's name for the id of the member that is to be removed.
const REMOVES: &str = "removes";

type Preparation = Result<(Witness, Vec<Precondition>), PrepareRefused>;

fn has_leader(measured: &MemberState) -> Precondition {
    Precondition::check("has-leader", measured.leader != 0, format!("leader {:x}", measured.leader))
}

/// Converts the failure of a mutating call to an execution result.
fn failed(failed: &CallFailed) -> Execution {
    let answer = match failed {
        CallFailed::Silent { .. } => Answer::Unknown,
        CallFailed::Answered { .. } | CallFailed::LoginPending(_) => Answer::Failed,
    };
    Execution::new(answer, failed.to_string())
}

/// Returns a refusal for the first precondition that no longer holds.
fn unmet(ready: Preparation) -> Option<Execution> {
    let conditions = ready.map(|(_, conditions)| conditions).map_err(|why| why.to_string());
    conditions.and_then(|all| Precondition::require(&all)).err().map(Execution::refused)
}

/// Finds the member to remove: the one at `peer_url` or of that name, or else a learner that never
/// started and so has no name.
fn to_remove<'a>(now: &'a MemberState, name: &str, peer_url: Option<&str>) -> Option<&'a Member> {
    match peer_url {
        Some(url) => now.at(url).filter(|member| member.name.is_empty() || member.name == name),
        None => now.named(name).or_else(|| now.named("").filter(|member| member.is_learner)),
    }
}

/// Finds the member that `witness` chose for removal. An older witness chose it by its name alone.
fn chosen<'a>(now: &'a MemberState, witness: &Witness, name: &str) -> Option<&'a Member> {
    match witness.get(REMOVES).value() {
        Some(id) => now.members.iter().find(|member| format!("{:x}", member.id) == id),
        None => now.named(name),
    }
}

/// Describes a learner that blocks another. No proposal can name one that the charter lacks.
pub(super) fn other_learner(learner: &Member) -> String {
    format!(
        "etcd allows one learner, and has one at {} (if it is not in the charter, run `etcdctl member remove {:x}`)",
        learner.peer_urls.join(","),
        learner.id
    )
}

impl EtcdAdapter {
    fn roster(&self) -> Roster<'_> {
        Roster { etcd: self, contacts: vec![self.own.clone()] }
    }

    async fn witnessed(&self, each: Duration) -> Result<MemberState, PrepareRefused> {
        let measured = self.measured(None, each).await;
        measured.map_err(PrepareRefused::no_witness)
    }

    /// How many voters know a leader, without `gone`.
    async fn live_voters(
        &self,
        measured: &MemberState,
        gone: Option<u64>,
        each: Duration,
    ) -> (usize, usize) {
        let voters: Vec<String> = measured
            .voters()
            .filter(|member| Some(member.id) != gone)
            .map(|member| member.name.clone())
            .collect();
        let answering = self.answering(&voters, each).await;
        let live = answering.values().filter(|one| **one == Liveness::WithLeader).count();
        (live, voters.len())
    }

    async fn quorum_floor(
        &self,
        measured: &MemberState,
        gone: Option<u64>,
        each: Duration,
    ) -> Precondition {
        let (live, voters) = self.live_voters(measured, gone, each).await;
        let majority = voters / 2 + 1;
        let fact = format!("{live} of {voters} voters live after it, a majority is {majority}");
        Precondition::check("quorum-floor", voters > 0 && live >= majority, fact)
    }

    pub(super) async fn before_adding(
        &self,
        name: &str,
        peer_url: &str,
        each: Duration,
    ) -> Preparation {
        let measured = self.witnessed(each).await?;
        let known = measured.at(peer_url).or_else(|| measured.named(name));
        let is_fresh = known.is_none_or(|member| member.is_learner);
        let fact = known.map_or("unknown".to_owned(), |member| format!("member {:x}", member.id));
        let floor = self.quorum_floor(&measured, None, each).await;
        let mut conditions =
            vec![has_leader(&measured), Precondition::check("fresh-member", is_fresh, fact), floor];
        let is_other =
            |it: &&Member| it.is_learner && !it.peer_urls.iter().any(|at| at == peer_url);
        if let Some(learner) = measured.members.iter().find(is_other) {
            let name = if learner.name.is_empty() { name } else { &learner.name };
            let fact = format!("{}; propose `remove-member member:{name}`", other_learner(learner));
            conditions.push(Precondition::check("no-other-learner", false, fact));
        }
        Ok((measured.witness(), conditions))
    }

    /// Adds a learner, waits until it has started and caught up, and gives it its vote. A learner that
    /// does not get that far is removed.
    pub(super) async fn add(&self, name: &str, peer_url: &str, order: &Order) -> Execution {
        let end = Instant::now() + order.deadline;
        let now = match self.membership(ASK).await {
            Ok(now) => now,
            Err(why) => return Execution::refused(why),
        };
        if now.at(peer_url).is_some_and(|member| !member.is_learner && member.name == name) {
            return Execution::new(Answer::AlreadyApplied, "it is a voter");
        }
        if let Some(refused) = unmet(self.before_adding(name, peer_url, ASK).await) {
            return refused;
        }
        let (roster, peer_urls) = (self.roster(), [peer_url.to_owned()]);
        let steps = async {
            let id = roster.add_learner(&peer_urls, end).await.map_err(|it| failed(&it))?;
            roster.promote(id, end).await.map(|()| id).map_err(|why| {
                let why = format!(
                    "the learner at {peer_url} was not promoted: {why}; check that URL, and start \
                     the member within [action] execute_ms"
                );
                Execution::failed(why)
            })
        };
        let Execution { answer, detail } = match order.unless_abandoned(steps).await {
            Some(Ok(id)) => return Execution::applied(format!("{id:x} is a voter")),
            Some(Err(failure)) => failure,
            None => Execution::unknown(Interruption::Abandoned),
        };
        match self.remove_learner(peer_url).await {
            Ok(()) => Execution::new(answer, format!("{detail}; no learner is left")),
            Err(left) => Execution::failed(format!(
                "{detail}; the learner may be left ({left}): `remove-member` removes it"
            )),
        }
    }

    /// Removes the learner that an `add-member` left at `peer_url`, if there is one.
    pub(super) async fn remove_learner(&self, peer_url: &str) -> Result<(), CallFailed> {
        self.roster().remove_learner(&[peer_url.to_owned()], Instant::now() + ASK).await
    }

    pub(super) async fn verify_added(
        &self,
        prepared: &Prepared,
        name: &str,
        peer_url: &str,
        deadline: Duration,
    ) -> MeasuredEffect {
        self.verify_until(prepared, deadline, |now| match now.at(peer_url) {
            Some(member) if member.is_learner => Err(format!("{name} is still a learner")),
            Some(member) if member.name != name => {
                Err(format!("the member at {peer_url} calls itself {:?}", member.name))
            }
            Some(_) => Ok(format!("{name} is a voter")),
            None => Err(format!("no member at {peer_url}")),
        })
        .await
    }

    pub(super) async fn before_removing(
        &self,
        name: &str,
        peer_url: Option<&str>,
        each: Duration,
    ) -> Preparation {
        if name == self.member {
            let target = format!("member:{name}");
            let why = "its own agent cannot verify its removal; name another --executor".to_owned();
            return Err(PrepareRefused::TargetRefused { target, why });
        }
        let measured = self.witnessed(each).await?;
        let found = to_remove(&measured, name, peer_url);
        // Refuse to remove a non-member: its absence would not be an effect of this action.
        let fact = found.map_or_else(
            || {
                format!(
                    "no member is called {name}; select an unstarted one with --param peer-url=URL"
                )
            },
            |member| format!("{:x} at {}", member.id, member.peer_urls.join(",")),
        );
        let id = found.map(|member| member.id);
        let floor = self.quorum_floor(&measured, id, each).await;
        let conditions = vec![
            has_leader(&measured),
            Precondition::check("is-member", found.is_some(), fact),
            floor,
        ];
        let removes = id.map_or(Measure::Absent, |id| Measure::Value(format!("{id:x}")));
        Ok((measured.witness().with(REMOVES, removes), conditions))
    }

    pub(super) async fn remove(&self, name: &str, prepared: &Prepared, order: &Order) -> Execution {
        let end = Instant::now() + order.deadline;
        let now = match self.membership(ASK).await {
            Ok(now) => now,
            Err(why) => return Execution::refused(why),
        };
        let Some(id) = chosen(&now, &prepared.witness, name).map(|member| member.id) else {
            // `prepare` saw the member, so it was removed since.
            return Execution::new(Answer::AlreadyApplied, format!("{name} is no longer a member"));
        };
        let conditions = vec![has_leader(&now), self.quorum_floor(&now, Some(id), ASK).await];
        if let Err(why) = Precondition::require(&conditions) {
            return Execution::refused(why);
        }
        let roster = self.roster();
        match order.unless_abandoned(roster.remove(id, end)).await {
            Some(Ok(())) => Execution::applied(format!("{id:x} was removed")),
            Some(Err(failure)) => failed(&failure),
            None => Execution::unknown(format!("abandoned; {id:x} may be removed")),
        }
    }

    pub(super) async fn verify_removed(
        &self,
        prepared: &Prepared,
        name: &str,
        deadline: Duration,
    ) -> MeasuredEffect {
        self.verify_until(prepared, deadline, |now| match chosen(now, &prepared.witness, name) {
            Some(member) => Err(format!("{name} is still member {:x}", member.id)),
            None => Ok(format!("{name} is not a member")),
        })
        .await
    }

    pub(super) async fn before_leading(&self, name: &str, each: Duration) -> Preparation {
        let measured = self.witnessed(each).await?;
        let voter = measured.voters().find(|member| member.name == name);
        let is_other = voter.is_some_and(|voter| voter.id != measured.leader);
        let fact = voter.map_or("no voter".to_owned(), |voter| format!("{:x}", voter.id));
        let answering = self.answering([&name.to_owned()], each).await;
        let state = answering.get(name).copied().unwrap_or(Liveness::Unknown);
        let conditions = vec![
            has_leader(&measured),
            Precondition::check("follows", is_other, fact),
            Precondition::check(
                "answers",
                state == Liveness::WithLeader,
                format!("{name} {}", state.text()),
            ),
        ];
        Ok((measured.witness(), conditions))
    }

    /// Sent to the leader: no other member can hand leadership over.
    pub(super) async fn lead(&self, name: &str, order: &Order) -> Execution {
        let ask = ASK.min(order.deadline);
        let now = match self.measured(None, ask).await {
            Ok(now) => now,
            Err(why) => return Execution::refused(why),
        };
        let Some(id) = now.named(name).map(|member| member.id) else {
            return Execution::refused(format!("{name} is not a member"));
        };
        if now.leader == id {
            return Execution::new(Answer::AlreadyApplied, format!("{name} leads"));
        }
        if let Some(refused) = unmet(self.before_leading(name, ask).await) {
            return refused;
        }
        let leader = now.members.iter().find(|member| member.id == now.leader);
        let Some(client) = leader.and_then(|leader| self.client(&leader.name)) else {
            return Execution::refused(format!(
                "the client address of leader {:x} is unknown",
                now.leader
            ));
        };
        match client.move_leader(id, order.deadline).await {
            Ok(()) => Execution::applied(format!("leadership went to {id:x}")),
            Err(failure) => failed(&failure),
        }
    }

    pub(super) async fn verify_leader(
        &self,
        prepared: &Prepared,
        name: &str,
        deadline: Duration,
    ) -> MeasuredEffect {
        let before = term_of(&prepared.witness);
        self.verify_until(prepared, deadline, |now| {
            let leads = now.named(name).is_some_and(|member| member.id == now.leader);
            match before {
                Some(before) if leads && now.term > before => {
                    Ok(format!("{name} leads in term {}, before it was {before}", now.term))
                }
                Some(_) | None => Err(format!("leader {:x}, term {}", now.leader, now.term)),
            }
        })
        .await
    }

    /// Measures until `judge` accepts the result and nothing is lost, or until the deadline.
    async fn verify_until(
        &self,
        prepared: &Prepared,
        deadline: Duration,
        judge: impl Fn(&MemberState) -> Result<String, String> + Send + Sync,
    ) -> MeasuredEffect {
        let wait = Wait::at_most(deadline, POLL);
        loop {
            let verdict = match self.measured(revision_of(&prepared.witness), ASK).await {
                Err(why) => MeasuredEffect::unmeasured(why),
                Ok(now) => {
                    let lost = nothing_is_lost(&prepared.witness, &now);
                    let (effect, difference) = match (lost, judge(&now)) {
                        (Err((Effect::Harmful, lost)), _) => (Effect::Harmful, lost),
                        (_, Err(why)) => (Effect::Ineffective, why),
                        (_, Ok(why)) if now.leader == 0 => {
                            (Effect::Inconclusive, format!("{why}, but no leader is known"))
                        }
                        // A member that was added or removed cannot lose keys by a compaction that
                        // happened meanwhile: a doubt about hashes is no doubt about this effect.
                        (Ok(()) | Err(_), Ok(why)) => (Effect::Effective, why),
                    };
                    MeasuredEffect { effect, after: now.witness(), difference }
                }
            };
            let settled = matches!(verdict.effect, Effect::Effective | Effect::Harmful);
            if settled || !wait.again().await {
                return verdict;
            }
        }
    }
}
