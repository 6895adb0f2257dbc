//! Automatic restarts: only of a member that has crashed or hangs, and without delaying another's start.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::mutant;
use quorate_attest::reading::health::MemberCondition;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{HUNG_PARAM, Measure, Witness};
use quorate_member::probe::Reading;
use quorate_member::service::Run;
use tokio::time::Instant;

use super::{Executor, VerifiedDecision};
use crate::action::MeasuredEffect;
use crate::log::quorum::Stage;
use crate::observe::own_health::needs_restart;

/// The time that a process must have run behind its gate before the next member gets the slot.
const RUNS_FOR: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(250);

impl Executor {
    fn starts_crashed(&self, order: &VerifiedDecision) -> bool {
        let view = self.view.borrow().clone();
        view.history().is_some_and(|it| it.charter().starts_crashed(&order.decision().proposal))
    }

    fn is_automatic_restart(&self, order: &VerifiedDecision) -> bool {
        let (view, proposal) = (self.view.borrow().clone(), &order.decision().proposal);
        proposal.kind == Kind::Restart
            && view.history().is_some_and(|it| it.charter().agent(&proposal.proposer).is_some())
    }

    /// Looks at the member anew, and returns why its condition rules out this restart (*never-worse*).
    pub(super) async fn refusal_by_condition(&self, order: &VerifiedDecision) -> Option<String> {
        let claims_hang =
            order.action.kind == Kind::Restart && order.action.param(HUNG_PARAM).is_some();
        if !claims_hang && !self.is_automatic_restart(order)
            || mutant::is("executor-ignores-condition")
        {
            return None;
        }
        let health = self.adapters.agent().own_health();
        health.renew().await;
        // A measured signal or an adapter's finding is a trigger of its own, which the adapter checks.
        let has_other_trigger = order.action.is_planned_restart()
            || health.probed().is_some_and(|it| it.reading == Reading::Up);
        let state = match health.condition() {
            Some(MemberCondition::Stopped) => "was stopped by hand; start it on its host, or",
            Some(condition) if needs_restart(condition) => return None,
            _ if claims_hang => "is not known to hang; to restart it anyway,",
            _ if has_other_trigger => return None,
            Some(MemberCondition::CannotStart) => "cannot start now; follow `quorate status`, or",
            Some(_) => "is alive; to restart it anyway,",
            None => return None,
        };
        Some(format!("the member {state} run `quorate restart`"))
    }

    /// Returns why a start must not go on. As a restart, it would evade `storm` and the budgets.
    pub(super) async fn refusal_of_start(&self, order: &VerifiedDecision) -> Option<&'static str> {
        if !self.starts_crashed(order) || mutant::is("start-replaces-a-process") {
            return None;
        }
        let has_crashed = match self.adapters.remains.service() {
            Some(service) => self.adapters.agent().has_crashed(&service).await,
            None => false,
        };
        (!has_crashed).then_some(
            "the member may have a process or was stopped on request, and this decision only starts \
             a crashed one; run `quorate restart` if it needs a restart",
        )
    }

    /// Resolves once the started member runs while another member's start waits for the slot, and never
    /// for any other action. The member must also answer, unless it needs those others for that.
    pub(super) async fn make_way(&self, order: &VerifiedDecision) -> MeasuredEffect {
        let is_repair =
            self.is_automatic_restart(order) && !order.action.restarts_despite_answers();
        let Some(service) = self.adapters.remains.service().filter(|_| is_repair) else {
            return std::future::pending().await;
        };
        let (mut seen, mut since) = (None, Instant::now());
        loop {
            let run = service.running().await.ok().flatten().filter(|run| !run.is_at_gate());
            let pid = run.as_ref().and_then(Run::pid);
            if pid.is_none() || pid != seen {
                (seen, since) = (pid, Instant::now());
            } else if since.elapsed() >= RUNS_FOR
                && self.is_next_start_waiting(order).await
                && let Some(verdict) = self.verdict_on_running(order)
            {
                return verdict;
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Returns the verdict on a member whose process runs, or `None` while it owes an answer.
    fn verdict_on_running(&self, order: &VerifiedDecision) -> Option<MeasuredEffect> {
        let (view, agent) = (self.view.borrow().clone(), self.adapters.agent());
        let (history, own) = (view.history()?, order.decision().proposal.target_member()?);
        let dead = history.tombstoned(&self.cluster);
        let members = history.charter().quorum_members(&self.cluster).map(|line| &line.member);
        let (up, down): (Vec<_>, Vec<_>) = members
            .filter(|member| !dead.contains(*member))
            .partition(|member| **member == own || agent.answers(member));
        let (answers, found) = if agent.answers(&own) {
            ("yes", "it runs and answers")
        } else if up.len() <= down.len() && self.starts_crashed(order) {
            ("no", "its process runs, but does not answer while most members are down")
        } else {
            return None;
        };
        Some(MeasuredEffect {
            effect: Effect::Effective,
            after: Witness::default()
                .with("runs", Measure::Value("yes".into()))
                .with("answers", Measure::Value(answers.into())),
            difference: format!(
                "{found}; its stability was not awaited, because another crashed member waits for \
                 its start"
            ),
        })
    }

    async fn is_next_start_waiting(&self, order: &VerifiedDecision) -> bool {
        let open = self.quorum.proposals(&self.cluster).await.unwrap_or_default();
        let view = self.view.borrow().clone();
        open.iter().any(|open| {
            open.stage == Stage::Approved
                && open.proposal.target != order.action.target
                && view.history().is_some_and(|it| it.charter().starts_crashed(&open.proposal))
        })
    }
}
