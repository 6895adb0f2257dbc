//! A system's own actions: one procedure over its [`Operations`].
//!
//! 1. The preconditions are measured again right before the effect. A change that has been made since the
//!    first measurement is not made twice.
//! 2. The checks count against the deadline, and the step is dropped when that passes or operators abandon
//!    the action. Its answer is then *unknown*.
//! 3. Whatever a step without success has left half done is removed, also after a crash of the agent.
//! 4. The verdict comes from comparisons with the witness, never from the step's answer. They are repeated
//!    until one settles it or the time is over.

use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::operation::{
    Comparison, Examined, Found, Operations, OwnActions, Undo, Watch,
};
use quorate_member::primitive::step::{Done, Step, StepError};
use quorate_member::primitive::{Action, Observation, Precondition, PrepareRefused, Witness};
use quorate_platform::wait::Wait;
use tokio::time::Instant;

use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};

/// The most time that is kept after a step's end, in which it can still say why it has failed.
const MARGIN: Duration = Duration::from_secs(1);

/// Compares until the result is settled or the time is over, and returns the verdict.
pub(crate) async fn await_effect(
    system: &dyn Operations,
    action: &Action,
    before: &Witness,
    deadline: Duration,
) -> MeasuredEffect {
    let mut watch = Watch::new(deadline);
    loop {
        let Comparison { found, after } = system.compare(action, before, &mut watch).await;
        let (effect, difference, may_pass) = match found {
            Found::Reached(fact) => (Effect::Effective, fact, false),
            Found::Awaited(why) => (Effect::Ineffective, why, true),
            Found::Stuck(why) => (Effect::Ineffective, why, false),
            Found::Behind(why) => (Effect::Harmful, why, true),
            Found::Lost(why) => (Effect::Harmful, why, false),
            Found::Unknown(why) => (Effect::Inconclusive, why, true),
        };
        let wait = Wait::until(watch.began + watch.patience.min(deadline), watch.pause);
        if !may_pass || !wait.again().await {
            return MeasuredEffect { effect, after, difference };
        }
    }
}

/// Runs a step within the order's deadline, unless operators abandon the action.
async fn run<F: Future<Output = Result<Done, StepError>>>(
    order: &Order,
    work: impl FnOnce(Step) -> F,
) -> Execution {
    let mut step = order.step();
    step.end -= MARGIN.min(order.deadline / 10);
    order.within(order.deadline, work(step)).await.map_or_else(Execution::unknown, Execution::from)
}

/// The procedure for a system's own actions.
#[derive(Debug)]
pub(crate) struct OwnProcedure(pub(crate) OwnActions);

impl OwnProcedure {
    async fn examine(
        &self,
        action: &Action,
        before: Option<&Witness>,
        deadline: Duration,
    ) -> Result<Examined, PrepareRefused> {
        if !self.0.kinds.contains(&action.kind) {
            return Err(PrepareRefused::KindUnknown { kind: action.kind });
        }
        self.0.system.examine(action, before, deadline).await
    }

    /// Checks that the action is still due, and returns the order for the time that is left.
    async fn check_again(&self, prepared: &Prepared, order: &Order) -> Result<Order, Execution> {
        let began = Instant::now();
        // A member that is silent for the whole limit must leave over half of the deadline.
        let now = self.examine(&prepared.action, Some(&prepared.witness), order.deadline / 3);
        let now = order.within(order.deadline, now).await.map_err(Execution::refused)?;
        let now = now.map_err(Execution::refused)?;
        // A state that existed before the action is not its effect.
        if let Some(fact) = now.already.filter(|_| prepared.unmet().is_none()) {
            return Err(Execution::new(Answer::AlreadyApplied, fact));
        }
        Precondition::require(&now.preflight.preconditions).map_err(Execution::refused)?;
        order.after_checks(began.elapsed())
    }
}

#[quorate_macros::async_impl]
impl Adapter for OwnProcedure {
    fn describe(&self) -> Description {
        Description::judging("", &self.0.kinds, &[])
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        Observation::of(&self.examine(action, None, deadline).await.unwrap_or_default().witness)
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let Examined { witness, preflight, .. } =
            self.examine(case.action, None, case.deadline).await?;
        Ok((witness, preflight).into())
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let rest = match self.check_again(prepared, order).await {
            Ok(rest) => rest,
            Err(answer) => return answer,
        };
        let (system, Prepared { action, witness, .. }) = (&self.0.system, prepared);
        let work = |step| async move { system.perform(action, witness, &step).await };
        let Execution { answer, detail } = run(&rest, work).await;
        if !matches!(answer, Answer::Failed | Answer::Unknown) {
            return Execution { answer, detail };
        }
        match system.undo(action, Undo::Leftovers).await {
            Ok(Done::Already(_)) => Execution { answer, detail },
            Ok(Done::Changed(removed)) => Execution::new(answer, format!("{detail}; {removed}")),
            Err(left) => Execution::failed(format!("{detail}; {left}")),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        await_effect(&*self.0.system, &prepared.action, &prepared.witness, deadline).await
    }

    async fn clean_up(&self, prepared: &Prepared) {
        // An action with an unmet precondition has never started.
        if prepared.why_not().is_none()
            && let Err(failure) = self.0.system.undo(&prepared.action, Undo::Leftovers).await
        {
            let kind = prepared.action.kind;
            tracing::warn!(%failure, %kind, "cannot clean up after an interrupted action");
        }
    }

    fn goes_on(&self, _kind: Kind) -> bool {
        self.0.goes_on
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        let (system, action) = (&self.0.system, &prepared.action);
        if !self.0.reversible.contains(&action.kind) {
            return Execution::refused(self.0.no_rollback);
        }
        run(order, |step| async move { system.undo(action, Undo::Change(&step)).await }).await
    }
}
