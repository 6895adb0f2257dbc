//! The start of a crashed member during a storm: it stops nothing, and makes way for the next one.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::mutant;
use tokio::time::Instant;

use super::{Executor, VerifiedDecision};
use crate::action::{Measure, Verdict, Witness};
use crate::log::quorum::Stage;
use crate::toolkit::service::Run;

/// The time that a process must have run behind its gate before the next member gets the slot.
const RUNS_FOR: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(250);

impl Executor {
    fn starts_crashed(&self, order: &VerifiedDecision) -> bool {
        let view = self.view.borrow();
        view.history().is_some_and(|it| it.charter().starts_crashed(&order.decision().proposal))
    }

    /// Returns why a start must not go on. As a restart, it would evade `storm` and the budgets.
    pub(super) async fn refusal_of_start(&self, order: &VerifiedDecision) -> Option<&'static str> {
        if !self.starts_crashed(order) || mutant::is("start-replaces-a-process") {
            return None;
        }
        let may_run = match self.adapters.service() {
            Some(service) => service.is_starting_or_running().await,
            None => true,
        };
        may_run.then_some(
            "the member may have a process, and this decision only starts one; `quorate restart` \
             replaces a process",
        )
    }

    /// Resolves once the started member runs while another member's start waits for the slot, and never
    /// for any other action. The member may be unable to answer until those others run.
    pub(super) async fn make_way(&self, order: &VerifiedDecision) -> Verdict {
        let Some(service) = self.adapters.service().filter(|_| self.starts_crashed(order)) else {
            return std::future::pending().await;
        };
        let (mut seen, mut since) = (None, Instant::now());
        loop {
            let run = service.running().await.ok().flatten().map(|run| match run {
                Run::Process(pid) => pid.to_string(),
                Run::Named(name) => name,
            });
            if run.is_none() || run != seen || self.adapters.is_member_at_gate().await {
                (seen, since) = (run, Instant::now());
            } else if since.elapsed() >= RUNS_FOR && self.is_next_start_waiting(order).await {
                return Verdict {
                    effect: Effect::Effective,
                    after: Witness::default().with("runs", Measure::Value("yes".into())),
                    difference:
                        "its process runs; its answer and stability were not awaited, because \
                                 another crashed member waits for its start"
                            .to_owned(),
                };
            }
            tokio::time::sleep(POLL).await;
        }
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
