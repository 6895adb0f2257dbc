//! `restart-dependency` by a configured command, for a service that systemd does not run.

use std::time::Duration;

use quorate_member::host::program::Program;
use quorate_member::primitive::{Action, Measure, Precondition, PrepareRefused, Witness};
use quorate_member::probe::Probe;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::Access;
use serde::Deserialize;

use super::{ASK, Change, Remedy};
use crate::action::{Order, Prepared};
use crate::remediations::site::AgentSite;

const COUNT: &str = "count";

/// A table `[adapter.host.dependency.NAME]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DependencyTable {
    restart: Vec<String>,
    probe: String,
    check: Option<Vec<String>>,
    count: Option<Vec<String>>,
}

#[derive(Debug)]
pub(super) struct Dependency {
    restart: Program,
    probe: Probe,
    /// Succeeds while the service is usable, which an answer to the probe does not prove.
    check: Option<Program>,
    /// Prints a number that a restart must not lower.
    count: Option<Program>,
}

impl Dependency {
    pub(super) fn new(
        site: &AgentSite<'_>,
        table: &Table,
        access: &Access,
        config: DependencyTable,
    ) -> Result<Self, AdapterConfigError> {
        let command = |key, words: &[String]| Program::configured(site, table, key, words);
        let probe = config.probe.parse::<Probe>();
        let probe = probe
            .map_err(|why| table.refuse("dependency.probe", &config.probe, why.to_string()))?;
        Ok(Self {
            restart: command("dependency.restart", &config.restart)?,
            probe: probe.with(access),
            check: config.check.map(|words| command("dependency.check", &words)).transpose()?,
            count: config.count.map(|words| command("dependency.count", &words)).transpose()?,
        })
    }

    pub(super) fn uses_tls(&self) -> bool {
        self.probe.uses_tls()
    }

    async fn count(&self, action: &Action, deadline: Duration) -> Option<u64> {
        self.count.as_ref()?.about(action).value(deadline).await.ok()?.parse().ok()
    }
}

#[quorate_macros::async_impl]
impl Remedy for Dependency {
    async fn measure(
        &self,
        action: &Action,
        deadline: Duration,
    ) -> Result<(Witness, Vec<Precondition>), PrepareRefused> {
        let (state, count) =
            tokio::join!(self.is_cured(action, deadline / 3), self.count(action, deadline / 3));
        let works = Measure::Value(if state.is_ok() { "yes" } else { "no" }.into());
        let count = count.map_or(Measure::Unreachable, |count| Measure::Value(count.to_string()));
        let broken = state.map_or_else(Ok, Err);
        let witness = Witness::default().with("works", works).with(COUNT, count);
        Ok((witness, vec![Precondition::of("not-working", broken)]))
    }

    async fn is_cured(&self, action: &Action, deadline: Duration) -> Result<String, String> {
        if !Box::pin(self.probe.confirms_health(deadline)).await {
            return Err(format!("{} fails its probe", action.target));
        }
        if let Some(check) = &self.check {
            check.about(action).succeeds(deadline).await?;
        }
        Ok(format!("{} works", action.target))
    }

    async fn change(&self, action: &Action, order: &Order) -> Result<Change, String> {
        // A slow answer must not cost a working service a restart.
        if let Ok(works) = self.is_cured(action, ASK).await {
            return Err(works);
        }
        Ok(Change::Made(self.restart.about(action).perform(&order.step()).await.into()))
    }

    async fn is_intact(&self, before: &Prepared) -> Result<(), String> {
        let was = before.witness.get(COUNT).value().and_then(|count| count.parse::<u64>().ok());
        let Some(was) = was else { return Ok(()) };
        match self.count(&before.action, ASK).await {
            Some(now) if now >= was => Ok(()),
            Some(now) => Err(format!("its count fell from {was} to {now}")),
            None => Err(format!("its count was {was}, and can no longer be read")),
        }
    }
}
