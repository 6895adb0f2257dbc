//! The adapter of a guarded system. It passes each action to the procedure for its kind.

use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::ProposalId;
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_member::peers::Peers;
use quorate_member::primitive::system::System;
use quorate_member::primitive::{Action, Observation, PrepareRefused};
use quorate_member::table::Table;

use super::ban::BanProcedure;
use super::declare::{Declaration, Restores};
use super::failover;
use super::operation::OwnProcedure;
use super::site::AgentSite;
use crate::action::role::Roles;
use crate::action::{
    Adapter, Assessment, Built, Case, Description, Execution, MeasuredEffect, Order, PermitOffers,
    Permits, Prepared,
};
use crate::observe::agent_state::AgentState;

#[derive(Debug)]
struct SystemAdapter {
    system: System,
    procedures: Vec<(Description, Arc<dyn Adapter>)>,
}

/// Returns the adapter of the system of `table`: the procedure for each group of primitives that it has.
pub(crate) fn configured(site: &AgentSite<'_>, table: &Table, mut system: System) -> Built {
    let restores = system.alone.as_ref().is_some_and(|it| it.settings.restored_log_bytes.is_some());
    let snapshots = system.snapshots.clone();
    let restores =
        if restores { Restores::beside(site, table, snapshots)? } else { Restores::default() };
    let mut procedures = own_procedures(&mut system, &site.guarded.agent, site.permits, restores);
    if let Some(bans) = system.bans.take() {
        procedures.push(BanProcedure::adapter(bans, Peers::of(site, table)));
    }
    if let Some(group) = system.replication.take() {
        procedures.push(failover::promoter(site, table, group)?);
    }
    Ok(combine(system, procedures))
}

/// Returns the adapter for the declaration and the own actions of a system outside any agent.
pub fn standalone(mut system: System, permits: &Permits) -> Arc<dyn Adapter> {
    let procedures =
        own_procedures(&mut system, &AgentState::default(), permits, Restores::default());
    combine(system, procedures)
}

fn own_procedures(
    system: &mut System,
    agent: &AgentState,
    permits: &Permits,
    restores: Restores,
) -> Vec<Arc<dyn Adapter>> {
    let mut procedures = Vec::<Arc<dyn Adapter>>::new();
    if let Some(alone) = system.alone.take() {
        let (agent, permits) = (agent.clone(), PermitOffers::new(permits.clone()));
        procedures.push(Arc::new(Declaration { alone, agent, permits, restores, program: None }));
    }
    if let Some(actions) = system.actions.take() {
        procedures.push(Arc::new(OwnProcedure(actions)));
    }
    procedures
}

/// Returns the adapter that has the roles of `system`, and executes with `procedures`.
pub(super) fn combine(system: System, procedures: Vec<Arc<dyn Adapter>>) -> Arc<dyn Adapter> {
    let procedures =
        procedures.into_iter().map(|procedure| (procedure.describe(), procedure)).collect();
    Arc::new(SystemAdapter { system, procedures })
}

impl SystemAdapter {
    fn of(&self, kind: Kind) -> Result<&dyn Adapter, PrepareRefused> {
        let found = self.procedures.iter().find(|(about, _)| about.kinds.contains(&kind));
        found.map(|(_, procedure)| &**procedure).ok_or(PrepareRefused::KindUnknown { kind })
    }

    fn all(&self) -> impl Iterator<Item = &dyn Adapter> {
        self.procedures.iter().map(|(_, procedure)| &**procedure)
    }
}

#[quorate_macros::async_impl]
impl Adapter for SystemAdapter {
    fn describe(&self) -> Description {
        let mut all = Description::judging(self.system.name, &[], self.system.gaps);
        for (one, _) in &self.procedures {
            if all.system.is_empty() {
                all.system.clone_from(&one.system);
            }
            all.kinds.extend(&one.kinds);
            all.judges.extend(&one.judges);
            all.gaps.extend_from_slice(&one.gaps);
        }
        all
    }

    fn check_params(&self, kind: Kind, params: &[Param]) -> Result<(), PrepareRefused> {
        self.of(kind).map_or(Ok(()), |procedure| procedure.check_params(kind, params))
    }

    async fn is_needed(&self, action: &Action, deadline: Duration) -> Result<(), String> {
        self.of(action.kind).map_err(|why| why.to_string())?.is_needed(action, deadline).await
    }

    fn is_built_in(&self, action: &Action) -> bool {
        self.of(action.kind).is_ok_and(|procedure| procedure.is_built_in(action))
    }

    async fn restarts_member(&self, action: &Action) -> bool {
        let Ok(procedure) = self.of(action.kind) else { return false };
        procedure.restarts_member(action).await
    }

    fn roles(&self) -> Roles<'_> {
        let system = &self.system;
        let own = Roles {
            cluster: system.cluster.as_deref(),
            detector: system.detector.as_deref(),
            reader: system.reader.as_deref(),
            starts: system.starts.as_deref(),
            chain: system.chain.as_deref(),
            others: system.others.as_ref(),
            rehearsal: system.rehearsal.as_deref(),
            snapshots: system.snapshots.as_ref(),
            joins: system.joins.clone(),
            restarts: system.restarts.as_deref(),
            ..Roles::default()
        };
        self.all().fold(own, |roles, procedure| roles.or(procedure.roles()))
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        // A playbook may measure the system for a kind that another adapter executes.
        match self.of(action.kind).ok().or_else(|| self.all().next()) {
            Some(procedure) => procedure.probe(action, deadline).await,
            None => Observation::default(),
        }
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        self.of(case.action.kind)?.assess(case).await
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        match self.of(prepared.action.kind) {
            Ok(procedure) => procedure.execute(prepared, order).await,
            Err(unknown) => Execution::refused(unknown),
        }
    }

    async fn reapply(&self, prepared: &Prepared, order: &Order) -> Execution {
        match self.of(prepared.action.kind) {
            Ok(procedure) => procedure.reapply(prepared, order).await,
            Err(unknown) => Execution::refused(unknown),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        match self.of(prepared.action.kind) {
            Ok(procedure) => procedure.verify(prepared, deadline).await,
            Err(unknown) => MeasuredEffect::unmeasured(unknown),
        }
    }

    async fn clean_up(&self, prepared: &Prepared) {
        if let Ok(procedure) = self.of(prepared.action.kind) {
            procedure.clean_up(prepared).await;
        }
    }

    fn goes_on(&self, kind: Kind) -> bool {
        self.of(kind).is_ok_and(|procedure| procedure.goes_on(kind))
    }

    fn starts_alone(&self, action: &Action) -> bool {
        self.of(action.kind).is_ok_and(|procedure| procedure.starts_alone(action))
    }

    fn copies(&self, kind: Kind) -> bool {
        self.of(kind).is_ok_and(|procedure| procedure.copies(kind))
    }

    async fn bytes_to_copy(&self, action: &Action) -> Option<u64> {
        self.of(action.kind).ok()?.bytes_to_copy(action).await
    }

    async fn while_waiting(&self, action: &Action, proposal: ProposalId, within: Duration) {
        if let Ok(procedure) = self.of(action.kind) {
            procedure.while_waiting(action, proposal, within).await;
        }
    }

    fn device_time(&self, action: &Action) -> Duration {
        self.of(action.kind).map_or(Duration::ZERO, |procedure| procedure.device_time(action))
    }

    fn progress(&self) -> Option<String> {
        self.all().find_map(Adapter::progress)
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        match self.of(prepared.action.kind) {
            Ok(procedure) => procedure.rollback(prepared, order).await,
            Err(unknown) => Execution::refused(unknown),
        }
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        proposal: &ProposalId,
        deadline: Duration,
    ) -> MeasuredEffect {
        match self.of(prepared.action.kind) {
            Ok(procedure) => procedure.verify_rollback(prepared, proposal, deadline).await,
            Err(unknown) => MeasuredEffect::unmeasured(unknown),
        }
    }
}
