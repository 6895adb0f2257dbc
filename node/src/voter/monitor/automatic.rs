//! Opens proposals for suspicions that other agents share: the pinned playbook's next attempt, or a
//! plain `restart` if no pinned playbook applies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::charter::{AgentLine, Charter};
use quorate_attest::history::History;
use quorate_attest::id::{Digest, IncidentId, KeyName, MemberId, Nonce, Word};
use quorate_attest::ladder::Rung;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::number::{DecisionNumber, Incarnation};
use quorate_attest::proposal::{Param, Proposal, Target};
use quorate_attest::remediation::Kind;
use quorate_attest::text::Statement as _;
use quorate_member::host::confirmations::Check;
use quorate_member::probe::Reading;
use quorate_member::probe::detect::{Surroundings, Suspicion, surroundings};

use super::{CallResult, Monitor, MonitorState, Question, beside};
use crate::action::plan::{ROLLBACK_PARAM, plan};
use crate::config::Automation;
use crate::gate::disk::is_restart_futile;
use crate::log::quorum::{OpenProposal, Stage};
use crate::log::trust::View;
use crate::observe::own_health::needs_restart;
use crate::playbook::{Due, Lookup, Playbook, Step};
use crate::reading::Readings;
use crate::voter::executors::Roster;

/// After how many seconds the same may be proposed again.
pub(super) const REOPEN_SECONDS: u64 = 30;
/// How long a proposal outside a playbook collects votes.
pub(super) const EXPIRES: Span = Span::from_secs(600);
/// Observers, this one included, whose fresh facts must say the same outside a playbook.
const OBSERVERS: usize = 2;
/// The longest delay of a proposal by a look at the readings. Its executor checks the disk anyway.
const READINGS_MAX: Duration = Duration::from_secs(1);

/// An action to propose.
pub(super) struct ProposalIntent {
    pub(super) kind: Kind,
    pub(super) params: Vec<Param>,
    /// Its place on the playbook's ladder.
    pub(super) rung: Option<Rung>,
    pub(super) incident: IncidentId,
    /// How long it may wait for its decision.
    pub(super) open_for: Span,
    /// Observers that must see it themselves, this one included.
    pub(super) observers: usize,
    /// When the target's failure began, if this agent's probes show one.
    pub(super) failing_since: Option<LogTime>,
    pub(super) reason: String,
    pub(super) evidence: Vec<Digest>,
}

impl ProposalIntent {
    /// Returns a restart outside any playbook.
    pub(super) fn restart(suspicion: &Suspicion, reason: String) -> Option<Self> {
        let (member, seconds) = (suspicion.member.as_str(), suspicion.since.get() / 1_000);
        Some(Self {
            kind: Kind::Restart,
            params: Vec::new(),
            rung: None,
            incident: format!("restart-{member:.40}-{seconds}").parse().ok()?,
            open_for: EXPIRES,
            observers: OBSERVERS,
            failing_since: Some(suspicion.since),
            reason,
            evidence: Vec::new(),
        })
    }

    /// Returns an attempt at a playbook's step, which no other observer need have seen.
    pub(super) fn attempt(
        playbook: &Playbook,
        (step, rung): (&Step, Rung),
        incident: IncidentId,
        reason: String,
    ) -> Self {
        let mut params = step.params.clone();
        params.extend(playbook.place_of(&rung));
        Self {
            kind: step.kind,
            params,
            rung: Some(rung),
            incident,
            open_for: step.deadline,
            observers: 1,
            failing_since: None,
            reason,
            evidence: Vec::new(),
        }
    }
}

/// Returns the `suspects` whose data rules out a restart.
pub(super) async fn on_wrong_data(
    readings: Option<Readings>,
    suspects: &[MemberId],
) -> BTreeSet<MemberId> {
    let Some(readings) = readings else { return BTreeSet::new() };
    let Ok(Ok(all)) = tokio::time::timeout(READINGS_MAX, readings.of_cluster()).await else {
        return BTreeSet::new();
    };
    suspects.iter().filter(|member| is_restart_futile(&all, member)).cloned().collect()
}

impl Monitor {
    /// Returns the readings by which futile restarts are left out. A system without declarations needs
    /// those restarts, because a declined one moves its playbook on, as to a failover.
    pub(super) fn readings_for_restarts(&self) -> Option<Readings> {
        let applies =
            self.automation != Automation::Off && self.adapters.of(Kind::DeclareDead).is_ok();
        self.adapters.agent().readings().filter(|_| applies).cloned()
    }

    /// Says once which pinned playbook does not lie here.
    fn tell_missing(&self, state: &mut MonitorState, charter: &Charter) {
        let missing = self.shelf.missing(charter);
        if missing == state.missing {
            return;
        }
        if let Some(playbook) = &missing {
            let what = "the charter pins a playbook that is missing from `playbooks`; this agent opens \
                 no proposal for anything that it might cover";
            tracing::warn!(%playbook, what);
        }
        state.missing = missing;
    }

    /// The verified log, unless nothing may be opened by itself now.
    pub(super) fn may_open<'v>(&self, view: &'v View, now: LogTime) -> Option<&'v History> {
        let history = view.history()?;
        let silent = self.automation == Automation::Off
            || history.charter().is_watched(&self.cluster)
            || view.is_upgrade_pending()
            || view.alarm().is_some()
            || !view.differences().is_empty()
            // Whether the pauses of parties bind depends on the target, so the proposal waits instead.
            || history.paused(&self.cluster, now).is_some() && !history.charter().has_parties();
        (!silent).then_some(history)
    }

    /// Opens the due proposal for each suspicion that other agents share and that has none yet.
    pub(super) fn open_what_is_agreed(&self, state: &mut MonitorState) {
        let now = self.clock.now();
        let view = self.view.borrow().clone();
        let Some(history) = self.may_open(&view, now) else { return };
        self.tell_missing(state, history.charter());
        state.opening.retain(|_, until| now < *until);
        if self.awaits_start(state, history, now) {
            return;
        }
        for suspicion in state.liveness.suspicions(now) {
            // It arose during this round, so the facts held here may be those of an earlier failure.
            if !state.asked_about.contains(&suspicion.member) {
                continue;
            }
            // Its gate would refuse a restart.
            if view.isolations().closed_by(&self.cluster, &suspicion.member).is_some() {
                continue;
            }
            if self
                .adapters
                .agent()
                .confirmations()
                .counts(Check::Probe, &suspicion.member)
                .is_err()
            {
                continue;
            }
            if self.is_joining(state, history, (&suspicion.member, suspicion.since), now) {
                continue;
            }
            // A recovered log has lost the reports of earlier agents.
            let charter = history.charter();
            let has_all = charter.origin.incarnation == Incarnation::MIN;
            let own = charter.agents(&self.cluster).find(|line| line.member == suspicion.member);
            let own = own.map(|line| line.key.name());
            let own_probe = own.and_then(|agent| state.agreement.of(agent, &suspicion.member));
            let is_spared = if suspicion.member == self.member {
                self.adapters.agent().own_health().condition().is_some_and(|it| !needs_restart(it))
            } else {
                state.spared.contains(&suspicion.member)
                    || matches!(own_probe, Some((Reading::Up, _)))
            };
            let own = own.filter(|_| has_all);
            if state.unstarted.explains(&suspicion, own, (now, self.settings.freshness)) {
                continue;
            }
            let Some(target) = target_of(&suspicion.member) else { continue };
            let Some(wish) = self.wish(history, &suspicion, &target, now) else { continue };
            if wish.kind == Kind::Restart && state.wrong_data.contains(&suspicion.member) {
                continue;
            }
            if wish.kind == Kind::Restart
                && is_spared
                && !self.leads_to_failover(charter, &suspicion)
            {
                continue;
            }
            if self.is_wanted(state, history, &suspicion, (&target, &wish), now) {
                self.open(state, history, (&target, wish));
            }
        }
    }

    /// Returns whether the suspect's playbook has a failover, which only a declined restart would reach.
    pub(super) fn leads_to_failover(&self, charter: &Charter, suspicion: &Suspicion) -> bool {
        let Lookup::Answered(answer) = self.shelf.for_member(charter, &self.cluster, suspicion)
        else {
            return false;
        };
        answer.playbook.steps.iter().any(|step| step.kind == Kind::Failover)
    }

    /// Opens a wish, unless this agent asked the same a while ago.
    pub(super) fn open(
        &self,
        state: &mut MonitorState,
        history: &History,
        (target, wish): (&Word, ProposalIntent),
    ) {
        let place = wish.rung.as_ref().map(|rung| (rung.step, rung.attempt));
        let question: Question = (target.clone(), place);
        if state.opening.contains_key(&question)
            || history.left_alone(&self.cluster, target, &wish.incident).is_some()
        {
            return;
        }
        let Some(executor) = self.executors(state, history, (target, &wish)) else {
            tracing::debug!(kind = %wish.kind, %target, "not proposed: its executor is silent");
            return;
        };
        let Some(proposal) = self.proposal(history, (target, wish), executor) else { return };
        let consent = self.adapters.consent();
        if let Some(why) = consent.bars_opening(history.charter(), &self.name, &proposal) {
            tracing::info!(kind = %proposal.kind, %target, why, "not proposed");
            let again = self.clock.now().saturating_add(Span::from_secs(REOPEN_SECONDS));
            state.opening.insert(question, again);
            return;
        }
        // Until the answer is here; it sets the time after which it may be asked again.
        state.opening.insert(question.clone(), LogTime::MAX);
        let (quorum, tell, target) = (Arc::clone(&self.quorum), state.tell.clone(), target.clone());
        beside(async move {
            let kind = proposal.kind;
            match quorum.open(&proposal).await {
                Ok(id) => tracing::info!(%id, %kind, %target, "proposed"),
                Err(asked) => tracing::warn!(%kind, %target, %asked, "not proposed"),
            }
            let _stopped = tell.send(CallResult::Opened { question }).await;
        });
    }

    /// The name of an incident that begins: after the decision it begins with.
    pub(super) fn new_incident(
        &self,
        history: &History,
        playbook: &Playbook,
        whose: &str,
    ) -> Option<IncidentId> {
        let cluster = history.cluster(&self.cluster);
        let next = cluster.map_or(Some(DecisionNumber::MIN), |cluster| cluster.next_number())?;
        let plain = |letter: char| if letter.is_ascii_alphanumeric() { letter } else { '-' };
        let whose: String = whose.to_ascii_lowercase().chars().map(plain).take(20).collect();
        format!("{:.20}-{whose}-{next}", playbook.id.as_str()).parse().ok()
    }

    /// Lists the open proposals that may keep this agent from opening its own. Another party's does only
    /// once it is approved, because that party could keep one open that never passes (*consent*).
    pub(super) fn precedents<'a>(
        &'a self,
        state: &'a MonitorState,
        charter: &'a Charter,
    ) -> impl Iterator<Item = &'a OpenProposal> {
        state.open.iter().filter(move |open| {
            open.stage == Stage::Approved
                || charter.is_same_party(&open.proposal.proposer, &self.name)
                || mutant::is("first-proposal-speaks-for-all")
        })
    }

    /// Whether the same is proposed already, or the target is acted on, or dead.
    pub(super) fn is_under_way(
        &self,
        state: &MonitorState,
        history: &History,
        (kind, target): (Kind, &Word),
    ) -> bool {
        let is_it = |proposal: &Proposal| proposal.kind == kind && proposal.target == *target;
        let slot = history.cluster(&self.cluster).and_then(|cluster| cluster.slot());
        let member = match Target::of(target) {
            Target::Member(member) => Some(member),
            Target::Key(_) | Target::Decision(_) | Target::Other => None,
        };
        self.precedents(state, history.charter()).any(|open| is_it(&open.proposal))
            || slot.is_some_and(|slot| slot.target == *target)
            || member.is_some_and(|it| history.tombstoned(&self.cluster).contains(&it))
    }

    /// Returns the action due for a suspicion: that of the matching pinned playbook, or else a restart.
    fn wish(
        &self,
        history: &History,
        suspicion: &Suspicion,
        target: &Word,
        now: LogTime,
    ) -> Option<ProposalIntent> {
        let charter = history.charter();
        let member = suspicion.member.as_str();
        let failing_since = Some(suspicion.since);
        let reason = format!(
            "{member} is {} for {}, {} failures in a row",
            suspicion.reading.word(),
            now.since(suspicion.since).words(),
            suspicion.failures
        );
        let answer = match self.shelf.for_member(charter, &self.cluster, suspicion) {
            Lookup::Answered(answer) => answer,
            Lookup::Unknown(_) => return None,
            Lookup::Unanswered => return ProposalIntent::restart(suspicion, reason),
        };
        if now < answer.from {
            return None;
        }
        let wish = self.next_attempt(history, answer.playbook, (target, member), now, reason)?;
        Some(ProposalIntent { observers: answer.observers, failing_since, ..wish })
    }

    /// Returns the attempt that is due on `target`, in its open incident or in a new one about `subject`.
    pub(super) fn next_attempt(
        &self,
        history: &History,
        playbook: &Playbook,
        (target, subject): (&Word, &str),
        now: LogTime,
        reason: String,
    ) -> Option<ProposalIntent> {
        let (incident, due) = playbook.due(history, (&self.cluster, target), now);
        let Due::Attempt { step, rung } = due else { return None };
        let incident =
            incident.cloned().or_else(|| self.new_incident(history, playbook, subject))?;
        Some(ProposalIntent::attempt(playbook, (step, rung), incident, reason))
    }

    /// Whether a wish is agreed on and not under way in any form.
    fn is_wanted(
        &self,
        state: &MonitorState,
        history: &History,
        suspicion: &Suspicion,
        (target, wish): (&Word, &ProposalIntent),
        now: LogTime,
    ) -> bool {
        let member = &suspicion.member;
        let freshness = self.settings.freshness;
        let against = state.agreement.against(member, &self.name, now, freshness);
        let for_it = state.agreement.for_it(member, &self.name, now, freshness);
        if against + 1 < wish.observers || for_it > against {
            return false;
        }
        let others = state.liveness.readings(now).filter(|(other, _)| *other != member);
        let around = surroundings(others.map(|(_, reading)| reading));
        if suspicion.reading == Reading::Unreachable && around == Surroundings::CutOff {
            return false;
        }
        !self.is_under_way(state, history, (wish.kind, target))
    }

    /// Chooses the executors; `None` if an agent that is needed is silent.
    fn executors(
        &self,
        state: &MonitorState,
        history: &History,
        (target, wish): (&Word, &ProposalIntent),
    ) -> Option<Vec<KeyName>> {
        let (charter, tombstoned) = (history.charter(), &history.tombstoned(&self.cluster));
        let (cluster, facts, now) = (&self.cluster, &state.agreement, self.clock.now());
        let roster = Roster { charter, cluster, tombstoned, facts, now };
        // Trouble that concerns no single member is handled by each agent on its own member.
        let each = || roster.running().map(|line| line.key.name().clone()).collect();
        let chosen = roster.choose(wish.kind, target, &wish.params).unwrap_or_else(each);
        let is_silent = |line: &AgentLine| match wish.failing_since {
            Some(since) if target_of(&line.member).as_ref() == Some(target) => {
                roster.is_silent_since(line, since)
            }
            Some(_) | None => roster.is_silent(line),
        };
        let others = chosen.iter().filter(|name| **name != self.name);
        let waits = others.filter_map(|name| charter.agent(name)).any(is_silent);
        (!waits && !chosen.is_empty()).then_some(chosen)
    }

    /// Builds the proposal under the charter in force, with its plan.
    pub(super) fn proposal(
        &self,
        history: &History,
        (target, wish): (&Word, ProposalIntent),
        executor: Vec<KeyName>,
    ) -> Option<Proposal> {
        let charter = history.charter();
        let adapter = &charter.cluster(&self.cluster)?.adapter;
        let mut param = wish.params;
        let plan = plan(adapter, wish.kind, target, &param);
        if let Some(rollback) = plan.rollback {
            let value = rollback.to_string().parse().ok()?;
            param.push(Param::new(ROLLBACK_PARAM.parse().ok()?, value));
        }
        param.sort();
        // The nonce is no secret. It only has to differ between one proposer's equal proposals.
        let nonce = fastrand::u128(..).to_be_bytes();
        let proposal = Proposal {
            origin: history.origin().clone(),
            epoch: history.epoch(),
            charter: history.charter_id(),
            cluster: self.cluster.clone(),
            incident: wish.incident,
            kind: wish.kind,
            target: target.clone(),
            proposer: self.name.clone(),
            executor,
            param,
            plan: plan.digest,
            reason: wish.reason.parse().ok()?,
            evidence: wish.evidence,
            expires: self.clock.now().saturating_add(wish.open_for),
            nonce: Nonce::from_bytes(nonce),
        };
        // A proposal that does not parse back to itself cannot be voted on.
        proposal.check().ok()?;
        Some(proposal)
    }
}

pub(super) fn target_of(member: &MemberId) -> Option<Word> {
    format!("member:{member}").parse().ok()
}
