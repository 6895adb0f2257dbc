//! The time that Quorate adds to a system's own recovery, on small and on large data.
//!
//! Quorate's time runs from the end of the decision's waits to the first write. The bare procedure runs right
//! afterwards, on another member's copy of the same data, and ends with a write too.

mod etcd;
mod galera;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use quorate_attest::export::{ExportVerifier, Root};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::LogTime;
use quorate_attest::remediation::Kind;
use quorate_attest::start::StartKind;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::scenario::RECOVERY_TIMEOUT;
use super::until_signal;
use crate::report::Machine;
use crate::world::now;

/// The sizes that the target names.
const ETCD_MB: u64 = 2_000;
const GALERA_MB: u64 = 5_000;
const GALERA_FILES: u64 = 100_000;
const POLL: Duration = Duration::from_millis(50);

/// The declaration of n2 and n3 by all operators, whose keys are in the folder `offline`.
const DECLARE: [&str; 8] = [
    "declare-dead",
    "kv",
    "--confirm=kv",
    "--stays-off=n2,n3",
    "--accept-loss=any",
    "--key=offline/operators/ana/key.pem",
    "--key=offline/operators/ben/key.pem",
    "--key=offline/operators/chen/key.pem",
];

/// One deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// A declaration on an empty etcd
    SmallEtcd,
    /// The same with --etcd-mb
    LargeEtcd,
    /// A cold start and a declaration on an empty Galera; needs root and MariaDB
    SmallGalera,
    /// The same with both --galera-mb and --galera-files
    LargeGalera,
}

/// The deployments and their sizes.
#[derive(Debug, Clone, Args, Serialize)]
pub struct Options {
    /// Run only these deployments
    #[arg(long, value_enum, value_delimiter = ',', value_name = "NAME,…")]
    only: Vec<Subject>,
    /// Size of the large etcd store, below its quota of 2147
    #[arg(long, default_value_t = ETCD_MB, value_name = "MB")]
    etcd_mb: u64,
    /// Size of the large Galera's data
    #[arg(long, default_value_t = GALERA_MB, value_name = "MB")]
    galera_mb: u64,
    /// Number of the large Galera's table files
    #[arg(long, default_value_t = GALERA_FILES, value_name = "N")]
    galera_files: u64,
}

/// One recovery, by Quorate and by hand.
#[derive(Debug, Clone, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Run {
    pub subject: Subject,
    pub recovery: &'static str,
    pub quorate_seconds: f64,
    pub bare_seconds: f64,
}

impl Run {
    fn new(subject: Subject, recovery: &'static str, quorate: Duration, bare: Duration) -> Self {
        eprintln!("{subject:?}, {recovery}: {quorate:.1?} by Quorate, {bare:.1?} by hand");
        let (quorate_seconds, bare_seconds) = (quorate.as_secs_f64(), bare.as_secs_f64());
        Self { subject, recovery, quorate_seconds, bare_seconds }
    }

    /// Returns the time that Quorate has added.
    #[must_use]
    pub fn overhead(&self) -> f64 {
        self.quorate_seconds - self.bare_seconds
    }
}

/// The results.
#[derive(Debug, Clone, Serialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Report {
    /// The highest overhead of all runs.
    pub recovery_overhead_seconds: Option<f64>,
    /// Whether every deployment ran, at the target's sizes or above.
    pub is_complete: bool,
    pub runs: Vec<Run>,
    pub options: Options,
    pub machine: Machine,
}

/// Runs the deployments in turn, each in a new directory under `directory`.
///
/// # Errors
/// A recovery fails, or a signal ends the benchmark.
pub async fn run(options: &Options, binary: &Path, directory: &Path) -> Result<Report> {
    let binary = binary.canonicalize().with_context(|| binary.display().to_string())?;
    until_signal(Box::pin(measure(options, &binary, directory))).await
}

async fn measure(options: &Options, binary: &Path, directory: &Path) -> Result<Report> {
    let (machine, mut runs) = (Machine::now(), Vec::new());
    let &Options { ref only, etcd_mb, galera_mb, galera_files } = options;
    for &subject in
        Subject::value_variants().iter().filter(|it| only.is_empty() || only.contains(it))
    {
        let root = directory.canonicalize()?.join(format!("{subject:?}").to_lowercase());
        let place = (binary, root.as_path());
        let measured = match subject {
            Subject::SmallEtcd => Box::pin(etcd::measure(subject, place, 0)).await,
            Subject::LargeEtcd => Box::pin(etcd::measure(subject, place, etcd_mb)).await,
            Subject::SmallGalera => Box::pin(galera::measure(subject, place, (0, 0))).await,
            Subject::LargeGalera => {
                Box::pin(galera::measure(subject, place, (galera_mb, galera_files))).await
            }
        };
        runs.extend(measured.with_context(|| root.display().to_string())?);
    }
    let is_large = etcd_mb >= ETCD_MB && galera_mb >= GALERA_MB && galera_files >= GALERA_FILES;
    Ok(Report {
        recovery_overhead_seconds: runs.iter().map(Run::overhead).reduce(f64::max),
        is_complete: only.is_empty() && is_large,
        runs,
        options: options.clone(),
        machine,
    })
}

/// Repeats `attempt` until it succeeds, and returns the time of that.
async fn until(what: &str, mut attempt: impl AsyncFnMut() -> bool) -> Result<LogTime> {
    let repeated = async {
        while !attempt().await {
            sleep(POLL).await;
        }
    };
    let ended = timeout(RECOVERY_TIMEOUT, repeated).await;
    ended.with_context(|| format!("no {what} in {RECOVERY_TIMEOUT:?}"))?;
    now()
}

fn between(earlier: LogTime, later: LogTime) -> Duration {
    Duration::from_millis(later.since(earlier).get())
}

/// Returns the time from the end of the newest declaration's waits in this `export` until `written`.
fn since_waits(export: &[u8], written: LogTime) -> Result<Duration> {
    let mut end = None;
    ExportVerifier::new(Root::OwnCharter).push_with_history(export, |_, leaf, history| {
        if let Leaf::Decision(decision) = &**leaf
            && decision.proposal.kind == Kind::DeclareDead
        {
            let (charter, mut from) = (history.charter(), decision.time.max(decision.not_before));
            // The survivor of a start is held until the decision, and no hold may end sooner than this.
            if StartKind::of(charter, &decision.proposal).is_some() {
                from = from.saturating_add(charter.skew).saturating_add(charter.skew);
            }
            end = Some(from);
        }
    })?;
    let end = end.filter(|end| *end <= written).context("no declaration precedes the write")?;
    Ok(between(end, written))
}
