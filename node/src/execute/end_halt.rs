//! The end of a halt that the voted text of a `run` asks for.
//!
//! It comes after this host's check, its owner's consent and its claim, and right before the command. So a host
//! whose check has failed stays halted. So does one whose command fails or is interrupted: the hold returns, and a
//! mode is imposed again. The member is not started here, which is the command's job.

use futures::future::BoxFuture;
use quorate_attest::agent_statement::Answer;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;

use super::{Executor, VerifiedDecision};
use crate::action::{Execution, Order, plan_of};
use crate::state::held::LiftedHalt;

impl Executor {
    /// Executes `command`, and ends this host's halt with its success if `decided` is a `run` that says so.
    pub(super) async fn ending_halt(
        &self,
        (decided, order): (&VerifiedDecision, &Order),
        command: BoxFuture<'_, Execution>,
    ) -> Execution {
        if !decided.decision().proposal.ends_halt() {
            return command.await;
        }
        let lifted = match self.lift_halt(order).await {
            Ok(lifted) => lifted,
            Err(why) => {
                return Execution::failed(format!(
                    "cannot end the halt, so nothing has run: {why}"
                ));
            }
        };
        // Dropping `lifted` puts the halt back, so that also happens if this future is dropped during the command.
        let execution = command.await;
        match lifted.filter(|_| execution.answer == Answer::Applied).map(LiftedHalt::end) {
            Some(Err(why)) => {
                Execution::failed(format!("the command has run, but the halt stays: {why}"))
            }
            Some(Ok(())) | None => execution,
        }
    }

    /// Lifts the hold of a halt, or else switches its modes off.
    async fn lift_halt(&self, order: &Order) -> Result<Option<LiftedHalt>, String> {
        let lifted = self.adapters.agent().data_dir().map_or(Ok(None), LiftedHalt::begin);
        match lifted.map_err(|why| why.to_string())? {
            None => Box::pin(self.end_modes(order)).await.map(|()| None),
            lifted @ Some(_) => Ok(lifted),
        }
    }

    async fn end_modes(&self, order: &Order) -> Result<(), String> {
        let view = self.view.borrow().clone();
        let Some(line) = view.history().and_then(|log| log.charter().cluster(&self.cluster)) else {
            return Ok(());
        };
        let in_force = view.imposed().in_force(&self.cluster, self.clock.now());
        let modes =
            in_force.filter(|it| it.action.kind == Kind::Halt && it.agents.contains(&self.name));
        for halt in Vec::from_iter(modes) {
            let params = halt.action.params.iter().filter(|it| it.key.as_str() == "mode").cloned();
            let (kind, target) = (Kind::Resume, halt.action.target.clone());
            let resume = Action { kind, target, params: params.collect() };
            let adapter =
                self.adapters.named_by(&line.adapter, kind).map_err(|why| why.to_string())?;
            let plan = plan_of(&line.adapter, &resume);
            let prepared = adapter.prepare(&resume, &plan, self.deadlines.measure).await;
            let ended = adapter.execute(&prepared.map_err(|why| why.to_string())?, order).await;
            if !matches!(ended.answer, Answer::Applied | Answer::AlreadyApplied) {
                return Err(ended.detail);
            }
        }
        Ok(())
    }
}
