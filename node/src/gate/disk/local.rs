//! The reading of the disk while no agent answers. It runs as the agent's user.

use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::sync::Arc;

use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_member::host::clock::Clock;
use quorate_member::primitive::DiskError;
use quorate_platform::tls::TlsMaterial;
use quorate_proto::client::{Client, ClientOptions, Endpoint, Transport};
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::read::{Depth, examine};
use super::report::DiskReport;
use crate::action::Permits;
use crate::adapters::Adapters;
use crate::config::Config;
use crate::gate::Gate;
use crate::log::link::Link;
use crate::reading::{MemberMemory, Readings};

/// The variables that root's gate passes to the agent's user. Any other may hold root's secrets.
const INHERITED: [&str; 3] = ["PATH", "LANG", "DBUS_SYSTEM_BUS_ADDRESS"];

fn words(error: impl ToString) -> String {
    error.to_string()
}

/// Reads and classifies the disk. This call blocks.
pub(super) fn read(config: &Config, depth: Depth) -> Result<DiskReport, String> {
    if mutant::is("gate-reads-only-by-agent") {
        return Ok(DiskReport::remembered(config, DiskError::Unsupported(None)));
    }
    let flags = Vec::from_iter((depth == Depth::Open).then_some("--open"));
    as_owner(config, &flags, || read_here(config, depth))
}

/// Runs `here` as the agent's user, or else has `agent read-disk` with `flags` give the same answer.
pub(in crate::gate) fn as_owner<T: DeserializeOwned>(
    config: &Config,
    flags: &[&str],
    here: impl FnOnce() -> Result<T, String>,
) -> Result<T, String> {
    let folder = std::fs::metadata(&config.data_dir).map_err(words)?;
    if folder.uid() == rustix::process::geteuid().as_raw() {
        return here();
    }
    // Root must neither run the agent's commands nor leave files that the agent cannot read.
    let inherited = std::env::vars_os().filter(|(name, _)| {
        name.to_str().is_some_and(|name| INHERITED.contains(&name) || name.starts_with("QUORATE__"))
    });
    let output = Command::new("/proc/self/exe")
        .arg0("quorate")
        .args(["agent", "read-disk", "--config"])
        .arg(std::path::absolute(&config.file).map_err(words)?)
        .args(flags)
        .env_clear()
        .envs(inherited)
        .current_dir("/")
        .uid(folder.uid())
        .gid(folder.gid())
        .stdin(Stdio::null())
        .output()
        .map_err(|why| format!("cannot read it as the agent's user: {why}; start the agent"))?;
    serde_json::from_slice(&output.stdout).map_err(|_| {
        let printed = String::from_utf8_lossy(&output.stderr);
        let why = printed.lines().next().unwrap_or("no answer");
        format!("cannot read it as the agent's user: {why}; start the agent")
    })
}

/// Reads the disk for a gate that runs as root, and returns the answer to print.
///
/// # Errors
/// The configuration gives no reader.
pub fn read_disk_for_root(config: &Config, opens: bool) -> Result<String, String> {
    let report = read_here(config, if opens { Depth::Open } else { Depth::Look })?;
    serde_json::to_string(&report).map_err(words)
}

fn read_here(config: &Config, depth: Depth) -> Result<DiskReport, String> {
    let adapters = config.adapters(&Permits::default()).map_err(words)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(words)?;
    let report = runtime.block_on(async {
        if adapters.disk_opener().is_some() {
            stand_in_for_agent(config, &adapters)?;
        }
        Box::pin(examine(&adapters, (&config.data_dir, &config.cluster), depth)).await
    });
    // A reading that root has ended may hang in the kernel.
    runtime.shutdown_background();
    report
}

/// Gives `adapters` the log and the memory that the agent has stored, by which they judge a system's files.
fn stand_in_for_agent(config: &Config, adapters: &Adapters) -> Result<(), String> {
    let clock = Clock::system();
    let known = Gate::of(config, clock.clone()).map_err(words)?.known(LogTime::MAX);
    let view = watch::channel(known.map(|known| known.view).unwrap_or_default()).1;
    let tls = TlsMaterial::load(&config.tls.certificate, &config.tls.key, &config.tls.ca);
    let transport = Transport::tls(&tls.map_err(words)?).map_err(words)?;
    let endpoints =
        config.endpoints.iter().map(|it| Endpoint { id: it.id, address: it.address.clone() });
    let client = Client::new(endpoints, &transport, ClientOptions::default()).map_err(words)?;
    adapters.attach(view.clone(), &config.data_dir);
    adapters.agent().attach_readings(Readings {
        name: config.name.clone(),
        cluster: config.cluster.clone(),
        quorum: Arc::new(Link::new(client)),
        view,
        clock,
        memory: watch::channel(MemberMemory::load(&config.data_dir)).1,
    });
    Ok(())
}
