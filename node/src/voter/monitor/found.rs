//! Polls the adapters for problems that a pinned playbook answers, such as a stall or a proven
//! forger. The first agent opens the playbook's step; each voter measures again.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::charter::{AgentLine, Charter};
use quorate_attest::history::History;
use quorate_attest::id::{MemberId, Word};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::remediation::Kind;
use quorate_member::host::patience;
use quorate_member::primitive::Finding;

use super::automatic::ProposalIntent;
use super::{CallResult, CallState, Monitor, MonitorState, beside};
use crate::action::Adapter;
use crate::config::Automation;

/// Between two looks.
const LOOK_EVERY: Span = Span::from_secs(5);
/// The time between two looks for a stall; shorter than a round, so that each round has one.
const LOOK_FOR_STALL_EVERY: Span = Span::from_millis(900);
/// How long an adapter may take to look.
const LOOK: Duration = Duration::from_secs(5);
/// Agents that see the same open it one after the other, in the order of their names, so that the
/// first one's proposal is there before the next asks.
const STAGGER: Span = Span::from_secs(5);

/// Trouble that is found, and how long it has been the same.
#[derive(Debug)]
pub(super) struct TrackedFinding {
    pub(super) finding: Finding,
    /// Its place in the adapter's answer.
    pub(super) rank: usize,
    /// Whether this agent's own member still takes part in the stalled consensus.
    pub(super) takes_part: bool,
    pub(super) since: LogTime,
}

/// One adapter's answer for one kind.
pub(super) struct AdapterFindings {
    kind: Kind,
    findings: Vec<Finding>,
}

async fn look(adapter: &dyn Adapter, kind: Kind) -> AdapterFindings {
    let Some(detector) = adapter.roles().detector else {
        return AdapterFindings { kind, findings: Vec::new() };
    };
    let found = patience::timeout(LOOK, detector.find(kind, LOOK)).await;
    AdapterFindings { kind, findings: found.unwrap_or_default() }
}

/// By the remedy and whom it concerns.
pub(super) type AllFound = BTreeMap<(Kind, Word), TrackedFinding>;

impl Monitor {
    /// Has the adapters look, if it is time and a playbook answers what they could find.
    pub(super) fn look_around(&self, state: &mut MonitorState) {
        let now = self.clock.now();
        let view = self.view.borrow().clone();
        let Some(history) = view.history() else { return };
        if state.looking == CallState::Yes {
            return;
        }
        let charter = history.charter();
        let mut sought = self.shelf.sought(charter, &self.cluster);
        // `quorate view-change` proposes from the candidates, so they are needed without automation too.
        sought.retain(|kind| self.automation != Automation::Off || *kind == Kind::ForceViewChange);
        if self.adapters.chain().is_some() && self.adapters.of(Kind::ForceViewChange).is_ok() {
            sought.insert(Kind::ForceViewChange);
        }
        // An enforcer has no part in consensus, and its view of it may trail.
        if charter.enforcers(&self.cluster).contains(&self.member) {
            sought.retain(|kind| *kind != Kind::ForceViewChange);
        }
        state.found.retain(|(kind, _), _| sought.contains(kind));
        sought.retain(|kind| state.look_at.get(kind).is_none_or(|at| now >= *at));
        let Some(line) = charter.cluster(&self.cluster).filter(|_| !sought.is_empty()) else {
            return;
        };
        state.looking = CallState::Yes;
        for kind in &sought {
            let is_stall = matches!(kind, Kind::ForceViewChange | Kind::Failover);
            let pause = if is_stall { LOOK_FOR_STALL_EVERY } else { LOOK_EVERY };
            state.look_at.insert(*kind, now.saturating_add(pause));
        }
        let named = |kind: Kind| Some((kind, self.adapters.named_by(&line.adapter, kind).ok()?));
        let adapters: Vec<_> = sought.into_iter().filter_map(named).collect();
        let tell = state.tell.clone();
        beside(async move {
            let mut all = Vec::new();
            for (kind, adapter) in adapters {
                all.push(look(&*adapter, kind).await);
            }
            let _stopped = tell.send(CallResult::Found(all)).await;
        });
    }

    /// Records the current findings. The duration of a changed one starts again.
    pub(super) fn take_found(&self, state: &mut MonitorState, looks: Vec<AdapterFindings>) {
        let now = self.clock.now();
        state.looking = CallState::No;
        for AdapterFindings { kind, findings } in looks {
            let all = std::mem::take(&mut state.found).into_iter();
            let (before, others): (AllFound, AllFound) = all.partition(|((of, _), _)| *of == kind);
            state.found = others;
            for (rank, mut finding) in findings.into_iter().enumerate() {
                // A change of this alone does not make it a new finding.
                let takes_part = std::mem::take(&mut finding.takes_part);
                let place = (kind, finding.target.clone());
                let known = before.get(&place).filter(|known| known.finding == finding);
                if known.is_none() {
                    tracing::info!(%kind, target = %finding.target, signal = finding.signal, "found");
                }
                let since = known.map_or(now, |known| known.since);
                state.found.insert(place, TrackedFinding { finding, rank, takes_part, since });
            }
        }
    }

    /// Opens what is due for each finding that has no proposal yet, except for view changes.
    pub(super) fn open_what_is_found(&self, state: &mut MonitorState) {
        let now = self.clock.now();
        let view = self.view.borrow().clone();
        let Some(history) = self.may_open(&view, now) else { return };
        let places: Vec<(Kind, Word)> = state.found.keys().cloned().collect();
        let staggered = now.saturating_sub(self.stagger(history.charter()));
        for (kind, target) in places.into_iter().filter(|(kind, _)| *kind != Kind::ForceViewChange)
        {
            let Some(found) = state.found.get(&(kind, target.clone())) else { continue };
            // The first in turn may be the lost primary's agent. A second proposal gets the first's id.
            let staggered = if kind == Kind::Failover { now } else { staggered };
            let Some(wish) = self.wish_for(history, (kind, found), (now, staggered)) else {
                continue;
            };
            if self.is_under_way(state, history, (kind, &target)) {
                continue;
            }
            self.open(state, history, (&target, wish));
        }
    }

    /// Returns the action due for a finding, by the matching pinned playbook. The finding must have lasted long enough
    /// by `lasted_by`.
    pub(super) fn wish_for(
        &self,
        history: &History,
        (kind, found): (Kind, &TrackedFinding),
        (now, lasted_by): (LogTime, LogTime),
    ) -> Option<ProposalIntent> {
        let charter = history.charter();
        let TrackedFinding { finding, since, .. } = found;
        let answer = self.shelf.for_finding(charter, &self.cluster, (kind, finding), *since)?;
        if lasted_by < answer.from {
            return None;
        }
        let playbook = answer.playbook;
        if playbook.is_busy(history, (&self.cluster, &finding.target), now) {
            return None;
        }
        let reason = format!("{}, detected {} ago", finding.signal, now.since(*since).words());
        let target = (&finding.target, finding.target.as_str());
        let mut wish = self.next_attempt(history, playbook, target, now, reason)?;
        wish.params.extend(finding.params.iter().cloned());
        Some(ProposalIntent {
            kind,
            observers: answer.observers,
            evidence: finding.evidence.clone(),
            ..wish
        })
    }

    /// How long this agent waits for those before it.
    pub(super) fn stagger(&self, charter: &Charter) -> Span {
        self.stagger_without(charter, None)
    }

    /// The same, if the agent of `absent` takes no turn. Enforcers' agents come last.
    pub(super) fn stagger_without(&self, charter: &Charter, absent: Option<&MemberId>) -> Span {
        let enforcers = charter.enforcers(&self.cluster);
        let own = (enforcers.contains(&self.member), &self.name);
        let is_before = |line: &&AgentLine| {
            Some(&line.member) != absent
                && (enforcers.contains(&line.member), line.key.name()) < own
        };
        let before = charter.agents(&self.cluster).filter(is_before).count();
        Span::from_millis(STAGGER.get().saturating_mul(before as u64))
    }
}
