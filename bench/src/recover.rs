//! Measures the recovery of a real etcd cluster that has lost two of its three members.
//!
//! A run follows the manual: `quorate init` with one sink, then the command in the page and those that
//! it prints. etcd comes from the PATH and uses client TLS, peer TLS and authentication.
//!
//! * `site`: the hosts and their processes; `etcd_access`: certificates, users, reads and writes.
//! * `receiver`: the notifications; `operator`: runs the commands that a `terminal` shows.
//! * `scenario`: the loss, the faults and the rollback; `writes`: the clients and their checker.
//! * `colocated`: the further checks when the coordinators are lost with the members.
//! * `restored`: the first steps when all three members are lost; `large_restore`: the cost of its size.
//! * `replace_disk`: one damaged member, replaced by Quorate and by hand.
//! * `snapshot_restore`: a cluster that serves goes back to a snapshot.
//! * `fake_fence`: a fence device that reports which hosts are on.
//! * [`saturated`]: a declaration and a restart on a saturated host, against the same on an idle one.
//! * [`idle_cpu`]: the cost of the same deployment while nothing happens.
//! * [`overhead`]: recoveries of small and large data, against the systems' own procedures.
//! * [`reads`]: the time of every read in that deployment, also with lost hosts.
//! * `report`: the figures and their limits.
//! * `unattended`: recoveries of other systems that need no operator, one figure each.

mod colocated;
mod etcd_access;
mod fake_fence;
pub mod idle_cpu;
mod large_restore;
mod operator;
pub mod overhead;
pub mod reads;
mod receiver;
mod replace_disk;
mod report;
mod restored;
pub mod saturated;
mod scenario;
mod site;
mod snapshot_restore;
mod terminal;
mod unattended;
mod writes;

use std::num::NonZeroUsize;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use clap::builder::PossibleValuesParser;
use clap::{Args, ValueEnum};
use futures::StreamExt as _;
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};

pub use self::large_restore::LargeRestore;
pub use self::replace_disk::ReplaceDisk;
pub use self::report::{Figures, Report, Run};
pub use self::snapshot_restore::SnapshotRestore;
pub use self::unattended::UnattendedReport;

/// The loss, and the evidence that the lost members no longer act.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scenario {
    /// Two hosts are lost, and two of three operators attest that they stay off
    Attested,
    /// Two members are lost, their agents sign a stop, and all operators approve
    Stopped,
    /// Two hosts are lost with their coordinators, and two of three operators recover both quorums
    Colocated,
    /// All three hosts are lost, and two of three operators restore a backup from S3
    Restored,
    /// Two hosts are lost, a fake fence device reports them as off, and all operators approve
    Fenced,
}

/// The way in which hosts are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Loss {
    /// Their processes are killed
    Kill,
    /// Their packets are dropped; needs network namespaces
    Drop,
    /// Dropped packets in the first run, killed processes in the second, and so on
    Alternate,
}

/// The runs to make and the faults to add.
#[derive(Debug, Clone, Args, Serialize)]
pub struct Options {
    /// Number of runs of each scenario
    #[arg(long, default_value = "1", value_name = "N")]
    runs: NonZeroUsize,
    /// Number of deployments that run at once; they mostly wait
    #[arg(long, default_value = "2", value_name = "N")]
    jobs: NonZeroUsize,
    /// Seed of the first run's random moments; each further run adds 1
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    /// Run only these scenarios
    #[arg(long, value_delimiter = ',', value_parser = scenario_names(), value_name = "SCENARIO,…")]
    #[serde(serialize_with = "joined")]
    only: Vec<String>,
    /// How the hosts of the attested, fenced and colocated scenarios are lost
    #[arg(long, value_enum, default_value = "drop", value_name = "HOW")]
    loss: Loss,
    /// Kill the coordinators' leader at a random moment after the loss; it stays down (not in colocated)
    #[arg(long)]
    kill_leader: bool,
    /// Bring the lost hosts back with their old disks, instead of replacing them (in colocated: after that)
    #[arg(long)]
    old_members_return: bool,
    /// Sizes of the large-restore scenario
    #[arg(long, value_delimiter = ',', default_value = "200,2048", value_name = "MIB,…")]
    restore_mib: Vec<u64>,
    /// Size of the replace-disk scenario
    #[arg(long, default_value_t = 200, value_name = "MIB")]
    disk_mib: u64,
    /// For debugging only: skip the ageing and shorten the charter's timers; the figures do not count
    #[arg(long)]
    debug_short_timers: bool,
}

impl Options {
    fn includes(&self, scenario: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == scenario)
    }
}

const ETCD: [(&str, Scenario); 5] = [
    ("attested", Scenario::Attested),
    ("fenced", Scenario::Fenced),
    ("stopped", Scenario::Stopped),
    ("colocated", Scenario::Colocated),
    ("restored", Scenario::Restored),
];

fn scenario_names() -> PossibleValuesParser {
    let unattended = unattended::SCENARIOS.iter().map(|scenario| scenario.name);
    let others =
        unattended.chain([replace_disk::NAME, snapshot_restore::NAME, large_restore::NAME]);
    PossibleValuesParser::new(ETCD.map(|(name, _)| name).into_iter().chain(others))
}

/// Serializes `--only` as it was typed, or as null.
fn joined<S: serde::Serializer>(only: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    (!only.is_empty()).then(|| only.join(",")).serialize(serializer)
}

/// Makes every run in a directory of its own under `directory`.
///
/// # Errors
/// There is no etcd, or a signal ends the benchmark. A run that fails is part of the report.
pub async fn run(options: &Options, binary: &Path, directory: &Path) -> Result<Report> {
    let chosen = ETCD.into_iter().filter(|(name, _)| options.includes(name));
    let scenarios: Vec<Scenario> = chosen.map(|(_, scenario)| scenario).collect();
    let etcd = crate::etcd::version().or_else(|| scenarios.is_empty().then(|| "none".to_owned()));
    let etcd = etcd.context("there is no etcd on the PATH")?;
    let binary = binary.canonicalize().with_context(|| binary.display().to_string())?;
    let machine = crate::report::Machine::now();
    let plans = (0..u64::try_from(options.runs.get())?)
        .flat_map(|nth| scenarios.iter().map(move |one| scenario::Plan::new(options, *one, nth)));
    let runs = futures::stream::iter(plans)
        .map(|plan| Box::pin(scenario::run(plan, &binary, directory)))
        .buffer_unordered(options.jobs.get())
        .collect();
    let sizes = if options.includes(large_restore::NAME) { &options.restore_mib[..] } else { &[] };
    let runs = async {
        let (runs, others) = (runs.await, unattended::run(options, &binary, directory).await);
        let mib = options.includes(replace_disk::NAME).then_some(options.disk_mib);
        let disk = replace_disk::run(mib, &binary, directory).await;
        let is_wanted = options.includes(snapshot_restore::NAME);
        let restore = snapshot_restore::run(is_wanted, &binary, directory).await;
        (runs, others, (disk, restore), large_restore::run(sizes, &binary, directory).await)
    };
    let (runs, others, (disk, restore), large) =
        until_signal(Box::pin(async { Ok(runs.await) })).await?;
    let report = Report::new(machine, etcd, options.clone(), runs, others, large);
    Ok(report.with_disk(disk).with_restore(restore))
}

/// Drops `work` at SIGINT or SIGTERM. Members run in process groups of their own, so nothing else ends them.
async fn until_signal<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        done = work => done,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
    }
}
