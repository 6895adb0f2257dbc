//! The end of a halt that the voted text of a `run` asks for.
//!
//! It comes after this host's check, its owner's consent and its claim, and right before the command. So a host
//! whose check has failed stays halted. The halt stays ended whatever the command does, and the member is not
//! started here: that is the command's job.

use quorate_attest::agent_statement::Answer;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;

use super::{Executor, VerifiedDecision};
use crate::action::{Order, plan_of};
use crate::state::held;

impl Executor {
    /// Ends this host's halt, if `decided` is a `run` that says so.
    pub(super) async fn end_halt(
        &self,
        decided: &VerifiedDecision,
        order: &Order,
    ) -> Result<(), String> {
        if !decided.decision().proposal.ends_halt() {
            return Ok(());
        }
        if let Some(data_dir) =
            self.adapters.agent().data_dir().ok().filter(|it| held::is_halted(it))
        {
            return held::end_halt(data_dir).map_err(|why| why.to_string());
        }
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
