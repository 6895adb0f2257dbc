//! The effect of a rejoin.
//!
//! An ineffective rejoin tombstones and stops its member. That ends a second cluster, but could cost
//! the real one its quorum if the member is only slow. Such a member's outcome stays inconclusive.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_member::membership::{Compared, Goal, Membership, Promotion, Standing, Survey};
use quorate_platform::wait::Wait;
use tokio::time::Instant;

use super::Rejoin;
use super::check::EACH;
use super::place::has_opened_gate;
use crate::action::{MeasuredEffect, Prepared};

/// The pause between two measurements, each of which may scan all data on two members.
const AGAIN: Duration = Duration::from_millis(500);
/// The time for the last measurement. At most half of the deadline is set aside for it.
const LAST: Duration = Duration::from_secs(10);

impl Rejoin {
    pub(super) async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let time = deadline - LAST.min(deadline / 2);
        let end = Instant::now() + time.min(self.joiner.patience);
        let (survey, mut system) = self.survey(&prepared.action, EACH).await;
        if prepared.why_not().is_some() {
            let (effect, difference) = (Effect::Ineffective, "the join did not start".to_owned());
            return MeasuredEffect { effect, after: survey.witness, difference };
        }
        self.judge(&mut *system, &survey, prepared, end).await
    }

    pub(super) fn goal<'a>(&self, prepared: &'a Prepared, end: Instant) -> Goal<'a> {
        let is_marked = has_opened_gate(&self.gate, prepared);
        Goal { before: &prepared.witness, key: prepared.plan.digest, is_marked, end }
    }

    /// Measures the member until its effect is certain, or until `end`.
    pub(super) async fn judge(
        &self,
        system: &mut dyn Membership,
        survey: &Survey,
        prepared: &Prepared,
        end: Instant,
    ) -> MeasuredEffect {
        loop {
            let goal = self.goal(prepared, end);
            let Compared { standing, may_vote, witness } = system.compare(goal).await;
            let found = |effect, difference| MeasuredEffect { effect, after: witness, difference };
            let (effect, why) = match standing {
                Standing::Serves(_) | Standing::Behind(_) if !goal.is_marked => {
                    let why = "it participates, but this rejoin has not marked its data directory";
                    // Only a member list shows that this is a voter of the right cluster.
                    if self.joiner.promotion == Promotion::Unlisted {
                        return found(Effect::Ineffective, why.to_owned());
                    }
                    (Effect::Inconclusive, why.to_owned())
                }
                Standing::Serves(fact) => return found(Effect::Effective, fact),
                Standing::Apart(why) => return found(Effect::Ineffective, why),
                Standing::Outside(why) => (Effect::Ineffective, why),
                Standing::Behind(why) | Standing::Unknown(why) => (Effect::Inconclusive, why),
            };
            if !may_vote
                && let Ok(service) = &survey.service
                && !service.is_starting_or_running().await
            {
                let why = format!("{} does not run; see its log", self.member);
                return found(Effect::Ineffective, why);
            }
            // A measurement that began at `end` would overrun it.
            if !Wait::until(end - AGAIN, AGAIN).again().await {
                return found(effect, why);
            }
        }
    }
}
