//! Takes one round of measurements from Prometheus, commands, adapters and the host.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::id::{AdapterName, MemberId};
use quorate_member::host::join::join_all;
use quorate_member::host::simulated;
use quorate_member::primitive::Measure;
use quorate_member::probe::{Probe, Reading};
use quorate_platform::{blocking, file};
use tokio::time::{Instant, timeout_at};

use super::{host, prometheus};
use crate::adapters::{AdapterGroup, Adapters, measure_by_command};
use crate::config::{Config, SignalsConfig};
use crate::playbook::Selector;

/// The time that one source may take.
const DEADLINE: Duration = Duration::from_secs(4);
/// The most queries in flight.
const QUERIES_TOGETHER: usize = 8;

/// The values of one round. A selector that no source knows is missing.
pub(super) type Values = BTreeMap<Selector, Measure>;

/// The sources of an agent's measurements.
pub(super) struct Sources {
    member: MemberId,
    adapters: Adapters,
    probe: Option<Probe>,
    config: SignalsConfig,
    /// The folder in which commands run.
    base: PathBuf,
    /// A folder on the volume of the member's data.
    data: PathBuf,
    cpu: Option<host::CpuTimes>,
    /// The failures of the last round, which have been logged.
    failing: BTreeMap<Selector, String>,
}

impl Sources {
    pub(super) fn new(agent: &Config, config: SignalsConfig, adapters: Adapters) -> Self {
        Self {
            member: agent.member.clone(),
            adapters,
            probe: agent.probe.own.clone(),
            config,
            base: file::parent(&agent.file).to_owned(),
            data: agent.gate.directory.clone().unwrap_or_else(|| agent.data_dir.clone()),
            cpu: None,
            failing: BTreeMap::new(),
        }
    }

    /// Measures `wanted`. With `local`, it also takes all measurements of the host and the member.
    pub(super) async fn read(
        &mut self,
        wanted: &BTreeSet<Selector>,
        local: bool,
        system: &AdapterName,
    ) -> Values {
        let needs_adapter = |selector: &&Selector| matches!(selector, Selector::Measure(name) if !self.config.commands.contains_key(name));
        let by_name: Vec<&Selector> = wanted.iter().filter(needs_adapter).collect();
        let member = async {
            if local || !by_name.is_empty() { Some(self.of_member(system).await) } else { None }
        };
        let (member, queried, run) =
            tokio::join!(member, self.queries(wanted), self.commands(wanted));
        let mut values = Values::new();
        if let Some(mut measured) = member {
            measured.extend(self.of_host(measured.get("process")).await);
            values.extend(measured.into_iter().map(|(name, it)| (Selector::Measure(name), it)));
        }
        if by_name.iter().any(|selector| !values.contains_key(*selector)) {
            let others =
                self.adapters.measurements(AdapterGroup::Others, (system, &self.member), DEADLINE);
            for (name, measure) in others.await {
                values.entry(Selector::Measure(name)).or_insert(measure);
            }
        }
        let unknown = by_name.into_iter().filter(|selector| !values.contains_key(*selector));
        let why = "no adapter reports it, and no [measure] table defines it";
        let unknown: Vec<_> = unknown.map(|it| (it.clone(), Err(why.to_owned()))).collect();
        let mut failing = BTreeMap::new();
        for (selector, result) in queried.into_iter().chain(run).chain(unknown) {
            let measure = result.unwrap_or_else(|why| {
                if !self.failing.contains_key(&selector) {
                    tracing::warn!(selector = ?selector.to_string(), ?why, "cannot measure");
                }
                failing.insert(selector.clone(), why);
                Measure::Unreachable
            });
            values.insert(selector, measure);
        }
        self.failing = failing;
        values
    }

    /// Describes the first failure of the last round.
    pub(super) fn failure(&self) -> Option<String> {
        let (selector, why) = self.failing.first_key_value()?;
        Some(format!("{} measurements fail; {why}: {selector}", self.failing.len()))
    }

    async fn queries(
        &self,
        wanted: &BTreeSet<Selector>,
    ) -> Vec<(Selector, Result<Measure, String>)> {
        let end = Instant::now() + DEADLINE;
        let (mut results, mut calls) = (Vec::new(), Vec::new());
        for selector in wanted {
            let Selector::Query(query) = selector else { continue };
            calls.push(async move {
                let result = match &self.config.prometheus {
                    Some(base) => timeout_at(end, prometheus::query(base, query))
                        .await
                        .unwrap_or_else(|_| Err("Prometheus did not answer in time".to_owned())),
                    None => Err("this agent's configuration has no [prometheus] url".to_owned()),
                };
                (selector.clone(), result)
            });
            if calls.len() == QUERIES_TOGETHER {
                results.extend(join_all(std::mem::take(&mut calls)).await);
            }
        }
        results.extend(join_all(calls).await);
        results
    }

    async fn commands(
        &self,
        wanted: &BTreeSet<Selector>,
    ) -> Vec<(Selector, Result<Measure, String>)> {
        let mut calls = Vec::new();
        for (name, words) in &self.config.commands {
            let selector = Selector::Measure(name.clone());
            if wanted.contains(&selector) {
                calls.push(async move {
                    (selector, measure_by_command(words, &self.base, &self.member, DEADLINE).await)
                });
            }
        }
        join_all(calls).await
    }

    async fn of_member(&self, system: &AdapterName) -> BTreeMap<String, Measure> {
        let state = async {
            match &self.probe {
                Some(probe) => Some(Box::pin(probe.read(DEADLINE)).await),
                None => None,
            }
        };
        let main = self.adapters.measurements(AdapterGroup::Main, (system, &self.member), DEADLINE);
        let (mut measured, state) = tokio::join!(main, state);
        let state = state.map(|reading| match reading {
            Reading::Up | Reading::Down => Measure::Value(reading.word().to_owned()),
            Reading::Unreachable => Measure::Unreachable,
        });
        measured.extend(state.map(|state| ("state".to_owned(), state)));
        derive(&mut measured);
        measured
    }

    async fn of_host(&mut self, process: Option<&Measure>) -> BTreeMap<String, Measure> {
        // The real host's load would enter signed records, which a seed must reproduce.
        if simulated::machine().is_some() {
            return BTreeMap::new();
        }
        let pid = process.and_then(|it| it.value()?.split(' ').next()?.parse().ok());
        let (data, before) = (self.data.clone(), self.cpu);
        let read = blocking::run(move || host::measure(&data, pid, before));
        let Ok(Ok((measured, cpu))) = tokio::time::timeout(DEADLINE, read).await else {
            return BTreeMap::new();
        };
        self.cpu = cpu;
        measured
    }
}

/// Adds the measurements that follow from an adapter's own, under names that all adapters share.
fn derive(measured: &mut BTreeMap<String, Measure>) {
    let mut derived = Vec::new();
    if let Some(pid) = measured.get("pid") {
        // systemd shows 0 for a unit without a process.
        derived.push((
            "process",
            if pid.value() == Some("0") { Measure::Absent } else { pid.clone() },
        ));
    }
    let position = measured.get("own-height").or(measured.get("revision"));
    derived.extend(position.map(|position| ("position", position.clone())));
    if measured.contains_key("own-height") {
        let height = |name: &str| measured.get(name)?.value()?.parse::<u64>().ok();
        let known =
            measured.keys().filter(|name| name.starts_with("height:") && height(name).is_some());
        // A node that alone answers is level with nobody.
        let has_others = known.count() > 1;
        let lag = height("height").zip(height("own-height")).filter(|_| has_others);
        let lag = lag.map(|(top, own)| Measure::Value(top.saturating_sub(own).to_string()));
        derived.push(("height-lag", lag.unwrap_or(Measure::Unreachable)));
    }
    for (name, measure) in derived {
        measured.entry(name.to_owned()).or_insert(measure);
    }
}
