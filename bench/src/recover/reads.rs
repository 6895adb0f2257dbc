//! Times everything that only reads: healthy, and with one and with two hosts dropping packets.
//!
//! The deployment is that of the scenario `colocated`, on a log that was filled beforehand. The lost hosts are
//! the first in the client's configuration. A read that fails where it should not ends the run, because a
//! failure is quick.

mod commands;
mod doctor_cpu;
mod pages;
mod rpcs;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use quorate_harness::board::Board;
use quorate_harness::launcher::Launcher;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

pub use self::doctor_cpu::DoctorCpu;
use super::scenario::{self, Plan, SETUP_TIMEOUT};
use super::site::{CLUSTER, Layout, MEMBERS, Site};
use super::until_signal;
use crate::figures::MedianRange;
use crate::fill::{Replica, fill};
use crate::growth::pace;
use crate::report::Machine;
use crate::topology::Topology;
use crate::world::{NETWORK, World};

/// The time from a loss to the first read. No page arrives earlier.
const NOTICED_AFTER: Duration = Duration::from_secs(12);

/// The sizes of a run.
#[derive(Debug, Clone, Args, Serialize)]
pub struct Options {
    /// Decisions in the log; each number gets a deployment
    #[arg(long, value_delimiter = ',', default_value = "1000,100000", value_name = "N,…",
        value_parser = clap::value_parser!(u64).range(1..))]
    pub decisions: Vec<u64>,
    /// Repetitions of each read; the median counts
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// The smaller store for `doctor`; the larger has ten times as much
    #[arg(long, default_value_t = 50, value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=150))]
    pub store_mib: u64,
}

/// The median time of one read.
#[derive(Debug, Clone, Serialize)]
pub struct Timed {
    /// The command line, the page or the method.
    pub name: String,
    /// Decisions in the log.
    pub decisions: u64,
    /// The hosts that drop packets.
    pub lost: usize,
    /// The time until its end.
    pub seconds: f64,
    /// Whether its job is to read the whole log. It then runs once, and has no limit.
    pub reads_whole_log: bool,
}

/// The results. Those of an outage are the worst with one or two lost hosts, at any length of the log.
#[derive(Debug, Clone, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Report {
    pub outage_status_seconds: f64,
    pub outage_slowest_read_seconds: f64,
    pub doctor_large_vs_small: f64,
    /// The read behind `outage_slowest_read_seconds`.
    pub slowest: Timed,
    pub doctor: DoctorCpu,
    pub reads: Vec<Timed>,
    pub options: Options,
    pub machine: Machine,
}

/// Measures in new directories under `directory`.
///
/// # Errors
/// A deployment does not start, a read has the wrong result, or a signal ends the benchmark.
pub async fn run(options: &Options, binary: &Path, directory: &Path) -> Result<Report> {
    let binary = binary.canonicalize().with_context(|| binary.display().to_string())?;
    until_signal(Box::pin(measure(options, &binary, directory))).await
}

async fn measure(options: &Options, binary: &Path, directory: &Path) -> Result<Report> {
    let (machine, mut reads, mut doctor) = (Machine::now(), Vec::new(), None);
    for (nth, &decisions) in options.decisions.iter().enumerate() {
        let root = directory.join(format!("reads-{nth}"));
        let site = Box::pin(start(binary, &root, decisions)).await?;
        if doctor.is_none() {
            doctor = Some(Box::pin(doctor_cpu::measure(&site, options.store_mib)).await?);
        }
        // It runs before the loss, so that it has connections to the hosts that vanish.
        let (config, log) = (root.join("offline/config.toml"), root.join("board.log"));
        let board = tokio::task::block_in_place(|| Board::serve(binary, &config, &[], &log));
        let launcher = Launcher::inside(binary, &root, "offline");
        let names = Box::pin(rpcs::Names::find(&site, &root, decisions)).await?;
        for lost in 0..MEMBERS.len() {
            if let Some(at) = lost.checked_sub(1) {
                site.topology.set_connected(at, false)?;
                sleep(NOTICED_AFTER).await;
            }
            eprintln!("reading {decisions} decisions with {lost} hosts lost");
            let mut watch =
                Stopwatch { decisions, lost, rounds: options.rounds, reads: &mut reads };
            Box::pin(commands::time(&launcher, &names, &mut watch)).await?;
            Box::pin(pages::time(&board, &names, &mut watch)).await?;
            Box::pin(rpcs::time(&site, &root, &names, &mut watch)).await?;
        }
        site.delete_hosts()?;
    }
    let worst = |wanted: fn(&Timed) -> bool| {
        let in_outage = reads.iter().filter(|it| it.lost > 0 && wanted(it));
        in_outage
            .max_by(|one, other| one.seconds.total_cmp(&other.seconds))
            .cloned()
            .context("no read")
    };
    let (status, slowest) =
        (worst(|it| it.name.starts_with("status"))?, worst(|it| !it.reads_whole_log)?);
    let doctor = doctor.context("no length of the log is given")?;
    Ok(Report {
        outage_status_seconds: status.seconds,
        outage_slowest_read_seconds: slowest.seconds,
        doctor_large_vs_small: doctor.large_cpu_ms / doctor.small_cpu_ms,
        slowest,
        doctor,
        reads,
        options: options.clone(),
        machine,
    })
}

/// Founds a deployment in `root`, writes `decisions` restarts into its stores, and starts it.
async fn start(binary: &Path, root: &Path, decisions: u64) -> Result<Site> {
    let hosts = Topology::namespaces(MEMBERS.len()).context("it needs namespaces: run as root")?;
    let site = Site::init(binary, root, hosts, Layout::Shared, &[]).await?;
    let offline = root.join("offline");
    let world = World { cluster: CLUSTER.parse()?, ..World::of_directory(&offline)? };
    let replica = |id: u64| {
        let folder = offline.join(format!("coordinator-{id}"));
        let name = format!("{NETWORK}/coordinator/{id}").parse()?;
        anyhow::Ok(Replica {
            id,
            name,
            data: folder.join("data"),
            cosign_key: folder.join("cosign.pem"),
        })
    };
    eprintln!("filling three stores with {decisions} decisions");
    fill(Arc::new(world), &[replica(1)?, replica(2)?, replica(3)?], pace(decisions)?, decisions)
        .await?;
    let started = timeout(SETUP_TIMEOUT, async {
        let (writers, _) = Box::pin(scenario::start(&Plan::colocated(), &site)).await?;
        writers.stop().await;
        while !site.run(None, &["status", "--check"]).await?.status.success() {
            sleep(Duration::from_secs(1)).await;
        }
        anyhow::Ok(())
    });
    started.await.context("the deployment did not start in time")??;
    Ok(site)
}

/// Records the reads in one state of a deployment.
struct Stopwatch<'a> {
    decisions: u64,
    lost: usize,
    rounds: u32,
    reads: &'a mut Vec<Timed>,
}

impl Stopwatch<'_> {
    const fn has_quorum(&self) -> bool {
        2 * self.lost < MEMBERS.len()
    }

    async fn time(
        &mut self,
        name: &str,
        reads_whole_log: bool,
        read: impl AsyncFn() -> Result<()>,
    ) -> Result<()> {
        let (Self { decisions, lost, rounds, .. }, mut times) = (&*self, Vec::new());
        for _ in 0..if reads_whole_log { 1 } else { *rounds } {
            let began = Instant::now();
            read().await.with_context(|| format!("{name}, with {lost} hosts lost"))?;
            times.push(began.elapsed().as_secs_f64());
        }
        let seconds = MedianRange::of(times).context("no round")?.median;
        let timed = Timed {
            name: name.to_owned(),
            decisions: *decisions,
            lost: *lost,
            seconds,
            reads_whole_log,
        };
        self.reads.push(timed);
        Ok(())
    }
}
