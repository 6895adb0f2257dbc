//! The plans for a cluster that needs a first or cold start, or has just had one.

use quorate_attest::declaration::{Declaration, How};
use quorate_attest::leaf::Leaf;
use quorate_attest::reading::Cause;
use quorate_attest::remediation::Kind;
use quorate_attest::start::{START_PARAM, StartKind, returning};

use super::wrong_data::remount;
use super::{RecoveryPlan, look_again, run_agent, start, start_as_is};
use crate::pb::v1::{Decision, DecisionState};
use crate::planner::member::{Member, ids};
use crate::planner::proposals::awaits_votes;
use crate::planner::reason::{Reason, Situation};
use crate::planner::service::Service;
use crate::planner::state::ClusterState;
use crate::planner::step::{Operation, PlannedStep, When};

/// The time after a start in which a member that runs is taken to be joining.
const JOIN_SECONDS: u64 = 300;
/// The time after a start within which an agent ends its own hold.
const RELEASE_SECONDS: u64 = 60;

impl ClusterState {
    /// Returns the steps that start every stopped member of a system in which none starts alone.
    pub fn start_members(&self) -> Vec<PlannedStep> {
        let own_advice = self.answers.system.start_advice;
        let mut steps = Vec::new();
        let stopped = self.select(|it| !it.is_up() && !it.is_tombstoned() && !it.status.removed);
        for member in stopped {
            steps
                .extend((!member.has_agent()).then(|| run_agent(Some(member), Reason::NotRunning)));
            steps.extend(own_advice.is_none().then(|| start(member, Reason::NotRunning)));
        }
        steps.extend(own_advice.map(|advice| look_again(None, Reason::OwnStart(advice))));
        self.fit_to_conditions(&mut steps);
        steps
    }

    /// Returns the plan if the cluster has never run, and needs only its members to be started.
    pub(super) fn not_started(&self) -> Option<RecoveryPlan> {
        (self.cause() == Some(Cause::NotStarted) && !self.needs(StartKind::First))
            .then(|| RecoveryPlan::new(Situation::NotStarted, false, self.start_members()))
    }

    /// Returns the start to advise. It stops every member, so it needs more evidence than one that an
    /// operator asks for: each live agent must say that its member does not serve.
    fn advised_start(&self) -> Option<StartKind> {
        let live = self.select(|member| member.has_agent() && !member.is_enforcer);
        let may_serve = |member: &&Member| {
            // A member that participates has its quorum, whatever else holds up its writes.
            member.has_quorum()
                || member
                    .note
                    .as_ref()
                    .and_then(|note| note.reading.serving)
                    .unwrap_or(member.is_up())
        };
        if live.is_empty() || live.iter().any(may_serve) || self.takes_writes() {
            return None;
        }
        let is_down = !matches!(self.service(), Service::Serves | Service::Electing);
        // The verdict expects members that all run to find each other. If they do not, they need the start.
        let is_cold = self.report().is_cold() || self.voters().into_iter().all(Member::is_alive);
        self.start_kind(None).filter(|kind| *kind == StartKind::First || is_down && is_cold)
    }

    /// Returns the plan if a start is due, unless a declaration or start waits for votes or is decided.
    pub(in crate::planner) fn start_due(&self) -> Option<RecoveryPlan> {
        if self.declaring().is_some() || self.proposed(Kind::DeclareDead).any(awaits_votes) {
            return None;
        }
        let kind = self.advised_start()?;
        let absent = self.select(|member| !member.has_agent());
        let live = self.select(|member| member.has_agent() && !member.is_enforcer);
        let is_cold = kind != StartKind::First;
        if is_cold && live.iter().all(|member| member.is_emptied() || member.is_unrelated()) {
            return None;
        }
        let voters = live.into_iter().filter(|member| is_cold && member.is_voter());
        let mut steps = Vec::from_iter(voters.filter_map(|member| remount(member, false)));
        steps.extend(absent.iter().map(|it| run_agent(Some(it), Reason::StartNeedsAgent)));
        let start = Operation::Start { kind, absent: ids(&absent) };
        if kind == StartKind::First {
            steps.extend(absent.is_empty().then(|| start.because(Reason::FirstStart)));
            return Some(RecoveryPlan::new(Situation::NotStarted, false, steps));
        }
        // Members that all run may yet find each other, and the start would stop them.
        if self.voters().into_iter().all(Member::is_alive) {
            steps.push(look_again(None, Reason::MayBeElecting).when(When::AfterElection));
        }
        if absent.iter().all(|member| member.is_silent()) {
            let when = if steps.is_empty() { When::Now } else { When::Otherwise };
            steps.push(start.because(Reason::ColdStart { absent: ids(&absent) }).when(when));
        }
        Some(RecoveryPlan::new(self.unless_failed(Situation::NeedsColdStart), true, steps))
    }

    /// Returns the only step for a member that has never run, and so has no data to repair or replace.
    pub(super) fn first_start(&self, member: &Member) -> Option<PlannedStep> {
        self.verdict.unstarted.contains(&member.status.member).then(|| {
            if member.is_starting {
                look_again(Some(member), Reason::StartingFirstTime)
            } else {
                start_as_is(member, Reason::NeverAnswered)
            }
        })
    }

    /// Returns whether `decision` is a start that brings back `member` on its present host.
    fn brings_back(&self, decision: &Decision, member: &Member) -> bool {
        let Ok(Leaf::Decision(decided)) = Leaf::parse(&decision.leaf) else { return false };
        let may_be_new = self.answers.charter.as_ref().is_some_and(|charter| {
            decision.epoch < charter.epoch.get()
                && charter.member_addresses(&self.id).contains_key(&member.id)
        });
        // The start ends only the hold that it cites. Under a later one, the agent starts nothing.
        let is_cited =
            |digest| Declaration::hows(&decided.proposal).any(|(_, how)| how == How::Stop(digest));
        let stays_held = member.is_held && !member.stop.is_some_and(is_cited);
        decided.proposal.single(START_PARAM).is_some()
            && returning(&decided.proposal).contains(&member.id)
            && !may_be_new
            && !stays_held
    }

    /// Returns the step that follows a member which its agent is starting after the cluster's start.
    pub(super) fn follow_start(&self, member: &Member) -> Option<PlannedStep> {
        let newest = self.answers.declarations.first();
        let decision = newest.filter(|decision| decision.state() == DecisionState::Effective)?;
        let ends = decision.executions.iter().filter_map(|execution| execution.finished);
        let finished = ends.map(|time| time.seconds.unsigned_abs()).max()?;
        let age = (self.answers.readings.now().get() / 1_000).saturating_sub(finished);
        let note = member.note.as_ref().filter(|note| note.decided < decision.number)?;
        let is_on_its_way = if member.is_held {
            age < RELEASE_SECONDS
        } else {
            age < JOIN_SECONDS && !note.is_stopped()
        };
        let may_start = member.has_agent() && !member.is_tombstoned();
        (is_on_its_way && may_start && self.brings_back(decision, member))
            .then(|| look_again(Some(member), Reason::StartedByAgent))
    }
}
