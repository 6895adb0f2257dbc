//! The verdict on the restart of a validator that a running chain needed (*honest-outcome*).

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::history::Orders;
use quorate_attest::id::MemberId;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Witness;
use quorate_platform::wait::Wait;

use super::SETTLE;
use super::baseline::value;
use crate::action::MeasuredEffect;
use crate::execute::{Executor, VerifiedDecision};
use crate::reading::is_needed;

/// Present in the witness if the chain ran, and could not without the target.
const CARRIES: &str = "chain.needs-target";
const POLL: Duration = Duration::from_secs(1);

impl Executor {
    /// Returns the chain's part of a restart's witness, which is empty for any other action or system.
    pub(in crate::execute) async fn chain_before_restart(
        &self,
        order: &VerifiedDecision,
    ) -> Witness {
        match self.carries_chain(order).await {
            Some(true) => Witness::default().with(CARRIES, value("yes")),
            Some(false) | None => Witness::default(),
        }
    }

    async fn carries_chain(&self, order: &VerifiedDecision) -> Option<bool> {
        let is_restart = order.orders == Orders::Action && order.action.kind == Kind::Restart;
        self.adapters.chain().filter(|_| is_restart)?;
        let target = order.decision().proposal.target_member()?;
        let around = self.readings().chain_around(&target).await?;
        let view = self.view.borrow().clone();
        let state = self.adapters.agent().chain().borrow().state.clone();
        let place = (view.history()?.charter(), &self.cluster);
        let works = |member: &MemberId| around.working.contains(member);
        Some(around.may_sign() && is_needed(place, state.as_deref(), &target, works))
    }

    /// Makes an ineffective restart harmful if the chain that needed its target stalls within `window`.
    pub(in crate::execute) async fn judge_restart(
        &self,
        (order, before): (&VerifiedDecision, &Witness),
        verdict: MeasuredEffect,
        window: Duration,
    ) -> MeasuredEffect {
        let has_failed =
            verdict.effect == Effect::Ineffective && before.get(CARRIES).value().is_some();
        let Some(target) = order.decision().proposal.target_member().filter(|_| has_failed) else {
            return verdict;
        };
        let (readings, wait) = (self.readings(), Wait::at_most(window.min(SETTLE), POLL));
        loop {
            let others = readings.chain_around(&target).await.and_then(|it| it.others);
            if let Some(others) = others.filter(|it| it.is_stalled) {
                let difference = format!(
                    "the chain needs {target}, and has stalled at height {}; no stall was reported \
                     before the restart; {}",
                    others.height, verdict.difference
                );
                return MeasuredEffect { effect: Effect::Harmful, difference, ..verdict };
            }
            if !wait.again().await {
                return verdict;
            }
        }
    }
}
