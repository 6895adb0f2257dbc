//! The effect of a rejoin.
//!
//! An ineffective rejoin tombstones and stops its member. That ends a second cluster, but could cost
//! the real one its quorum if the member is only slow. Such a member's outcome stays inconclusive.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use tokio::time::Instant;

use super::Rejoin;
use super::place::has_opened_gate;
use crate::action::{MeasuredEffect, Prepared};
use crate::member::membership::{Membership, Promotion, Standing};
use crate::member::wait::Wait;

/// The pause between two measurements, each of which may scan all data on two members.
const AGAIN: Duration = Duration::from_millis(500);
/// The time for the last measurement. At most half of the deadline is set aside for it.
const LAST: Duration = Duration::from_secs(10);

impl Rejoin {
    pub(super) async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let time = deadline - LAST.min(deadline / 2);
        let end = Instant::now() + time.min(self.system.style().patience);
        let mut system = self.membership(&prepared.action).await;
        let (effect, difference) = match prepared.why_not() {
            Some(_) => (Effect::Ineffective, "the join did not start".to_owned()),
            None => self.judge(&mut *system, prepared, end).await,
        };
        if effect == Effect::Effective {
            system.adopt_history(&prepared.witness).await;
        }
        MeasuredEffect { effect, after: system.witness().await, difference }
    }

    /// Measures the member until its effect is certain, or until `end`.
    pub(super) async fn judge(
        &self,
        system: &mut dyn Membership,
        prepared: &Prepared,
        end: Instant,
    ) -> (Effect, String) {
        loop {
            let so_far = match system.standing(prepared, end).await {
                Standing::Serves(_) | Standing::Behind(_)
                    if !has_opened_gate(&self.gate, prepared) =>
                {
                    let why = "it participates, but this rejoin has not marked its data directory";
                    // Only a member list shows that this is a voter of the right cluster.
                    if self.system.style().promotion == Promotion::Unlisted {
                        return (Effect::Ineffective, why.to_owned());
                    }
                    (Effect::Inconclusive, why.to_owned())
                }
                Standing::Serves(fact) => return (Effect::Effective, fact),
                Standing::Apart(why) => return (Effect::Ineffective, why),
                Standing::Outside(why) => (Effect::Ineffective, why),
                Standing::Behind(why) | Standing::Unknown(why) => (Effect::Inconclusive, why),
            };
            if let Ok(service) = system.service()
                && !service.is_starting_or_running().await
                && !system.may_vote().await
            {
                return (Effect::Ineffective, format!("{} does not run; see its log", self.member));
            }
            // A measurement that began at `end` would overrun it.
            if !Wait::until(end - AGAIN, AGAIN).again().await {
                return so_far;
            }
        }
    }
}
