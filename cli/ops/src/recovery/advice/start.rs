//! The advice for a cluster that needs a first or cold start, or has just had one.

use std::collections::BTreeSet;

use quorate_attest::id::MemberId;
use quorate_attest::leaf::Leaf;
use quorate_attest::reading::{Cause, ReadingNote, Source};
use quorate_attest::remediation::Kind;
use quorate_attest::start::{HAS_RUN_WORD, START_PARAM, StartKind};
use quorate_node::systems;
use quorate_proto::pb::v1::{
    AgentState, ClusterStatus, Decision, DecisionState, Fact, MemberStatus, Proposal,
};

use super::{Situation, has_agent, is_tombstoned, is_up, names, run_agent, start, step};
use crate::recovery::{Action, Recovery, Step, has_word};

/// The time after a start in which a member that runs is taken to be joining.
const JOIN_SECONDS: u64 = 300;
/// The time after a start within which an agent ends its own hold. A later one is taken to be an
/// operator's, under which the agent starts nothing.
const RELEASE_SECONDS: u64 = 60;
/// The key of the fact by which an agent says that its member is starting.
const STARTING_FACT: &str = "starting";
const NOT_STARTED: &str = "has not been started yet";

/// Returns whether `proposal` is a first or cold start.
pub(in crate::recovery) fn is_start(proposal: &Proposal) -> bool {
    let names_kind = |values: &[String]| matches!(values, [it] if it.parse::<StartKind>().is_ok());
    proposal.kind == Kind::DeclareDead.as_str()
        && proposal.params.iter().any(|it| it.key == START_PARAM && names_kind(&it.values))
}

/// Returns the members that `decision` brings back with their data, if it is a first or cold start.
pub(in crate::recovery) fn returning(decision: &Decision) -> Option<BTreeSet<MemberId>> {
    let Ok(Leaf::Decision(decided)) = Leaf::parse(&decision.leaf) else { return None };
    decided.proposal.single(START_PARAM)?;
    Some(quorate_attest::start::returning(&decided.proposal))
}

/// Returns the steps that start every stopped member of a system in which none starts alone, or the
/// system's own advice where `agent start-member` would fail or do harm.
pub(in crate::recovery) fn start_members(cluster: &ClusterStatus) -> Vec<Step> {
    let stopped =
        cluster.members.iter().filter(|it| !is_up(it) && !is_tombstoned(it) && !it.removed);
    let advice = systems::profile(&cluster.adapter)
        .and_then(|system| system.start_advice)
        .map(|why| format!("{why} Then look again:"))
        .map(|why| step(Action::Wait, None, &why, &["quorate", "status"]));
    let is_plain = advice.is_none();
    let steps = |one: &MemberStatus| {
        let why = format!("On the host of {}:", one.member);
        let agent = (!has_agent(one)).then(|| run_agent(Some(one), &why));
        agent.into_iter().chain(is_plain.then(|| start(one, &why)))
    };
    stopped.flat_map(steps).chain(advice).collect()
}

impl Situation<'_> {
    fn needs(&self, kind: StartKind) -> bool {
        has_word(&self.facts, kind.as_str())
    }

    pub(super) fn note(&self, member: &MemberStatus) -> Option<&ReadingNote> {
        self.readings.of(&member.member.parse::<MemberId>().ok()?)
    }

    /// Returns whether the readings show that the cluster serves, in a system that may do so with any
    /// number of members.
    pub(super) fn serves_without_majority(&self) -> bool {
        self.needs(StartKind::Cold) && self.readings.serves() == Some(true)
    }

    fn due_start(&self) -> Option<StartKind> {
        let members = &self.cluster.members;
        let live: Vec<&MemberStatus> =
            members.iter().filter(|one| has_agent(one) && !self.is_enforcer(one)).collect();
        let is_down = |one: &&MemberStatus| {
            self.note(one).and_then(|note| note.reading.serving).map_or(!is_up(one), |is| !is)
        };
        if live.is_empty() || !live.iter().all(is_down) || self.readings.serves() == Some(true) {
            return None;
        }
        let has_run = has_word(&self.facts, HAS_RUN_WORD)
            || self
                .declaration
                .iter()
                .chain(&self.earlier)
                .any(|it| it.state() == DecisionState::Effective)
            || self
                .readings
                .iter()
                .any(|(_, it)| it.is_some_and(|it| it.reading.position > Some(0)));
        if !has_run {
            return self.needs(StartKind::First).then_some(StartKind::First);
        }
        // The only member that is left of several needs a plain declaration.
        let voters = self.voters();
        let is_last = voters.len() > 1 && live.len() == 1;
        let is_due = self.needs(StartKind::Cold) && !is_last && self.is_out() != Some(false);
        is_due.then_some(StartKind::Cold)
    }

    /// Returns whether the cluster has never run, and needs only its members to be started.
    pub(super) fn awaits_members(&self) -> bool {
        self.cause() == Some(Cause::NotStarted) && !self.needs(StartKind::First)
    }

    pub(super) fn not_started(&self) -> Recovery {
        self.recovery(false, NOT_STARTED, start_members(self.cluster))
    }

    /// Returns the only step for a member that has never run, and so has no data to repair or replace.
    pub(super) fn first_start(&self, member: &MemberStatus) -> Option<Step> {
        let name = &member.member;
        self.verdict.filter(|verdict| verdict.unstarted.contains(name))?;
        let is_starting = |fact: &Fact| fact.key == STARTING_FACT && fact.agent == member.agent;
        Some(if self.facts.iter().any(is_starting) {
            self.look_again(member, &format!("{name} is starting for the first time. Look again:"))
        } else {
            let why = format!("{name} has never answered. Unless it is starting, run on its host:");
            start(member, &why)
        })
    }

    /// Returns the advice if a start is due, unless a declaration or start waits for votes or is decided.
    pub(super) fn start_due(&self) -> Option<Recovery> {
        let is_approved = |it: &Proposal| it.tally.as_ref().is_some_and(|it| it.operators_have > 0);
        let is_declared = |it: &Proposal| {
            it.kind == Kind::DeclareDead.as_str()
                && (!is_start(it) || is_approved(it) && !lacks_preflight(it))
        };
        if self.declaring().is_some() || self.proposals.iter().any(is_declared) {
            return None;
        }
        let kind = self.due_start()?;
        let members = self.cluster.members.iter();
        let absent: Vec<&MemberStatus> = members.filter(|one| !has_agent(one)).collect();
        let why = |one: &MemberStatus| {
            format!(
                "The start needs to know what {} holds. Start its agent on its host:",
                one.member
            )
        };
        let mut next: Vec<Step> =
            absent.iter().map(|one| run_agent(Some(one), &why(one))).collect();
        let mut words = ["quorate", "system", "start"].map(str::to_owned).to_vec();
        let is_first = kind == StartKind::First;
        let why = if is_first {
            Some("Start the cluster for the first time:".to_owned())
        } else if absent.is_empty() {
            Some("Start the member with the newest data alone. The others then join it:".to_owned())
        } else {
            let attest = |one: &&MemberStatus| {
                ["--dead".to_owned(), format!("{}=attest:powered-off", one.member)]
            };
            words.extend(absent.iter().flat_map(attest));
            // An agent's state is unspecified for a moment after the coordinators start.
            absent.iter().all(|one| one.agent_state() == AgentState::Silent).then(|| {
                format!(
                    "Otherwise, make sure that {} stay powered off until the cluster serves. Writes \
                     that only they hold are lost. Then:",
                    names(&absent)
                )
            })
        };
        if let Some(why) = why.filter(|_| !is_first || absent.is_empty()) {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            next.push(self.as_caller(Action::Start, None, &why, &words));
        }
        let summary = match self.failed_declaration() {
            _ if is_first => NOT_STARTED.to_owned(),
            Some(decision) => super::not_recovered(decision),
            None => "takes no writes, and needs a cold start".to_owned(),
        };
        Some(self.recovery(!is_first, &summary, next))
    }

    /// Returns the step that follows a member which its agent is starting after the cluster's start.
    pub(super) fn follow_start(&self, member: &MemberStatus) -> Option<Step> {
        let decision =
            self.declaration.as_ref().filter(|it| it.state() == DecisionState::Effective)?;
        let finished =
            decision.executions.iter().filter_map(|it| it.finished).map(|it| it.seconds).max()?;
        let now = self.readings.now().get() / 1_000;
        let age = now.saturating_sub(finished.unsigned_abs());
        let note = self.note(member).filter(|note| note.decided < decision.number)?;
        let is_on_its_way = if self.has_signed_stop(member) {
            age < RELEASE_SECONDS
        } else {
            age < JOIN_SECONDS && note.source != Source::Disk
        };
        // An agent follows only a start that has listed its member and its host.
        let is_member = |it: &MemberId| it.as_str() == member.member;
        let is_listed =
            self.returning.iter().any(is_member) && !self.new_hosts.iter().any(is_member);
        let may_start = is_listed && has_agent(member) && !is_tombstoned(member);
        let why =
            format!("The agent of {} is starting it. Wait until it has joined:", member.member);
        (is_on_its_way && may_start)
            .then(|| self.as_caller(Action::Wait, Some(member), &why, &["quorate", "status"]))
    }
}

/// Returns whether a start is held up by its preflight, as after a member has moved on.
fn lacks_preflight(proposal: &Proposal) -> bool {
    proposal.waiting_for.iter().any(|it| it.rule == "preflight" || it.rule == "stop-proven")
}
