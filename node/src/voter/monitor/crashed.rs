//! The restarts that only the member's own agent can propose.
//!
//! It alone knows that its member ended unasked on intact data. No storm, budget or cap holds back the
//! start of such a member. It also alone knows of a hang that the others' probes do not show.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::history::History;
use quorate_attest::proposal::{CRASHED_PARAM, Param, Proposal};
use quorate_attest::reading::health::MemberCondition;
use quorate_attest::remediation::Kind;
use quorate_member::host::confirmations::Check;
use quorate_member::primitive::HUNG_PARAM;
use quorate_member::probe::Reading;
use quorate_member::probe::detect::{MemberView, Suspicion};
use tokio::time::Instant;

use super::automatic::{ProposalIntent, target_of};
use super::{Monitor, MonitorState, beside};
use crate::log::quorum::Stage;
use crate::playbook::{Due, Lookup};

/// The pause between two attempts. Coordinators may refuse a start.
const RETRY: Duration = Duration::from_secs(5);

fn marker(key: &str) -> Option<Param> {
    format!("{key} yes").parse().ok()
}

impl Monitor {
    /// Proposes the start or the restart of the own member, where the usual restart does not come.
    pub(super) fn open_for_own_member(&self, state: &mut MonitorState) {
        let (view, now, agent) =
            (self.view.borrow().clone(), self.clock.now(), self.adapters.agent());
        let Some(history) = self.may_open(&view, now) else {
            return;
        };
        let Some(health) = agent.own_health().get() else { return };
        if self.awaits_start(state, history, now)
            || agent.link().has_wrong_data()
            || agent.confirmations().counts(Check::Probe, &self.member).is_err()
        {
            return;
        }
        if health.condition == MemberCondition::Crashed {
            self.open_start(state, history);
        } else if health.condition == MemberCondition::Hung && !agent.is_executing() {
            let member = self.member.clone();
            let hang =
                Suspicion { member, reading: Reading::Down, since: health.since, failures: 0 };
            let cause = health.trouble.map_or("no progress".to_owned(), |it| it.cause.to_string());
            if let Some(target) = target_of(&self.member)
                && !self.is_under_way(state, history, (Kind::Restart, &target))
                && let Some(restart) = self.restart_of_unseen_hang(state, history, &hang, &cause)
            {
                self.open(state, history, (&target, restart));
            }
        }
    }

    fn restart_of_unseen_hang(
        &self,
        state: &MonitorState,
        history: &History,
        hang: &Suspicion,
        cause: &str,
    ) -> Option<ProposalIntent> {
        let (member, now) = (&self.member, self.clock.now());
        let is_unseen = match state.liveness.view(member, now) {
            MemberView::Up => true,
            // Without a reader that fails too, the own probe alone would overrule all others.
            MemberView::Suspected(_) => {
                self.adapters.reader().is_some()
                    && state.agreement.against(member, &self.name, now, self.settings.freshness)
                        == 0
            }
            MemberView::Failing { .. } | MemberView::NotKnown => false,
        };
        let is_allowed = match self.shelf.for_member(history.charter(), &self.cluster, hang) {
            Lookup::Answered(answer) => answer.playbook.restarts_first() && now >= answer.from,
            Lookup::Unanswered => true,
            Lookup::Unknown(_) => false,
        };
        let reason =
            format!("{member} hangs ({cause}), although it passes the other agents' probes");
        let restart = ProposalIntent::restart(hang, reason).filter(|_| is_unseen && is_allowed)?;
        Some(ProposalIntent { params: vec![marker(HUNG_PARAM)?], ..restart })
    }

    fn open_start(&self, state: &mut MonitorState, history: &History) {
        if state.start_asked.is_some_and(|at| at.elapsed() < RETRY) {
            return;
        }
        let Some((service, start)) =
            self.adapters.remains.service().zip(self.start(state, history))
        else {
            return;
        };
        state.start_asked = Some(Instant::now());
        if self.adapters.consent().bars_opening(history.charter(), &self.name, &start).is_some() {
            return;
        }
        let (quorum, agent) = (Arc::clone(&self.quorum), self.adapters.agent().clone());
        beside(async move {
            if !agent.has_crashed(&service).await {
                return;
            }
            match quorum.open(&start).await {
                Ok(id) => tracing::info!(%id, "proposed the start of the crashed member"),
                Err(asked) => tracing::debug!(%asked, "the start is not proposed"),
            }
        });
    }

    /// Returns the start, if the approved restart waits, or if the playbook offers none after a success.
    fn start(&self, state: &MonitorState, history: &History) -> Option<Proposal> {
        let (target, now) = (target_of(&self.member)?, self.clock.now());
        let MemberView::Suspected(suspicion) = state.liveness.view(&self.member, now) else {
            return None;
        };
        let reason = format!("{} has crashed, and its restart would have to wait", self.member);
        let mut start = ProposalIntent::restart(&suspicion, reason)?;
        if let Some(restart) = self.waiting_restart(state, history) {
            // The copied parameters carry the place on the ladder.
            (start.params, start.incident) = (restart.param.clone(), restart.incident.clone());
        } else {
            let lookup = self.shelf.for_member(history.charter(), &self.cluster, &suspicion);
            let Lookup::Answered(answer) = lookup else { return None };
            let place = (&self.cluster, &target);
            if now < answer.from
                || !answer.playbook.has_cured(history, place, now)
                || matches!(answer.playbook.due(history, place, now).1, Due::Attempt { .. })
                || self.is_under_way(state, history, (Kind::Restart, &target))
            {
                return None;
            }
        }
        start.params.push(marker(CRASHED_PARAM)?);
        self.proposal(history, (&target, start), vec![self.name.clone()])
    }

    /// Returns the automatic restart of the own member that has its votes.
    fn waiting_restart<'s>(
        &self,
        state: &'s MonitorState,
        history: &History,
    ) -> Option<&'s Proposal> {
        let approved = state.open.iter().filter(|open| open.stage == Stage::Approved);
        approved.map(|open| &open.proposal).find(|it| {
            it.kind == Kind::Restart
                && it.target_member().as_ref() == Some(&self.member)
                && history.charter().agent(&it.proposer).is_some()
                && !it.is_planned_restart()
                && it.single(CRASHED_PARAM).is_none()
                && it.single(HUNG_PARAM).is_none()
        })
    }
}
