//! `[adapter.fence]` beside a system that isolates members itself, such as QFS.
//!
//! The voted text selects the adapter: `param gate closed` means the fence, and so does the return of
//! a member whose gate is closed.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{ClusterId, ProposalId};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::failover::GATE_PARAM;
use quorate_member::primitive::{Action, Observation, Parameters, PrepareRefused};

use crate::action::role::Roles;
use crate::action::{
    Adapter, Assessment, Case, Description, Execution, MeasuredEffect, Order, Prepared, fencing,
};
use crate::observe::agent_state::AgentState;

/// Both adapters of `isolate-member` and `unisolate-member`.
#[derive(Debug)]
pub(crate) struct FenceBeside {
    pub(crate) fence: Arc<dyn Adapter>,
    pub(crate) system: Arc<dyn Adapter>,
    pub(crate) cluster: ClusterId,
    pub(crate) agent: AgentState,
}

impl FenceBeside {
    fn of(&self, action: &Action) -> &dyn Adapter {
        let is_fence = if action.kind == Kind::UnisolateMember {
            let (view, member) = (self.agent.view(), fencing::target_member(action));
            member.is_some_and(|it| view.isolations().of(&self.cluster, &it).is_some())
        } else {
            action.param(GATE_PARAM).is_some()
        };
        if is_fence { &*self.fence } else { &*self.system }
    }
}

#[quorate_macros::async_impl]
impl Adapter for FenceBeside {
    fn describe(&self) -> Description {
        let (mut both, system) = (self.fence.describe(), self.system.describe());
        both.judges.retain(|kind| system.judges.contains(kind));
        both.gaps.extend(system.gaps);
        both
    }

    fn parameters(&self) -> Option<Parameters> {
        Some(Parameters::UNTOLD)
    }

    fn is_built_in(&self, action: &Action) -> bool {
        self.of(action).is_built_in(action)
    }

    fn roles(&self) -> Roles<'_> {
        self.system.roles()
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        self.of(action).probe(action, deadline).await
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        self.of(case.action).assess(case).await
    }

    fn device_time(&self, action: &Action) -> Duration {
        self.of(action).device_time(action)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.of(&prepared.action).execute(prepared, order).await
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        self.of(&prepared.action).verify(prepared, deadline).await
    }

    fn goes_on(&self, kind: Kind) -> bool {
        self.system.goes_on(kind)
    }

    /// Only the system's isolations are ever rolled back or have a time to live.
    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        self.system.rollback(prepared, order).await
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        proposal: &ProposalId,
        deadline: Duration,
    ) -> MeasuredEffect {
        self.system.verify_rollback(prepared, proposal, deadline).await
    }
}
