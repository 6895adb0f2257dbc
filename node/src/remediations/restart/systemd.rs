//! `systemd`: `restart` of the member's unit and `restart-dependency` of what it needs, over D-Bus.
//!
//! Witness: `ActiveState`, `MainPID`, `ExecMainStartTimestamp`, `NRestarts`, and whether a probe is
//! answered. A queued job proves nothing: a restart is effective if a new process lasts through the
//! stability window and answers. `active` may be a crash loop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::reading::health::MemberCondition;
use quorate_attest::remediation::Kind;
use serde::Deserialize;
use tokio::time::Instant;
use zbus::OwnedObjectPath;

use crate::action::role::{MemberControl, Roles};
use crate::action::{
    Action, Adapter, ConditionResult, Description, Execution, Halted, MeasuredEffect, Observation,
    Order, Parameters, Plan, Precondition, PrepareRefused, Prepared, Witness,
};
use crate::host::procfs;
use crate::member::site::Site;
use crate::member::startup::{StartWait, Startup};
use crate::member::systemd_bus::{
    BusFailed, CALL, State, call, connect, reset_failed, restart_reaches, within,
};
use crate::member::systemd_unit::{MemberUnit, system_bus};
use crate::member::text::list;
use crate::member::wait::Wait;
use crate::observe::agent_state::AgentState;
use crate::probe::Probe;
use crate::remediations::table::{AdapterConfigError, Table};

pub(crate) const PARAMETERS: Parameters = Parameters::none(&KINDS);
const KINDS: [Kind; 2] = [Kind::Restart, Kind::RestartDependency];
const POLL: Duration = Duration::from_millis(100);
/// The time limit of a probe of the unit.
const LOOK: Duration = Duration::from_secs(3);
/// The time that a hung member gets to shut down. Its unit might wait for many minutes.
const HUNG_GRACE: Duration = Duration::from_secs(10);

/// A service that the member depends on: a table `[adapter.systemd.dependency.NAME]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct DependencyConfig {
    unit: String,
    probe: Option<String>,
}

/// The units: the table `[adapter.systemd]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct SystemdConfig {
    /// D-Bus address of the manager; the system bus if it is not given.
    #[serde(default = "system_bus")]
    address: String,
    unit: Option<String>,
    #[serde(default)]
    dependency: BTreeMap<String, DependencyConfig>,
    /// Milliseconds within which a restarted unit must be active and answer.
    #[serde(default = "crate::host::number::<30_000>")]
    start_ms: u64,
    /// Milliseconds for which it then must stay so.
    #[serde(default = "crate::host::number::<30_000>")]
    stable_ms: u64,
}

#[derive(Debug, Clone)]
struct Unit {
    name: String,
    probe: Option<Probe>,
}

pub(crate) fn build(
    site: &Site<'_>,
    mut table: Table,
) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let access = table.take_access(site)?;
    let config: SystemdConfig = table.clone().read()?;
    if config.unit.is_none() && config.dependency.is_empty() {
        return Err(table.refuse("unit", "", "neither a unit nor a dependency is named"));
    }
    let mut units = BTreeMap::new();
    if let Some(name) = config.unit {
        let unit = Unit { name, probe: site.probe.own.clone() };
        units.insert(format!("member:{}", site.member), unit);
    }
    let mut uses_tls = false;
    for (name, DependencyConfig { unit, probe }) in config.dependency {
        let parse = |probe: String| {
            probe
                .parse::<Probe>()
                .map_err(|why| table.refuse("dependency.probe", probe, format!("{why}")))
        };
        let probe = probe.map(parse).transpose()?.map(|probe| probe.with(&access));
        uses_tls |= probe.as_ref().is_some_and(Probe::uses_tls);
        units.insert(format!("dependency:{name}"), Unit { name: unit, probe });
    }
    access.check_tls_used(uses_tls).map_err(|bad| table.refuse_access(bad))?;
    if let Some(unit) = units.values().find(|unit| !unit.name.ends_with(".service")) {
        return Err(table.refuse(
            "unit",
            &unit.name,
            "only a .service unit has a process to monitor",
        ));
    }
    let (start, stable) = (config.start_ms, config.stable_ms);
    if !site.covers(start, stable) {
        let why =
            format!("with stable_ms it is longer than action.verify_ms = {}", site.verify_ms());
        return Err(table.refuse("start_ms", format!("{start} + {stable}"), why));
    }
    Ok(Arc::new(SystemdAdapter {
        agent: table.guarded().agent,
        address: config.address,
        units,
        startup: Startup::new(config.start_ms),
        stable: Duration::from_millis(config.stable_ms),
    }))
}

#[derive(Debug)]
struct SystemdAdapter {
    agent: AgentState,
    address: String,
    units: BTreeMap<String, Unit>,
    startup: Startup,
    stable: Duration,
}

impl SystemdAdapter {
    fn unit(&self, action: &Action) -> Result<&Unit, PrepareRefused> {
        if !matches!(action.kind, Kind::Restart | Kind::RestartDependency) {
            return Err(PrepareRefused::KindUnknown { kind: action.kind });
        }
        let target = action.target.to_string();
        let fits = |it: &&String| it.starts_with("member:") == (action.kind == Kind::Restart);
        self.units.get(&target).filter(|_| fits(&&target)).ok_or_else(|| {
            let known = list(self.units.keys().filter(fits));
            action.refuse_target(format!("the targets configured for {}: {known}", action.kind))
        })
    }

    async fn look(&self, unit: &Unit) -> Result<State, BusFailed> {
        let state = self.state(unit).await?;
        let answers = match &unit.probe {
            None => None,
            Some(probe) => Some(probe.read(LOOK).await),
        };
        Ok(State { answers, ..state })
    }

    /// Reads the unit's state from the manager, without probing the unit.
    async fn state(&self, unit: &Unit) -> Result<State, BusFailed> {
        within(CALL, State::of(&self.address, &unit.name)).await
    }

    /// Queues a job that restarts or stops the unit.
    async fn job(&self, method: &str, unit: &Unit) -> Result<OwnedObjectPath, BusFailed> {
        let bus = connect(&self.address).await?;
        if method == "RestartUnit" {
            reset_failed(&bus, &unit.name).await;
        }
        call(&bus, method, &(unit.name.as_str(), "replace")).await
    }

    fn member_unit(&self) -> Option<&Unit> {
        self.units.iter().find(|(target, _)| target.starts_with("member:")).map(|(_, unit)| unit)
    }

    /// Returns whether systemd is still starting the member's unit, or its process is in its startup.
    fn is_in_startup(&self, state: &State) -> bool {
        let process = i32::try_from(state.pid).ok().and_then(procfs::alive);
        (state.active == "activating" && state.job != 0)
            || process.is_some_and(|running| self.startup.lasts(running))
    }

    /// A restart is due if it is planned, or if the unit does not work although its startup is over.
    fn condition(&self, action: &Action, unit: &Unit, state: &State) -> Precondition {
        let (name, held, why) = if action.restarts_despite_answers() {
            ("planned", ConditionResult::Yes, "")
        } else if state.works() {
            ("not-working", ConditionResult::No, " works")
        } else if action.kind == Kind::Restart && self.is_in_startup(state) {
            ("not-working", ConditionResult::No, " is still starting")
        } else {
            ("not-working", ConditionResult::Yes, "")
        };
        Precondition { name: name.into(), held, fact: format!("{}{why}: it is {state}", unit.name) }
    }

    /// systemd knows its own processes: a loaded unit that had one and is inactive without has stopped.
    /// One that had none says nothing of a member that was started by hand, and a job that was queued has
    /// not stopped it yet.
    async fn halt(&self, unit: &Unit, deadline: Duration) -> Result<Halted, BusFailed> {
        let wait = Wait::at_most(deadline, POLL);
        let (mut asked, mut ran) = (false, false);
        loop {
            let now = self.state(unit).await?;
            ran |= now.pid != 0;
            if now.pid == 0 && matches!(now.active.as_str(), "inactive" | "failed") {
                let why = || format!("{} is {}, and was not seen to run", unit.name, now.active);
                return Ok(if ran { Halted::Stopped } else { Halted::Ended(why()) });
            }
            if !asked {
                tracing::warn!(unit = unit.name, "it is tombstoned and runs: it is stopped");
                within(CALL, self.job("StopUnit", unit)).await?;
                asked = true;
            }
            if !wait.again().await {
                return Ok(Halted::Runs(format!("{} is {now}", unit.name)));
            }
        }
    }

    async fn run(&self, unit: &Unit, prepared: &Prepared, order: &Order) -> Execution {
        let begin = Instant::now();
        let now = match within(order.deadline, self.look(unit)).await {
            Ok(now) => now,
            Err(failed) => return Execution::refused(failed.text()),
        };
        // Proof by what runs: another start than the one of the witness.
        if now.works() && prepared.witness.get("started").value() != Some(&now.started.to_string())
        {
            return Execution::new(
                Answer::AlreadyApplied,
                format!("{} is already {now}", unit.name),
            );
        }
        let condition = self.condition(&prepared.action, unit, &now);
        if !condition.holds() {
            return Execution::refused(condition.fact);
        }
        let left = match order.after_checks(begin.elapsed().saturating_sub(LOOK)) {
            Ok(rest) => rest.deadline,
            Err(refusal) => return refusal,
        };
        let is_hung = now.pid != 0 && prepared.action.kind == Kind::Restart && self.is_hung();
        match order.within(left, self.job("RestartUnit", unit)).await {
            Ok(Ok(job)) => {
                if is_hung {
                    let kill = self.kill_after(unit, now.pid, HUNG_GRACE.min(left / 2));
                    let rest = order.deadline.saturating_sub(begin.elapsed());
                    let _is_late = order.within(rest, Box::pin(kill)).await.is_err();
                }
                Execution::applied(format!("systemd queued the job {}", job.as_str()))
            }
            Ok(Err(BusFailed::Refused(why))) => Execution::failed(why),
            Ok(Err(BusFailed::Silent(why))) => Execution::unknown(why),
            Err(why) => Execution::unknown(why),
        }
    }

    fn is_hung(&self) -> bool {
        self.agent.own_health().condition() == Some(MemberCondition::Hung)
    }

    /// Kills the unit if its process `pid` still hangs after `grace`.
    async fn kill_after(&self, unit: &Unit, pid: u32, grace: Duration) {
        let wait = Wait::at_most(grace, POLL);
        while self.state(unit).await.is_ok_and(|now| now.pid == pid && now.is_changing()) {
            if !wait.again().await {
                let (address, name) = (self.address.clone(), unit.name.clone());
                let unit = MemberUnit { address, name, agent_dir: None };
                // The stop may have woken it, so that it now saves its data.
                if self.is_hung() {
                    unit.kill().await;
                }
                return;
            }
        }
    }

    /// Waits for another start that works, then for the stability window. A job that is still under way
    /// proves neither: it may stop and start the unit after whatever is said now (*single-effect*).
    async fn stays(
        &self,
        unit: &Unit,
        before: &Witness,
        deadline: Duration,
    ) -> Result<(Effect, State, String), String> {
        let last = Instant::now() + deadline;
        let mut starting = StartWait::new(self.startup.limit, self.stable, deadline);
        let first = loop {
            starting.check();
            let now = self.look(unit).await.map_err(BusFailed::text)?;
            let begin = starting.end(i32::try_from(now.pid).ok());
            let other = before.get("started").value() != Some(&now.started.to_string());
            // A member that is loading its data answers, but does not confirm its health yet.
            let is_loading = match unit.probe.as_ref().filter(|_| other && now.works()) {
                Some(probe) => Instant::now() < begin && !probe.confirms_health(LOOK).await,
                None => false,
            };
            if other && now.works() && !is_loading {
                break now;
            }
            if Instant::now() >= begin && !now.is_changing() && !is_loading {
                let broke =
                    before.get("active").value() == Some("active") && now.active != "active";
                let effect = if broke { Effect::Harmful } else { Effect::Ineffective };
                let why =
                    if other { "does not work after its restart" } else { "was not restarted" };
                return Ok((effect, now, format!("{} {why}", unit.name)));
            }
            if !Wait::until(last, POLL).again().await {
                let why = format!("systemd is still restarting {}, which is {now}", unit.name);
                return Ok((Effect::Inconclusive, now, why));
            }
        };
        let end = Instant::now() + self.stable;
        if end > last {
            let why = "the unit works, but too little time is left for the stability window";
            return Ok((Effect::Inconclusive, first, why.to_owned()));
        }
        loop {
            let now = self.look(unit).await.map_err(BusFailed::text)?;
            let same =
                (now.pid, now.started, now.restarts) == (first.pid, first.started, first.restarts);
            if !same || !now.works() {
                let why = format!("{} is not stable: it was {first}; now it is {now}", unit.name);
                return Ok((Effect::Ineffective, now, why));
            }
            if !Wait::until(end, POLL).again().await {
                if let Some(probe) = &unit.probe
                    && let Some(why) = probe.examine(LOOK).await.warning
                {
                    let why = format!("it runs, but its health cannot be checked: {why}");
                    return Ok((Effect::Ineffective, now, why));
                }
                let why = format!("process {} since {}", now.pid, now.started);
                return Ok((Effect::Effective, now, why));
            }
        }
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for SystemdAdapter {
    fn describe(&self) -> Description {
        let has = |prefix: &str| self.units.keys().any(|target| target.starts_with(prefix));
        let kinds = [(Kind::Restart, "member:"), (Kind::RestartDependency, "dependency:")];
        let kinds: Vec<_> =
            kinds.into_iter().filter(|(_, prefix)| has(prefix)).map(|(kind, _)| kind).collect();
        let mut gaps =
            vec!["a queued job cannot be fenced; systemd may also act by itself".to_owned()];
        let blind = self.units.iter().filter(|(_, unit)| unit.probe.is_none());
        gaps.extend(
            blind.map(|(target, _)| {
                format!("{target} has no probe: only its active state is checked")
            }),
        );
        Description { system: "systemd".into(), judges: kinds.clone(), kinds, gaps }
    }

    async fn restarts_member(&self, action: &Action) -> bool {
        let (Ok(unit), Some(member)) = (self.unit(action), self.member_unit()) else {
            return false;
        };
        // systemd passes a restart on only to a unit that runs.
        action.kind == Kind::RestartDependency
            && !self.state(member).await.is_ok_and(|state| state.is_at_rest())
            && within(CALL, restart_reaches(&self.address, &unit.name, &member.name))
                .await
                .unwrap_or(true)
    }

    fn roles(&self) -> Roles<'_> {
        Roles { member: Some(self), ..Roles::default() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        let Ok(unit) = self.unit(action) else { return Observation { signals: BTreeMap::new() } };
        let witness = within(deadline, self.look(unit)).await.map(|state| state.witness());
        Observation::of(&witness.unwrap_or_default())
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        let unit = self.unit(action)?;
        let state = within(deadline, self.look(unit)).await;
        let state = state.map_err(|failed| PrepareRefused::NoWitness { why: failed.text() })?;
        let (witness, preconditions) =
            (state.witness(), vec![self.condition(action, unit, &state)]);
        Ok(Prepared { action: action.clone(), plan: plan.clone(), witness, preconditions })
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        match self.unit(&prepared.action) {
            Ok(unit) => self.run(unit, prepared, order).await,
            Err(why) => Execution::refused(why),
        }
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        let unit = match self.unit(&prepared.action) {
            Ok(unit) => unit,
            Err(why) => return MeasuredEffect::unmeasured(why),
        };
        match self.stays(unit, &prepared.witness, deadline).await {
            Ok((effect, state, difference)) => {
                MeasuredEffect { effect, after: state.witness(), difference }
            }
            Err(why) => MeasuredEffect::unmeasured(why),
        }
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("a restart has no rollback")
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl MemberControl for SystemdAdapter {
    fn note_answer(&self) {
        self.startup.note_answer();
    }

    async fn is_starting(&self) -> bool {
        let Some(unit) = self.member_unit() else { return false };
        self.state(unit).await.is_ok_and(|state| self.is_in_startup(&state))
    }

    async fn stop_member(&self, deadline: Duration) -> Halted {
        let Some(unit) = self.member_unit() else {
            return Halted::Unknown("[adapter.systemd] names no unit for the member".to_owned());
        };
        match self.halt(unit, deadline).await {
            Ok(halted) => halted,
            Err(failed) => Halted::Unknown(format!("{}: {}", unit.name, failed.text())),
        }
    }
}
