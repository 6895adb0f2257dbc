//! The adapter behind the names `process`, `systemd` and `service`. It only finds an action's [`Target`].

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::reading::health::MemberCondition;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Action, Observation, Parameters, PrepareRefused};
use quorate_member::service::Manager;
use quorate_member::text::list;

use super::Target;
use crate::action::role::{MemberControl, Roles};
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};
use crate::observe::agent_state::AgentState;

/// Restarts the member beside this agent, and the services that it depends on.
#[derive(Debug)]
pub struct RestartAdapter {
    /// The name that plans carry.
    pub(super) name: &'static str,
    pub(super) parameters: Parameters,
    pub(super) gaps: Vec<String>,
    /// By the kind and the target of their restart.
    pub(super) targets: BTreeMap<(Kind, String), Target>,
    /// It knows whether the member hangs.
    pub(super) agent: AgentState,
}

impl RestartAdapter {
    fn target(&self, action: &Action) -> Result<&Target, PrepareRefused> {
        let kind = action.kind;
        if !self.parameters.kinds.contains(&kind) {
            return Err(PrepareRefused::KindUnknown { kind });
        }
        self.targets.get(&(kind, action.target.to_string())).ok_or_else(|| {
            let known = list(self.targets.keys().filter(|it| it.0 == kind).map(|it| &it.1));
            action.refuse_target(format!("the targets configured for {kind}: {known}"))
        })
    }

    fn member(&self) -> Option<&Target> {
        self.targets.iter().find(|((kind, _), _)| *kind == Kind::Restart).map(|(_, it)| it)
    }
}

#[quorate_macros::async_impl]
impl Adapter for RestartAdapter {
    fn describe(&self) -> Description {
        let mut kinds = self.parameters.kinds.to_vec();
        kinds.retain(|kind| self.targets.keys().any(|it| it.0 == *kind));
        Description { gaps: self.gaps.clone(), ..Description::judging(self.name, &kinds, &[]) }
    }

    fn parameters(&self) -> Option<Parameters> {
        Some(self.parameters)
    }

    async fn restarts_member(&self, action: &Action) -> bool {
        let (Ok(target), Some(member)) = (self.target(action), self.member()) else { return false };
        match (action.kind, &target.service.manager, &member.service.manager) {
            (Kind::RestartDependency, Manager::Unit(dependency), Manager::Unit(member)) => {
                member.is_restarted_with(dependency).await
            }
            _ => false,
        }
    }

    fn roles(&self) -> Roles<'_> {
        Roles { member: self.member().map(|it| it as &dyn MemberControl), ..Roles::default() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        let look = match self.target(action) {
            Ok(target) => target.look(deadline, deadline).await.ok(),
            Err(_) => None,
        };
        Observation::of(&look.map(|it| it.witness()).unwrap_or_default())
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let Case { action, deadline, .. } = case;
        let target = self.target(action)?;
        let now = target.look(deadline, deadline).await.map_err(PrepareRefused::no_witness)?;
        let (witness, preconditions) = (now.witness(), vec![target.condition(action, &now)]);
        Ok(Assessment::new(witness, preconditions))
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let is_hung = || {
            prepared.action.kind == Kind::Restart
                && self.agent.own_health().condition() == Some(MemberCondition::Hung)
        };
        match self.target(&prepared.action) {
            Ok(target) => target.execute(prepared, order, &is_hung).await,
            Err(why) => Execution::refused(why),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        match self.target(&prepared.action) {
            Ok(target) => target.verify(prepared, deadline).await,
            Err(why) => MeasuredEffect::unmeasured(why),
        }
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("a restart has no rollback")
    }
}

#[quorate_macros::async_impl]
impl MemberControl for Target {
    fn note_answer(&self) {
        self.startup.note_answer(&self.service.manager);
    }

    async fn is_starting(&self) -> bool {
        self.service.manager.status().await.is_ok_and(|status| self.is_in_startup(&status))
    }
}
