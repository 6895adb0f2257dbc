//! Restarts that the cluster's own adapter verifies.
//!
//! A supervisor or systemd knows only that a new process responds. Only the adapter of the guarded system can tell
//! whether the member came back with its data.

pub(crate) mod process;
pub(crate) mod service;
pub(crate) mod systemd;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::remediation::Kind;
use tokio::time::Instant;

use crate::action::role::Roles;
use crate::action::{
    Action, Adapter, Description, Execution, MeasuredEffect, Observation, Order, Parameters, Plan,
    Precondition, PrepareRefused, Prepared, RestartJudge,
};

/// The name of the condition that a validator remembers what it has signed.
pub(crate) const SIGNING_STATE: &str = "signing-state";

/// Returns `conditions` as they count for `action`: a vote that adopts the data accepts lost signing state.
fn as_voted(action: &Action, mut conditions: Vec<Precondition>) -> Vec<Precondition> {
    for lost in conditions.iter_mut().filter(|it| it.name == SIGNING_STATE && action.adopts_data())
    {
        let fact = "it has lost its signing state; this vote accepts that it could sign twice";
        *lost = Precondition::check(SIGNING_STATE, true, fact);
    }
    conditions
}

/// An adapter that restarts the member, combined with its cluster's verifier.
#[derive(Debug)]
pub(crate) struct JudgedRestart {
    pub(crate) restarter: Arc<dyn Adapter>,
    pub(crate) judge: Arc<dyn RestartJudge>,
}

/// The minimum time for verification, even if the stability window has used up the deadline.
const JUDGING_MIN: Duration = Duration::from_secs(2);
/// The time allowed for checking the verifier's preconditions again, right before the restart.
const RECHECK: Duration = Duration::from_secs(2);

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for JudgedRestart {
    fn describe(&self) -> Description {
        self.restarter.describe()
    }

    fn parameters(&self) -> Option<Parameters> {
        self.restarter.parameters()
    }

    fn roles(&self) -> Roles<'_> {
        self.restarter.roles()
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        self.restarter.probe(action, deadline).await
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let (prepared, (witness, preconditions)) = tokio::join!(
            self.restarter.prepare(action, plan, deadline),
            self.judge.before(deadline)
        );
        let mut prepared = prepared?;
        prepared.witness = witness.merged(&prepared.witness);
        prepared.preconditions.extend(as_voted(action, preconditions));
        Ok(prepared)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let (began, (_, preconditions)) = (Instant::now(), self.judge.before(RECHECK).await);
        if let Err(why) = Precondition::require(&as_voted(&prepared.action, preconditions)) {
            return Execution::refused(why);
        }
        self.judge.before_stop(order).await;
        match order.after_checks(began.elapsed().saturating_sub(RECHECK)) {
            Ok(rest) => self.restarter.execute(prepared, &rest).await,
            Err(refusal) => refusal,
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let start = Instant::now();
        let process = self.restarter.verify(prepared, deadline).await;
        if process.effect != Effect::Effective {
            return process;
        }
        let left = deadline.saturating_sub(start.elapsed()).max(JUDGING_MIN);
        let data = self.judge.after(&prepared.witness, left).await;
        let parts = [data.difference, process.difference].into_iter().filter(|it| !it.is_empty());
        MeasuredEffect {
            effect: data.effect,
            after: data.after.merged(&process.after),
            difference: parts.collect::<Vec<_>>().join("; "),
        }
    }

    fn goes_on(&self, kind: Kind) -> bool {
        self.restarter.goes_on(kind)
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.restarter.rollback(prepared, order).await
    }
}

/// Checks that `action` restarts `target`, the member beside this agent.
fn check_target(action: &Action, target: &str) -> Result<(), PrepareRefused> {
    if action.kind != Kind::Restart {
        return Err(PrepareRefused::KindUnknown { kind: action.kind });
    }
    if action.target.as_str() != target {
        return Err(action.refuse_target(format!("this agent runs beside {target}")));
    }
    Ok(())
}
