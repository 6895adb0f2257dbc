//! `[adapter.exec.start_alone]`: `declare-dead` for a system that recovers by a flag such as `--single`.
//!
//! The agent restarts the survivor through the gate, which appends the flag. The operator's program
//! supplies the witness, further preconditions and the verdict; its `execute` and `rollback` are not
//! called for `declare-dead`. With `first_start` and `cold_start` the same steps start a stopped cluster.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::id::{MemberId, ProposalId};
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::Instant;

use super::ExecAdapter;
use crate::action::role::{Roles, Starts};
use crate::action::{
    Action, Adapter, Description, Execution, MeasuredEffect, Observation, Order, PermitOffers,
    Plan, Precondition, Preflight, PrepareRefused, Prepared,
};
use crate::member::copies::Copies;
use crate::member::service::{MANAGERS, Service};
use crate::member::site::Site;
use crate::observe::peers::Peers;
use crate::probe::Probe;
use crate::remediations::declare::survivor;
use crate::remediations::declare::survivor::{ENDED, Survivor, can_stop, until_healthy};
use crate::remediations::table::{AdapterConfigError, Table};

/// The table `[adapter.exec.start_alone]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StartAloneTable {
    /// The directory for the copy of the survivor's data.
    forensic_dir: PathBuf,
    /// Whether one member must start alone to found the cluster.
    #[serde(default)]
    first_start: bool,
    /// Whether one member must start alone after a full stop, and the others then join it with their data.
    #[serde(default)]
    cold_start: bool,
    /// Whether every start alone gives the data a history with a new id.
    #[serde(default)]
    new_history: bool,
}

/// An `exec` adapter whose declarations the agent executes.
#[derive(Debug)]
struct StartAlone {
    new_history: bool,
    program: ExecAdapter,
    member: MemberId,
    own: Probe,
    peers: Peers,
    service: Service,
    copies: Copies,
    permits: PermitOffers,
    starts: Vec<StartKind>,
    /// The duration of the program's last `prepare`.
    prepare_took: watch::Sender<Duration>,
}

/// Wraps `program`, or names the setting that a start alone lacks.
pub(super) fn build(
    site: &Site<'_>,
    table: &Table,
    config: &StartAloneTable,
    program: ExecAdapter,
) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let refuse = |why: &str| {
        table.refuse("start_alone.forensic_dir", config.forensic_dir.display().to_string(), why)
    };
    let needs = |what: &str| refuse(&format!("a start alone also needs {what}"));
    if !program.kinds.contains(&Kind::DeclareDead) {
        return Err(needs("declare-dead in kinds"));
    }
    let service = Service::of(site, table);
    let service = service.ok_or_else(|| needs(MANAGERS))?;
    let data_dir = site.gate.directory.clone().ok_or_else(|| needs("[gate] directory"))?;
    let own = site.probe.own.clone().ok_or_else(|| needs("[probe] address"))?;
    let forensic_dir = site.path(&config.forensic_dir);
    if forensic_dir.starts_with(&data_dir) {
        return Err(refuse("it is inside [gate] directory; choose a directory outside it"));
    }
    let starts = [(config.first_start, StartKind::First), (config.cold_start, StartKind::Cold)];
    let starts: Vec<StartKind> =
        starts.into_iter().filter_map(|(is, it)| is.then_some(it)).collect();
    if let Some(kind) = starts.first().filter(|_| !program.has_readings) {
        let why = "it needs readings = true, and a program that answers `read` and `read_disk`";
        let is_first = *kind == StartKind::First;
        let key = if is_first { "start_alone.first_start" } else { "start_alone.cold_start" };
        return Err(table.refuse(key, "true", why));
    }
    Ok(Arc::new(StartAlone {
        starts,
        new_history: config.new_history,
        program,
        member: site.member.clone(),
        own,
        peers: Peers::of(site, table),
        service,
        copies: Copies::new(data_dir, forensic_dir),
        permits: site.permit_offers(),
        prepare_took: watch::Sender::default(),
    }))
}

impl StartAlone {
    fn survives(&self, action: &Action) -> bool {
        action.kind == Kind::DeclareDead && action.param("survivor") == Some(self.member.as_str())
    }

    /// Checks that the agent can stop the member, and that its gate can start it alone.
    async fn startable(&self) -> Result<String, String> {
        let setting = self.service.command_setting();
        let state = can_stop(&self.service, &self.own).await?;
        let command = self.service.command().await?;
        let member = command.behind_gate().filter(|_| command.has_alone_argument());
        let member = member.ok_or_else(|| {
            format!("put `quorate gate --config FILE --alone-argument=FLAG --` first in {setting}")
        })?;
        for launch in [&command, &member] {
            if !self.service.finds_program(launch) {
                return Err(format!("a program in {setting} is not found; correct it"));
            }
        }
        Ok(state)
    }

    /// Returns the agent's own preconditions. Fenced members may still run before the decision.
    async fn conditions(&self, action: &Action, silent: &[&str]) -> Vec<Precondition> {
        if action.kind != Kind::DeclareDead {
            return Vec::new();
        }
        let peers = self.peers.others();
        let mut conditions = survivor::silent(&peers, action, silent).await;
        if self.survives(action) {
            let room = self.copies.room().map(|()| "the forensic copy fits".to_owned());
            conditions.push(Precondition::of("copy-space", room.map_err(|why| why.to_string())));
            conditions.push(Precondition::of("startable", self.startable().await));
        }
        conditions
    }

    /// Starts the member and waits until its probe passes.
    async fn start(&self, end: Instant) -> Result<(), String> {
        self.service.start().await?;
        until_healthy(&self.service, &self.own, end, "action.execute_ms").await
    }

    /// Repeats the program's checks, unless they would use up the time for the start. They have then
    /// just passed, before the claim.
    async fn prepare_again(&self, prepared: &Prepared, order: &Order) -> Result<Prepared, String> {
        if *self.prepare_took.borrow() > order.deadline / 4 {
            return Ok(prepared.clone());
        }
        let again = self.program.prepare(&prepared.action, &prepared.plan, order.deadline);
        let again = order.within(order.deadline, again).await;
        again.map_err(|why| format!("the call `prepare`: {why}"))?.map_err(|why| why.to_string())
    }

    async fn declare(&self, prepared: &Prepared, order: &Order) -> Execution {
        let action = &prepared.action;
        if !self.survives(action) {
            return Execution::refused(format!("{} is not the survivor", self.member));
        }
        let mut again = match self.prepare_again(prepared, order).await {
            Ok(again) => again,
            Err(why) => return Execution::refused(why),
        };
        again.preconditions.extend(self.conditions(action, ENDED).await);
        if let Some(why) = again.why_not() {
            return Execution::refused(why);
        }
        let survivor =
            Survivor { service: &self.service, copies: &self.copies, permits: &self.permits };
        let silent = async {
            let peers = self.peers.others();
            survivor::silent(&peers, action, ENDED).await
        };
        let started = survivor.start_alone(order, Duration::MAX, silent, |end| self.start(end));
        match order.unless_abandoned(started).await {
            Some(Ok(((), detail))) => Execution::applied(detail),
            Some(Err(failed)) => failed,
            None => survivor.abandon().await,
        }
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Starts for StartAlone {
    fn needs(&self, start: StartKind) -> bool {
        self.starts.contains(&start)
    }

    fn begins_history(&self) -> bool {
        self.new_history
    }

    async fn follow(&self, _start: StartKind, _survivor: &MemberId) -> Result<(), String> {
        if self.service.is_starting_or_running().await {
            Ok(())
        } else {
            self.service.start().await
        }
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for StartAlone {
    fn describe(&self) -> Description {
        self.program.describe()
    }

    fn is_built_in(&self, _action: &Action) -> bool {
        false
    }

    fn roles(&self) -> Roles<'_> {
        let starts = (!self.starts.is_empty()).then_some::<&dyn Starts>(self);
        Roles { starts, ..self.program.roles() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        self.program.probe(action, deadline).await
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let begun = Instant::now();
        let mut prepared = self.program.prepare(action, plan, deadline).await?;
        self.prepare_took.send_replace(begun.elapsed());
        // A program that checks nothing stays refused.
        if !prepared.preconditions.is_empty() {
            prepared.preconditions.extend(self.conditions(action, &["dead"]).await);
        }
        Ok(prepared)
    }

    async fn preflight(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Preflight, PrepareRefused> {
        let mut preflight = self.program.preflight(action, plan, deadline).await?;
        if !preflight.preconditions.is_empty() {
            preflight.preconditions.extend(self.conditions(action, &["dead"]).await);
        }
        Ok(preflight)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        if prepared.action.kind == Kind::DeclareDead {
            return Box::pin(self.declare(prepared, order)).await;
        }
        self.program.execute(prepared, order).await
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let verdict = self.program.verify(prepared, deadline).await;
        // A program cannot measure a stopped member, and an inconclusive outcome would hold the slot.
        if verdict.effect == Effect::Inconclusive
            && self.survives(&prepared.action)
            && !self.service.is_starting_or_running().await
        {
            let difference = "the survivor does not run; see its log".to_owned();
            return MeasuredEffect { effect: Effect::Ineffective, difference, ..verdict };
        }
        verdict
    }

    fn starts_alone(&self) -> bool {
        true
    }

    async fn bytes_to_copy(&self, _action: &Action) -> Option<u64> {
        self.copies.bytes().await
    }

    fn copies(&self, kind: Kind) -> bool {
        kind == Kind::DeclareDead
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        if prepared.action.kind == Kind::DeclareDead {
            return survivor::put_back(Some(&self.service), &self.copies, order).await;
        }
        self.program.rollback(prepared, order).await
    }

    async fn verify_rollback(
        &self,
        prepared: &Prepared,
        proposal: &ProposalId,
        deadline: Duration,
    ) -> MeasuredEffect {
        if prepared.action.kind == Kind::DeclareDead {
            return survivor::verify_put_back(Some(&self.service), &self.copies, proposal).await;
        }
        self.program.verify_rollback(prepared, proposal, deadline).await
    }
}
