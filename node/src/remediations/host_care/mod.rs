//! The capability `host`: `clean-disk`, `set-limits`, `repair-network` and `restart-dependency`.
//!
//! Each is a [`Remedy`] with a goal that can be measured. An action is effective if the goal holds
//! through a stability window, and harmful if a member that worked before no longer does.
//!
//! The plans of these kinds name no rollback, and a broken network could keep its order from
//! arriving. So a reversible change is made on trial: an [undo timer](crate::remediations::undo_timer) takes it back
//! unless the agent confirms it in time.

mod dependency;
mod disk;
mod limit;
mod member;
mod network;
mod sweep;
mod trial;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::agent_statement::Effect;
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{
    Action, Observation, Parameter, Parameters, Precondition, PrepareRefused, Witness,
};
use quorate_member::table::Table;
use quorate_member::text::list;
use quorate_platform::wait::Wait;
use serde::Deserialize;

use self::member::Member;
use self::trial::Trial;
use crate::action::{
    Adapter, Assessment, Built, Case, Description, Execution, MeasuredEffect, Order, Prepared,
};
use crate::remediations::named::{OwnTargets, check_name, choose};
use crate::remediations::restart::judge::RestartJudge;
use crate::remediations::site::AgentSite;
use crate::remediations::undo_timer::UndoFile;

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::RestartDependency, Kind::CleanDisk, Kind::SetLimits, Kind::RepairNetwork],
    known: &[
        Parameter::optional(
            Kind::SetLimits,
            limit::LIMIT,
            "the limit's name, if there are several",
        ),
        Parameter::required(Kind::SetLimits, limit::VALUE, "its new value, a whole number"),
        Parameter::optional(
            Kind::RepairNetwork,
            network::DIGEST,
            "the digest of the rules to load",
        ),
    ],
    hands_on: false,
};

/// The time limit of one measurement, outside `prepare`.
const ASK: Duration = Duration::from_secs(5);
/// The pause between two measurements in the stability window.
const POLL: Duration = Duration::from_secs(1);

/// The table `[adapter.host]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct HostTable {
    #[serde(default)]
    clean: BTreeMap<String, disk::CleanTable>,
    #[serde(default)]
    limit: BTreeMap<String, limit::LimitTable>,
    network: Option<network::NetworkTable>,
    #[serde(default)]
    dependency: BTreeMap<String, dependency::DependencyTable>,
    settle_ms: Option<u64>,
    stable_ms: Option<u64>,
}

enum Change {
    /// It was made, and cannot be undone.
    Made(Execution),
    /// It is still to be made, on trial.
    OnTrial(Box<Trial>),
}

/// One way of repairing the host.
#[async_trait]
trait Remedy: Send + Sync + fmt::Debug {
    /// Takes the witness and the preconditions.
    async fn measure(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Witness, Vec<Precondition>), PrepareRefused>;

    /// Checks that the goal holds. Either side is the measurement.
    async fn is_cured(&self, action: &Action, deadline: Duration) -> Result<String, String>;

    /// Checks that this host shows the fault, which is the evidence for its observer's vote.
    async fn is_needed(&self, action: &Action, deadline: Duration) -> Result<(), String> {
        self.is_cured(action, deadline).await.map_or(Ok(()), Err)
    }

    /// Makes the change or returns it. After an error nothing has changed.
    async fn change(&self, action: &Action, order: &Order) -> Result<Change, String>;

    /// Checks that nothing in `before` was lost.
    async fn is_intact(&self, _before: &Prepared) -> Result<(), String> {
        Ok(())
    }

    /// Returns the file of its undo, if its change is made on trial.
    fn undo_file(&self) -> Option<&UndoFile> {
        None
    }
}

#[derive(Debug)]
struct HostCare {
    disk: Option<disk::Disk>,
    limits: BTreeMap<String, limit::Limit>,
    network: Option<network::Network>,
    dependencies: BTreeMap<String, dependency::Dependency>,
    member: Member,
    own: OwnTargets,
    /// The time within which the goal must be reached.
    settle: Duration,
    /// The time for which it must then hold.
    stable: Duration,
}

/// Returns whether the tables `[adapter.NAME]` let the agent clean a disk.
pub(crate) fn cleans_disks(tables: &BTreeMap<String, toml::Value>) -> bool {
    tables.get("host").is_some_and(|host| host.get("clean").is_some())
}

pub(crate) fn build(site: &AgentSite<'_>, mut table: Table) -> Built {
    let access = table.take_access(site)?;
    let config: HostTable = table.clone().read()?;
    let mut names = config.clean.keys().chain(config.limit.keys()).chain(config.dependency.keys());
    names.try_for_each(|name| check_name(&table, name))?;
    let (settle_ms, stable_ms) =
        (config.settle_ms.unwrap_or(20_000), config.stable_ms.unwrap_or(5_000));
    let window = Duration::from_millis(settle_ms.saturating_add(stable_ms));
    let has_trials = !config.limit.is_empty() || config.network.is_some();
    if window >= site.verify || (has_trials && window >= site.execute / 2) {
        let why = "with stable_ms it must be less than action.verify_ms and, for a limit or the \
                   network, less than half of action.execute_ms";
        return Err(table.refuse("settle_ms", format!("{settle_ms} + {stable_ms}"), why));
    }
    let mut care = HostCare {
        disk: disk::Disk::new(site, &table, config.clean)?,
        limits: BTreeMap::new(),
        network: config.network.map(|it| network::Network::new(site, &table, it)).transpose()?,
        dependencies: BTreeMap::new(),
        member: Member {
            probe: site.probe.own.clone(),
            judge: RestartJudge::among(&site.guarded.adapters),
        },
        own: OwnTargets::of(site),
        settle: Duration::from_millis(settle_ms),
        stable: Duration::from_millis(stable_ms),
    };
    for (name, one) in config.limit {
        let limit = limit::Limit::new(site, &table, &name, one)?;
        care.limits.insert(name, limit);
    }
    for (name, one) in config.dependency {
        care.dependencies.insert(name, dependency::Dependency::new(site, &table, &access, one)?);
    }
    let uses_tls = care.dependencies.values().any(dependency::Dependency::uses_tls);
    access.check_tls_used(uses_tls).map_err(|bad| table.refuse_access(bad))?;
    Ok(Arc::new(care))
}

impl HostCare {
    fn remedy(&self, action: &Action) -> Result<&dyn Remedy, PrepareRefused> {
        let kind = action.kind;
        match (&self.disk, &self.network) {
            (Some(disk), _) if kind == Kind::CleanDisk => {
                self.own.check(action, &["member"])?;
                Ok(disk)
            }
            (_, Some(network)) if kind == Kind::RepairNetwork => {
                self.own.check(action, &["member", "cluster"])?;
                Ok(network)
            }
            (_, _) if kind == Kind::SetLimits => {
                self.own.check(action, &["member", "dependency"])?;
                let (_, limit) = choose(self.limits.iter(), (kind, &action.params), limit::LIMIT)?;
                Ok(limit)
            }
            (_, _) if kind == Kind::RestartDependency => {
                let name = action.target.as_str().strip_prefix("dependency:");
                match name.and_then(|name| self.dependencies.get(name)) {
                    Some(dependency) => Ok(dependency),
                    None => Err(action.refuse_target(format!(
                        "[adapter.host.dependency] has {}",
                        list(self.dependencies.keys())
                    ))),
                }
            }
            (_, _) => Err(PrepareRefused::KindUnknown { kind }),
        }
    }

    /// Checks once that the goal holds and that the member is no worse off.
    async fn is_well(&self, remedy: &dyn Remedy, before: &Prepared) -> Result<String, String> {
        let fact = remedy.is_cured(&before.action, ASK).await?;
        self.member.still_works(before, ASK).await?;
        Ok(fact)
    }

    /// Waits until all is well, and checks that it stays so for `stable`.
    async fn becomes_well(
        &self,
        remedy: &dyn Remedy,
        before: &Prepared,
        stable: Duration,
    ) -> Result<String, String> {
        let settling = Wait::at_most(self.settle, POLL / 2);
        let mut fact = settling.retry(|| self.is_well(remedy, before)).await?;
        let window = Wait::at_most(stable, POLL);
        while window.again().await {
            let again = self.is_well(remedy, before).await;
            fact = again.map_err(|why| format!("it did not last: {why}"))?;
        }
        Ok(fact)
    }

    async fn act(&self, prepared: &Prepared, order: &Order) -> Result<Execution, String> {
        let action = &prepared.action;
        let remedy = self.remedy(action).map_err(|why| why.to_string())?;
        let now = self.prepare(action, &prepared.plan, ASK).await;
        if let Some(why) = now.map_err(|why| why.to_string())?.why_not() {
            return Err(why);
        }
        match remedy.change(action, order).await? {
            Change::Made(execution) => Ok(execution),
            Change::OnTrial(trial) => {
                let confirm = self.becomes_well(remedy, prepared, self.stable);
                Ok(trial.run(order, async { confirm.await.map(drop) }).await)
            }
        }
    }

    async fn judge(&self, remedy: &dyn Remedy, before: &Prepared) -> (Effect, String) {
        if let Some(Err(why)) = remedy.undo_file().map(trial::is_over) {
            return (Effect::Harmful, why);
        }
        // A trial has had its stability window.
        let stable = if remedy.undo_file().is_some() { Duration::ZERO } else { self.stable };
        match self.becomes_well(remedy, before, stable).await {
            Ok(fact) => match remedy.is_intact(before).await {
                Ok(()) => (Effect::Effective, fact),
                Err(loss) => (Effect::Harmful, loss),
            },
            Err(why) => match self.member.still_works(before, ASK).await {
                Ok(()) => (Effect::Ineffective, why),
                Err(harm) => (Effect::Harmful, harm),
            },
        }
    }
}

#[quorate_macros::async_impl]
impl Adapter for HostCare {
    fn describe(&self) -> Description {
        let configured = [
            (Kind::RestartDependency, !self.dependencies.is_empty()),
            (Kind::CleanDisk, self.disk.is_some()),
            (Kind::SetLimits, !self.limits.is_empty()),
            (Kind::RepairNetwork, self.network.is_some()),
        ];
        let kinds: Vec<Kind> = configured.iter().filter(|it| it.1).map(|it| it.0).collect();
        let blind = "the member has no probe, so harm to it goes unnoticed";
        let gaps = self.member.probe.is_none().then(|| blind.to_owned()).into_iter().collect();
        Description { system: "host".into(), judges: kinds.clone(), kinds, gaps }
    }

    fn check_params(&self, kind: Kind, params: &[Param]) -> Result<(), PrepareRefused> {
        if params.iter().any(|param| param.key.as_str() == limit::LIMIT) {
            choose(self.limits.iter(), (kind, params), limit::LIMIT)?;
        }
        Ok(())
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        let measured = match self.remedy(action) {
            Ok(remedy) => remedy.measure(action, deadline).await.ok(),
            Err(_) => None,
        };
        Observation::of(&measured.unwrap_or_default().0)
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let Case { action, deadline, .. } = case;
        let remedy = self.remedy(action)?;
        // A vote has `deadline` in all, and a member that hangs must not use it up.
        let each = deadline / 3;
        let (measured, member) =
            tokio::join!(remedy.measure(action, deadline), self.member.before(action, each));
        let (own, mut preconditions) = measured?;
        let witness = member.merged(&own);
        if let Some(file) = remedy.undo_file() {
            let is_over = trial::is_over(file).map(|()| "no undo is pending".to_owned());
            preconditions.push(Precondition::of("no-undo-pending", is_over));
        }
        Ok(Assessment::new(witness, preconditions))
    }

    async fn is_needed(&self, action: &Action, deadline: Duration) -> Result<(), String> {
        let remedy = self.remedy(action).map_err(|why| why.to_string())?;
        remedy.is_needed(action, deadline / 3).await
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let acted = Box::pin(self.act(prepared, order)).await;
        acted.unwrap_or_else(Execution::refused)
    }

    async fn verify(&self, prepared: &Prepared, _deadline: Duration) -> MeasuredEffect {
        let (effect, difference) = match self.remedy(&prepared.action) {
            Ok(remedy) => Box::pin(self.judge(remedy, prepared)).await,
            Err(why) => (Effect::Inconclusive, why.to_string()),
        };
        let now = self.prepare(&prepared.action, &prepared.plan, ASK).await;
        MeasuredEffect { effect, after: now.map(|now| now.witness).unwrap_or_default(), difference }
    }

    async fn clean_up(&self, prepared: &Prepared) {
        if let Some(file) = self.remedy(&prepared.action).ok().and_then(Remedy::undo_file) {
            trial::end(file).await;
        }
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        Execution::refused("a change that fails is undone at once")
    }
}
