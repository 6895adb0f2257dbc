//! The CPU time that Quorate adds to an idle etcd cluster, against that of a bare one beside it.
//!
//! The guarded cluster is that of the scenario `colocated`: each host has a member, its agent and a
//! coordinator, with TLS, logins and one sink. Both clusters are measured during the same seconds.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_harness::process::cpu_time;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::scenario::{self, Plan, SETUP_TIMEOUT};
use super::site::{Layout, MEMBERS, Site};
use super::until_signal;
use crate::etcd::Etcd;
use crate::report::Machine;
use crate::topology::Topology;

/// The time in which the agents log in and confirm their checks, and the last write is flushed.
const SETTLE: Duration = Duration::from_secs(20);

/// The results. Each cost is the mean of three hosts, in milliseconds of CPU time for each second.
#[derive(Debug, Clone, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Report {
    /// Both daemons, plus what they cause in the member, divided by a bare member.
    pub idle_cpu_vs_etcd: f64,
    pub agent: f64,
    pub coordinator: f64,
    pub guarded_etcd: f64,
    pub bare_etcd: f64,
    /// The bytes that a guarded member has logged meanwhile, for each second.
    pub member_log_bytes: f64,
    pub seconds: f64,
    pub machine: Machine,
}

/// Measures for `lasts`, in a new directory under `directory`.
///
/// # Errors
/// A cluster does not start or stops serving, or a signal ends the benchmark.
pub async fn run(binary: &Path, directory: &Path, lasts: Duration) -> Result<Report> {
    let binary = binary.canonicalize().with_context(|| binary.display().to_string())?;
    until_signal(Box::pin(measure(&binary, directory, lasts))).await
}

async fn measure(binary: &Path, directory: &Path, lasts: Duration) -> Result<Report> {
    let machine = Machine::now();
    let hosts = || Topology::namespaces(MEMBERS.len()).context("it needs namespaces: run as root");
    let site =
        Site::init(binary, &directory.join("guarded"), hosts()?, Layout::Shared, &[]).await?;
    let started =
        timeout(SETUP_TIMEOUT, Box::pin(scenario::start(&Plan::colocated(), &site))).await;
    let (writers, _) = started.context("the deployment did not start in time")??;
    writers.stop().await;
    let bare = Etcd::start(&directory.join("bare"), hosts()?, None).await?;
    sleep(SETTLE).await;
    // An agent that cannot read its member would be cheap too.
    let serves = async || site.succeed(None, &["status", "--check"]).await;
    serves().await?;
    let mut pids = Vec::new();
    for at in 0..MEMBERS.len() {
        let [agent, coordinator, member] = site.pids(at).context("a process has ended")?;
        pids.push([agent, coordinator, member, bare.process(at)?.pid()]);
    }
    let (before, logged, begun) = (used(&pids)?, site.member_log_bytes()?, Instant::now());
    sleep(lasts).await;
    let (after, seconds) = (used(&pids)?, begun.elapsed().as_secs_f64());
    let host_seconds = seconds * MEMBERS.len() as f64;
    let member_log_bytes = (site.member_log_bytes()? - logged) as f64 / host_seconds;
    serves().await?;
    let [agent, coordinator, guarded_etcd, bare_etcd] = std::array::from_fn(|at| {
        after[at].saturating_sub(before[at]).as_secs_f64() * 1_000.0 / host_seconds
    });
    ensure!(bare_etcd > 0.0, "the bare etcd has used no CPU time; measure for longer");
    site.delete_hosts()?;
    Ok(Report {
        idle_cpu_vs_etcd: (agent + coordinator + guarded_etcd - bare_etcd) / bare_etcd,
        agent,
        coordinator,
        guarded_etcd,
        bare_etcd,
        member_log_bytes,
        seconds,
        machine,
    })
}

/// Adds up the CPU time of each kind of process on all hosts, with that of their ended children.
fn used(pids: &[[u32; 4]]) -> Result<[Duration; 4]> {
    let mut sums = [Duration::ZERO; 4];
    for (kind, pid) in pids.iter().flat_map(|host| host.iter().enumerate()) {
        sums[kind] += process_time(*pid)?;
    }
    Ok(sums)
}

/// Returns the CPU time of a process, with that of its ended children.
pub(super) fn process_time(pid: u32) -> Result<Duration> {
    let own = cpu_time(pid).context("a process has ended")?;
    let ticks =
        |field| anyhow::Ok(quorate_harness::process::stat_field(pid, field)?.parse::<u64>()?);
    Ok(own + Duration::from_millis((ticks(16)? + ticks(17)?) * 10))
}
