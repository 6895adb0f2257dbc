//! Ends a `reseat` that the last release has started.
//!
//! That method left the survivor running, and started an empty voter, the seat, on another host. The survivor
//! may be of a version that empties itself at a start, so it is never stopped here. The verdict is effective
//! or ineffective, because a harmful one would order a rollback, and an inconclusive one would hold the slot.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_member::primitive::alone::Depth;
use quorate_member::primitive::{Action, Witness};
use quorate_member::service::readiness::POLL;
use quorate_platform::wait::Wait;

use super::survivor::Survivor;
use crate::action::{Execution, MeasuredEffect, Prepared};

const UNTOUCHED: &str = "the survivor was not changed, so nothing is undone";

pub(super) fn is_reseat(action: &Action) -> bool {
    action.param("method") == Some("reseat")
}

impl Survivor<'_> {
    /// Measures whether the survivor and the seat take writes.
    pub(super) async fn verify_reseat(
        &self,
        prepared: &Prepared,
        deadline: Duration,
    ) -> MeasuredEffect {
        let (wait, mut after) = (Wait::at_most(deadline / 4, POLL), Witness::default());
        let why = loop {
            let attempt = match self.attempt(prepared, None) {
                Ok((_, attempt)) => attempt,
                Err(why) => break why,
            };
            let seen = self.system.observe(&attempt, Depth::Write, deadline / 2).await;
            after = seen.measures;
            let Some(flaw) = seen.flaw else {
                let difference = seen.compared.unwrap_or_default();
                return MeasuredEffect { effect: Effect::Effective, after, difference };
            };
            if !wait.again().await {
                break flaw.to_string();
            }
        };
        let difference =
            format!("{why}; this release finishes no reseat, so follow `quorate status`");
        MeasuredEffect { effect: Effect::Ineffective, after, difference }
    }

    /// Stops the seat, and leaves its data.
    pub(super) async fn roll_back_reseat(&self, action: &Action) -> Execution {
        let Some(seat) = self.service.filter(|_| !action.leaves(self.member)) else {
            return Execution::applied(UNTOUCHED);
        };
        let stopped = seat.stop().await;
        stopped.map_or_else(Execution::unknown, |()| Execution::applied("the seat is stopped"))
    }

    pub(super) async fn verify_reseat_back(&self, action: &Action) -> MeasuredEffect {
        let (effect, difference) = match self.service.filter(|_| !action.leaves(self.member)) {
            None => (Effect::Effective, UNTOUCHED),
            Some(seat) if seat.is_starting_or_running().await => {
                (Effect::Ineffective, "the seat still runs")
            }
            Some(_) => (Effect::Effective, "the seat is stopped"),
        };
        MeasuredEffect { effect, after: Witness::default(), difference: difference.to_owned() }
    }
}
