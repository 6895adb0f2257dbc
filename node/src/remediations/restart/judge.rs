//! The part of a restart that concerns the member's data and its cluster.
//!
//! The member's manager shows that another run answers. The system's
//! [`Operations`](quorate_member::primitive::operation::Operations) then show whether that run has its data.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::operation::Examined;
use quorate_member::primitive::restart::SIGNING_STATE;
use quorate_member::primitive::{
    Action, Observation, Parameters, Precondition, PrepareRefused, Witness,
};
use tokio::time::Instant;

use crate::action::role::Roles;
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};
use crate::remediations::operation::await_effect;

/// The adapter of a system that can tell whether its member works and has its data.
#[derive(Debug, Clone)]
pub struct RestartJudge(Arc<dyn Adapter>);

impl RestartJudge {
    /// Returns the first of `adapters` that has this role.
    pub fn among<'a>(adapters: impl IntoIterator<Item = &'a Arc<dyn Adapter>>) -> Option<Self> {
        adapters.into_iter().find(|it| it.roles().restarts.is_some()).cloned().map(Self)
    }

    /// Returns `restarter` with this system's checks before and after each restart.
    #[must_use]
    pub fn around(self, restarter: Arc<dyn Adapter>) -> Arc<dyn Adapter> {
        Arc::new(JudgedRestart { restarter, judge: self })
    }

    /// Measures the cluster before `action`, and says whether a restart is safe. `before` is the
    /// witness of an earlier call.
    ///
    /// # Errors
    /// The system cannot examine this action.
    pub async fn before(
        &self,
        action: &Action,
        before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<(Witness, Vec<Precondition>), PrepareRefused> {
        let Some(system) = self.0.roles().restarts else { return Ok(Default::default()) };
        let Examined { witness, preflight, .. } = system.examine(action, before, deadline).await?;
        Ok((witness, as_voted(action, preflight.preconditions)))
    }

    /// Compares the member with `before`, and waits up to `deadline` for it to catch up.
    pub async fn after(
        &self,
        action: &Action,
        before: &Witness,
        deadline: Duration,
    ) -> MeasuredEffect {
        match self.0.roles().restarts {
            Some(system) => await_effect(system, action, before, deadline).await,
            None => MeasuredEffect::unmeasured("the system does not judge restarts"),
        }
    }
}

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
struct JudgedRestart {
    restarter: Arc<dyn Adapter>,
    judge: RestartJudge,
}

/// The minimum time for verification, even if the stability window has used up the deadline.
const JUDGING_MIN: Duration = Duration::from_secs(2);
/// The time allowed for checking the verifier's preconditions again, right before the restart.
const RECHECK: Duration = Duration::from_secs(2);

#[quorate_macros::async_impl]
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

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let (own, examined) = tokio::join!(
            self.restarter.assess(case),
            self.judge.before(case.action, None, case.deadline)
        );
        let (mut own, (witness, conditions)) = (own?, examined?);
        own.witness = witness.merged(&own.witness);
        own.preflight.preconditions.extend(conditions);
        Ok(own)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let (began, Prepared { action, witness, .. }) = (Instant::now(), prepared);
        let now = self.judge.before(action, Some(witness), RECHECK).await;
        let now = now.map_err(|why| why.to_string());
        if let Err(why) = now.and_then(|(_, all)| Precondition::require(&all)) {
            return Execution::refused(why);
        }
        if let Some(system) = self.judge.0.roles().restarts
            && let Err(why) = system.perform(action, witness, &order.step()).await
        {
            return why.into();
        }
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
        let data = self.judge.after(&prepared.action, &prepared.witness, left).await;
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
