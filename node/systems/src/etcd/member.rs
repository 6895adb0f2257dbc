//! `add-member`, `remove-member` and `transfer-leader`, on a cluster that has a leader.
//!
//! A new member joins as a learner and is promoted once it has caught up, because a voter that has
//! not started would raise the quorum while counting as dead. A learner that fails to catch up is
//! removed, because etcd allows only one. A removal is checked against the members that answer now
//! (`quorum-floor`), not against what etcd would allow.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::remediation::Kind;
use quorate_member::primitive::operation::{
    Comparison, Examined, Found, Operations, OwnActions, Undo, Watch,
};
use quorate_member::primitive::step::{Done, Step, StepError};
use quorate_member::primitive::{Action, Measure, Precondition, PrepareRefused, Witness};
use quorate_proto::foreign::etcd::Member;
use tokio::time::Instant;

use super::client::CallFailed;
use super::measure::{MemberState, loss, revision_of, term_of};
use super::roster::{ASK, Roster};
use super::{EtcdAdapter, Liveness};

/// The witness's name for the id of the member that is to be removed.
const REMOVES: &str = "removes";

/// What an action asks for the member that it names.
enum Change<'a> {
    /// `add-member` at this peer URL.
    Add(&'a str),
    /// `remove-member`, with the peer URL of a member that never started.
    Remove(Option<&'a str>),
    /// `transfer-leader`.
    Lead,
}

/// Returns the member that `action` names, and the change.
fn parse(action: &Action) -> Result<(&str, Change<'_>), PrepareRefused> {
    let name = action.target.as_str().strip_prefix("member:");
    let name = name.ok_or_else(|| action.refuse_target("expected member:<name>"))?;
    if action.kind == Kind::RemoveMember {
        return Ok((name, Change::Remove(action.param("peer-url"))));
    }
    if action.kind == Kind::TransferLeader {
        return Ok((name, Change::Lead));
    }
    if action.kind != Kind::AddMember {
        return Err(PrepareRefused::KindUnknown { kind: action.kind });
    }
    let peer_url = action.required("peer-url")?;
    if !peer_url.starts_with("http://") && !peer_url.starts_with("https://") {
        return Err(action.refuse_param("peer-url", "expected http(s)://host:port"));
    }
    Ok((name, Change::Add(peer_url)))
}

/// Converts the failure of a call that changes something.
fn failed(failed: &CallFailed) -> StepError {
    match failed {
        CallFailed::Silent { .. } => StepError::Unknown(failed.to_string()),
        CallFailed::Answered { .. } | CallFailed::LoginPending(_) => {
            StepError::Failed(failed.to_string())
        }
    }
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

/// Checks that `now` shows the change. Either side is the fact.
fn shows(
    (name, change): &(&str, Change<'_>),
    before: &Witness,
    now: &MemberState,
) -> Result<String, String> {
    match change {
        Change::Add(peer_url) => match now.at(peer_url) {
            Some(member) if member.is_learner => Err(format!("{name} is still a learner")),
            Some(member) if member.name != *name => {
                Err(format!("the member at {peer_url} calls itself {:?}", member.name))
            }
            Some(_) => Ok(format!("{name} is a voter")),
            None => Err(format!("no member at {peer_url}")),
        },
        Change::Remove(_) => match chosen(now, before, name) {
            Some(member) => Err(format!("{name} is still member {:x}", member.id)),
            None => Ok(format!("{name} is not a member")),
        },
        Change::Lead => {
            let leads = now.named(name).is_some_and(|member| member.id == now.leader);
            let before = term_of(before).filter(|before| leads && now.term > *before);
            before
                .map(|before| format!("{name} leads in term {}, before it was {before}", now.term))
                .ok_or_else(|| format!("leader {:x}, term {}", now.leader, now.term))
        }
    }
}

/// Returns the conditions on the new member `name` at `peer_url`.
fn newcomer(now: &MemberState, name: &str, peer_url: &str) -> (Precondition, Option<Precondition>) {
    let known = now.at(peer_url).or_else(|| now.named(name));
    let is_fresh = known.is_none_or(|member| member.is_learner);
    let fact = known.map_or("unknown".to_owned(), |member| format!("member {:x}", member.id));
    let is_other = |it: &&Member| it.is_learner && !it.peer_urls.iter().any(|at| at == peer_url);
    let blocked = now.members.iter().find(is_other).map(|learner| {
        let name = if learner.name.is_empty() { name } else { &learner.name };
        let fact = format!("{}; propose `remove-member member:{name}`", other_learner(learner));
        Precondition::check("no-other-learner", false, fact)
    });
    (Precondition::check("fresh-member", is_fresh, fact), blocked)
}

/// Refuses to remove a non-member: its absence would not be an effect of this action.
fn is_member(found: Option<&Member>, name: &str) -> Precondition {
    let found = found.map(|member| format!("{:x} at {}", member.id, member.peer_urls.join(",")));
    let advice = "select an unstarted one with --param peer-url=URL";
    Precondition::of("is-member", found.ok_or(format!("no member is called {name}; {advice}")))
}

/// The primitives of the three changes.
#[derive(Debug)]
struct Members(EtcdAdapter);

impl EtcdAdapter {
    /// Returns the changes of members and of the leader.
    pub(super) fn own_actions(&self) -> OwnActions {
        let kinds = [Kind::AddMember, Kind::RemoveMember, Kind::TransferLeader];
        OwnActions::new(Arc::new(Members(self.clone())), &kinds)
    }
}

impl Members {
    fn roster(&self) -> Roster<'_> {
        Roster { etcd: &self.0, contacts: vec![self.0.own.clone()] }
    }

    /// Checks that a majority of the voters without `gone` knows a leader.
    async fn floor(&self, now: &MemberState, gone: Option<u64>, each: Duration) -> Precondition {
        let voters = now.voters().filter(|member| Some(member.id) != gone);
        let voters: Vec<String> = voters.map(|member| member.name.clone()).collect();
        let answering = self.0.answering(&voters, each).await;
        let live = answering.values().filter(|one| **one == Liveness::WithLeader).count();
        let (voters, majority) = (voters.len(), voters.len() / 2 + 1);
        let fact = format!("{live} of {voters} voters live after it, a majority is {majority}");
        Precondition::check("quorum-floor", live >= majority, fact)
    }

    async fn can_lead(&self, now: &MemberState, name: &str, each: Duration) -> [Precondition; 2] {
        let voter = now.voters().find(|member| member.name == name);
        let is_other = voter.is_some_and(|voter| voter.id != now.leader);
        let fact = voter.map_or("no voter".to_owned(), |voter| format!("{:x}", voter.id));
        let state = self.0.liveness_of(name, each).await;
        let answers = format!("{name} {}", state.text());
        [
            Precondition::check("follows", is_other, fact),
            Precondition::check("answers", state == Liveness::WithLeader, answers),
        ]
    }

    /// Adds a learner, waits until it has started and caught up, and gives it its vote.
    async fn add(&self, peer_url: &str, end: Instant) -> Result<Done, StepError> {
        let (roster, peer_urls) = (self.roster(), [peer_url.to_owned()]);
        let id = roster.add_learner(&peer_urls, end).await.map_err(|it| failed(&it))?;
        roster.promote(id, end).await.map_err(|why| {
            StepError::Failed(format!(
                "the learner at {peer_url} was not promoted: {why}; check that URL, and start the \
                 member within [action] execute_ms"
            ))
        })?;
        Ok(Done::Changed(format!("{id:x} is a voter")))
    }

    /// Sent to the leader: no other member can hand leadership over.
    async fn lead(&self, now: &MemberState, name: &str, step: &Step) -> Result<Done, StepError> {
        let id = now.named(name).map(|member| member.id);
        let id = id.ok_or_else(|| StepError::Refused(format!("{name} is not a member")))?;
        let leader = now.members.iter().find(|member| member.id == now.leader);
        let client = leader.and_then(|leader| self.0.client(&leader.name)).ok_or_else(|| {
            StepError::Refused(format!("the client address of leader {:x} is unknown", now.leader))
        })?;
        client.move_leader(id, step.left()).await.map_err(|it| failed(&it))?;
        Ok(Done::Changed(format!("leadership went to {id:x}")))
    }
}

#[quorate_macros::async_impl]
impl Operations for Members {
    async fn examine(
        &self,
        action: &Action,
        before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        let (etcd, wanted) = (&self.0, parse(action)?);
        let name = wanted.0;
        if action.kind == Kind::RemoveMember && name == etcd.member {
            let why = "its own agent cannot verify its removal; name another --executor";
            return Err(action.refuse_target(why));
        }
        // Only a witness needs the hash of all keys. Whatever is asked, all of it stays within the deadline.
        let (each, now) = match before {
            Some(_) => (ASK.min(deadline), etcd.membership(ASK.min(deadline)).await),
            None => (deadline / 3, etcd.measured(None, deadline / 3).await),
        };
        let now = now.map_err(PrepareRefused::no_witness)?;
        let mut examined = Examined::new(now.witness(), Vec::new());
        examined.preflight.position = u64::try_from(now.revision).ok();
        examined.already = before.and_then(|before| shows(&wanted, before, &now).ok());
        let (all, leader) = (&mut examined.preflight.preconditions, now.leader);
        all.push(Precondition::check("has-leader", leader != 0, format!("leader {leader:x}")));
        match wanted.1 {
            Change::Add(peer_url) => {
                let (fresh, blocked) = newcomer(&now, name, peer_url);
                all.extend([fresh, self.floor(&now, None, each).await]);
                all.extend(blocked);
            }
            Change::Remove(peer_url) => {
                let found = match before {
                    Some(before) => chosen(&now, before, name),
                    None => to_remove(&now, name, peer_url),
                };
                let id = found.map(|member| member.id);
                all.extend([is_member(found, name), self.floor(&now, id, each).await]);
                let removes = id.map_or(Measure::Absent, |id| Measure::Value(format!("{id:x}")));
                examined.witness = examined.witness.with(REMOVES, removes);
            }
            Change::Lead => all.extend(self.can_lead(&now, name, each).await),
        }
        Ok(examined)
    }

    async fn perform(
        &self,
        action: &Action,
        before: &Witness,
        step: &Step,
    ) -> Result<Done, StepError> {
        let (name, change) = parse(action).map_err(|why| StepError::Refused(why.to_string()))?;
        let now = self.0.membership(ASK).await.map_err(StepError::Refused)?;
        match (change, chosen(&now, before, name).map(|member| member.id)) {
            (Change::Add(peer_url), _) => self.add(peer_url, step.end).await,
            (Change::Lead, _) => self.lead(&now, name, step).await,
            (Change::Remove(_), None) => Ok(Done::Already(format!("{name} is not a member"))),
            (Change::Remove(_), Some(id)) => {
                self.roster().remove(id, step.end).await.map_err(|it| failed(&it))?;
                Ok(Done::Changed(format!("{id:x} was removed")))
            }
        }
    }

    async fn compare(&self, action: &Action, before: &Witness, _watch: &mut Watch) -> Comparison {
        let (wanted, now) = match (parse(action), self.0.measured(revision_of(before), ASK).await) {
            (Ok(wanted), Ok(now)) => (wanted, now),
            (Err(why), _) => return Found::Unknown(why.to_string()).into(),
            (_, Err(why)) => return Found::Unknown(why).into(),
        };
        let found = match (loss(before, &now), shows(&wanted, before, &now)) {
            (Some(lost), _) => Found::Lost(lost),
            (None, Err(why)) => Found::Awaited(why),
            (None, Ok(fact)) if now.leader == 0 => {
                Found::Unknown(format!("{fact}, but no leader is known"))
            }
            (None, Ok(fact)) => Found::Reached(fact),
        };
        found.with(now.witness())
    }

    /// Removes the learner that an `add-member` has left, if there is one.
    async fn undo(&self, action: &Action, _what: Undo<'_>) -> Result<Done, StepError> {
        let Ok((_, Change::Add(peer_url))) = parse(action) else {
            return Ok(Done::Already(String::new()));
        };
        let (roster, peer_urls) = (self.roster(), [peer_url.to_owned()]);
        roster.remove_learner(&peer_urls, Instant::now() + ASK).await.map_err(|left| {
            let why = format!("the learner may be left ({left}): `remove-member` removes it");
            StepError::Failed(why)
        })?;
        Ok(Done::Changed("no learner is left".to_owned()))
    }
}
