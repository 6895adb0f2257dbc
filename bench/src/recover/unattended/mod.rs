//! Decisions whose figure includes no operator's work. Each scenario is one module and one entry of [`SCENARIOS`].

mod ban;
mod failover;
pub(super) mod hung_restart;
mod run;
mod view_change;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde::Serialize;

use super::Options;

pub(super) const SCENARIOS: &[Scenario] = &[
    ban::SCENARIO,
    ban::PARTIES,
    failover::DEFAULTS,
    failover::EQUAL_TIMEOUTS,
    hung_restart::SCENARIO,
    run::SCENARIO,
    view_change::SCENARIO,
    view_change::PARTIES,
];

/// A fault, and the time that Quorate takes to repair it with default settings.
pub(super) struct Scenario {
    /// Its name for `--only`.
    pub(super) name: &'static str,
    /// The name of its figure in the report.
    figure: &'static str,
    /// The figure's limit, in seconds or as a ratio.
    limit: f64,
    /// Makes one run with the `quorate` program in an empty directory, and returns seconds. It runs on
    /// a thread where it may block; an error or a panic is a failed run.
    measure: fn(quorate: &Path, directory: &Path) -> Result<f64>,
}

#[derive(Debug, Serialize)]
struct Run {
    scenario: &'static str,
    seconds: Option<f64>,
    error: Option<String>,
}

/// The results of the unattended scenarios.
#[derive(Debug, Serialize)]
pub struct UnattendedReport {
    /// The worst run of each scenario, by the name of its figure.
    #[serde(flatten)]
    worst: BTreeMap<&'static str, Option<f64>>,
    unattended_runs: Vec<Run>,
}

impl UnattendedReport {
    /// Returns each figure's name, value and limit.
    pub(super) fn bars(&self) -> impl Iterator<Item = (&'static str, Option<f64>, f64)> {
        let value = |figure: &str| self.worst.get(figure).copied().flatten();
        SCENARIOS.iter().map(move |one| (one.figure, value(one.figure), one.limit))
    }

    pub(super) fn count(&self) -> usize {
        self.unattended_runs.len()
    }

    /// Describes each failed run.
    pub(super) fn failures(&self) -> impl Iterator<Item = String> {
        let runs = self.unattended_runs.iter();
        runs.filter_map(|run| Some(format!("{}: {}", run.scenario, run.error.as_ref()?)))
    }
}

/// Makes the runs one at a time, because their figures are a few seconds.
pub(super) async fn run(options: &Options, binary: &Path, directory: &Path) -> UnattendedReport {
    let mut all = UnattendedReport { worst: BTreeMap::new(), unattended_runs: Vec::new() };
    for scenario in SCENARIOS {
        let worst = all.worst.entry(scenario.figure).or_default();
        let runs = if options.includes(scenario.name) { options.runs.get() } else { 0 };
        for _ in 0..runs {
            let (seconds, error) = match once(scenario, binary.to_owned(), directory).await {
                Ok(seconds) => (Some((seconds * 100.0).round() / 100.0), None),
                Err(error) => (None, Some(format!("{error:#}"))),
            };
            *worst = worst.iter().copied().chain(seconds).reduce(f64::max);
            all.unattended_runs.push(Run { scenario: scenario.name, seconds, error });
        }
    }
    all
}

async fn once(scenario: &Scenario, binary: PathBuf, directory: &Path) -> Result<f64> {
    let own = tempfile::Builder::new().prefix(scenario.name).tempdir_in(directory);
    let own = own.context("cannot create the run's directory")?.keep();
    let measure = scenario.measure;
    tokio::task::spawn_blocking(move || measure(&binary, &own)).await?
}
