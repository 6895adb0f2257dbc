//! Compares recoveries on a saturated host with the same on an idle one, and counts false actions and elections.
//!
//! All deployments start on the idle host. One of each kind recovers there and is removed. Its twin recovers under
//! the load, and keeps running beside an etcd with default settings until the load ends.
//!
//! * `busy`: the load. `subject`: a deployment, its fault and its log.

mod busy;
mod subject;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use futures::future::{join_all, try_join_all};
use serde::Serialize;
use tokio::time::{Instant, sleep, sleep_until};

use self::busy::Busy;
pub use self::busy::{Load, spin};
use self::subject::{Fault, Subject};
use super::until_signal;
use crate::etcd::Etcd;
use crate::report::Machine;
use crate::topology::Topology;

/// The duration of the load before the faults, in which a healthy deployment must decide nothing.
const BEFORE_FAULTS: Duration = Duration::from_secs(60);

/// A part of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// A hung Redis server is restarted
    Restart,
    /// Two etcd hosts are lost, and two of three operators attest it
    Declaration,
    /// The coordinators' elections are compared with etcd's
    Elections,
}

/// The parts to run.
#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Run only these parts
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PART,…")]
    only: Vec<Part>,
    /// Least duration of the load in which elections are counted
    #[arg(long, default_value_t = 10, value_name = "N")]
    minutes: u16,
}

impl Options {
    fn includes(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }
}

/// One recovery on the idle host, and on the saturated one.
#[derive(Debug, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Recovery {
    pub name: &'static str,
    pub idle_seconds: f64,
    /// `None` if the recovery failed.
    pub saturated_seconds: Option<f64>,
}

/// The Raft terms that began during the load.
#[derive(Debug, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Elections {
    /// One count for each deployment.
    pub coordinators: Vec<u64>,
    pub etcd: u64,
}

impl Elections {
    fn since(&self, before: &Self) -> Self {
        let both = self.coordinators.iter().zip(&before.coordinators);
        let coordinators = both.map(|(now, before)| now.saturating_sub(*before)).collect();
        Self { coordinators, etcd: self.etcd.saturating_sub(before.etcd) }
    }
}

/// The result of one run.
#[derive(Debug, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Report {
    /// The highest ratio of any recovery; `None` if one failed, or none was measured.
    pub saturated_ratio: Option<f64>,
    pub recoveries: Vec<Recovery>,
    /// The reasons why recoveries failed under the load.
    pub errors: Vec<String>,
    /// The decisions that no fault called for, in all deployments.
    pub false_actions: Vec<String>,
    pub elections: Option<Elections>,
    pub load: Load,
    /// The machine, as it was before the run.
    pub machine: Machine,
}

/// Measures the chosen parts in new directories under `directory`. This program must have the command `spin`.
///
/// # Errors
/// A deployment does not start, a recovery fails on the idle host, or a signal ends the benchmark.
pub async fn run(options: &Options, binary: &Path, directory: &Path) -> Result<Report> {
    let binary = binary.canonicalize().with_context(|| binary.display().to_string())?;
    until_signal(Box::pin(measure(options, &binary, directory))).await
}

async fn measure(options: &Options, binary: &Path, directory: &Path) -> Result<Report> {
    let machine = Machine::now();
    let faults: Vec<Fault> =
        [(Part::Restart, Fault::HungMember), (Part::Declaration, Fault::LostHosts)]
            .into_iter()
            .filter_map(|(part, fault)| options.includes(part).then_some(fault))
            .collect();
    let twins = if faults.is_empty() { &[Fault::Nothing][..] } else { &faults[..] };
    let (idle, loaded) = tokio::try_join!(
        start_all(&faults, binary, directory, "idle"),
        start_all(twins, binary, directory, "saturated")
    )?;
    let etcd = if options.includes(Part::Elections) {
        let started = Etcd::start(&directory.join("etcd"), Topology::Loopback, None).await;
        Some(started.context("cannot start the etcd to compare with")?)
    } else {
        None
    };

    eprintln!("recovering on the idle host");
    let idle_times = try_join_all(idle.iter().map(Subject::recover)).await;
    let idle_times = idle_times.context("on the idle host")?;
    let mut false_actions = try_join_all(idle.iter().map(Subject::false_actions)).await?.concat();
    drop(idle);

    let before = terms(&loaded, etcd.as_ref()).await?;
    eprintln!("saturating the host");
    let busy = Busy::start()?;
    let end = Instant::now() + Duration::from_secs(u64::from(options.minutes) * 60);
    sleep(BEFORE_FAULTS).await;
    let times = join_all(loaded.iter().take(faults.len()).map(Subject::recover)).await;
    if etcd.is_some() {
        sleep_until(end).await;
    }
    let load = busy.stop()?;

    let after = terms(&loaded, etcd.as_ref()).await?;
    let elections = before.zip(after).map(|(before, after)| after.since(&before));
    false_actions.extend(try_join_all(loaded.iter().map(Subject::false_actions)).await?.concat());
    let (mut recoveries, mut errors) = (Vec::new(), Vec::new());
    for ((fault, idle), saturated) in faults.iter().zip(idle_times).zip(times) {
        let name = fault.name();
        errors.extend(saturated.as_ref().err().map(|error| format!("{name}: {error:#}")));
        let saturated_seconds = saturated.ok().map(|time| time.as_secs_f64());
        recoveries.push(Recovery { name, idle_seconds: idle.as_secs_f64(), saturated_seconds });
    }
    let saturated_ratio = highest_ratio(&recoveries);
    Ok(Report { saturated_ratio, recoveries, errors, false_actions, elections, load, machine })
}

async fn start_all(
    faults: &[Fault],
    binary: &Path,
    directory: &Path,
    phase: &str,
) -> Result<Vec<Subject>> {
    let each = faults.iter().map(|fault| {
        let root = directory.join(format!("{phase}-{}", fault.name()));
        Box::pin(Subject::start(*fault, binary, root))
    });
    try_join_all(each).await
}

/// Counts all terms so far, if there is an `etcd` to compare with.
async fn terms(subjects: &[Subject], etcd: Option<&Etcd>) -> Result<Option<Elections>> {
    let Some(etcd) = etcd else { return Ok(None) };
    let ours = try_join_all(subjects.iter().map(Subject::term));
    let (coordinators, etcd) = tokio::try_join!(ours, etcd.term())?;
    Ok(Some(Elections { coordinators, etcd }))
}

fn highest_ratio(recoveries: &[Recovery]) -> Option<f64> {
    let ratio = |one: &Recovery| Some(one.saturated_seconds? / one.idle_seconds);
    recoveries.iter().map(ratio).collect::<Option<Vec<f64>>>()?.into_iter().reduce(f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_the_worst_recoverys_and_a_failure_leaves_none() {
        let one = |idle_seconds, saturated_seconds| Recovery {
            name: "",
            idle_seconds,
            saturated_seconds,
        };
        assert_eq!(highest_ratio(&[one(20.0, Some(50.0)), one(80.0, Some(100.0))]), Some(2.5));
        assert_eq!(highest_ratio(&[one(20.0, None), one(80.0, Some(100.0))]), None);
        assert_eq!(highest_ratio(&[]), None);
    }
}
