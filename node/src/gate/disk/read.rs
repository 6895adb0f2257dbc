//! The reading of the disk right before a start.

use std::io;
use std::path::Path;
use std::time::Duration;

use quorate_attest::id::ClusterId;
use quorate_attest::reading::Reading;
use quorate_attest::reading::data::{Replication, Start};
use tokio::time::timeout;

use super::report::DiskReport;
use crate::action::{DiskError, Permits};
use crate::adapters::Adapters;
use crate::config::Config;
use crate::host::{GateConfig, Place};
use crate::member::wait::Wait;
use crate::reading::{Readings, check_disk};

/// The longest delay of a start by one request. It is shorter than a conversation with the agent.
pub(super) const READ_MAX: Duration = Duration::from_secs(3);
/// The time in which a member that already runs has to say so.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// The longest wait of a new agent for the coordinators' memory of its member.
const HEAR_MAX: Duration = Duration::from_secs(2);
/// The longest reading of a member that was stopped for arming.
pub(in crate::gate) const READ_STOPPED_MAX: Duration = Duration::from_secs(600);
/// The time that the files of such a member get to stop changing.
const SETTLE_MAX: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(50);

/// Reads and classifies the disk in the running agent.
pub(in crate::gate) async fn read_for_gate(
    adapters: &Adapters,
    cluster: &ClusterId,
) -> Result<DiskReport, String> {
    let agent = adapters.agent();
    let heard = async {
        let wait = Wait::at_most(HEAR_MAX, POLL);
        let can_hear = adapters.reader().is_some() && agent.view().is_heard();
        while can_hear && !agent.readings().is_some_and(Readings::has_heard) && wait.again().await {
        }
    };
    let replication = agent.readings().map(|readings| readings.known_data().replication);
    let disk = if replication == Some(Replication::Unguarded) {
        Err(DiskError::Unsupported(None))
    } else {
        tokio::join!(read_unless_running(adapters), heard).0
    };
    let (data_dir, cluster) = (agent.data_dir()?.to_owned(), cluster.clone());
    let classified = quorate_platform::blocking::run(move || classify(&data_dir, &cluster, &disk));
    classified.await.map_err(|why| why.to_string())
}

/// Begins the reading that may write. If it outlasts this call, the gate waits at its lock.
pub(in crate::gate) async fn open_for_gate(adapters: &Adapters) {
    let adapters = adapters.clone();
    let opening = quorate_platform::task::spawn(async move {
        if let Some(opener) = adapters.disk_opener() {
            opener.open_at_gate().await;
        }
    });
    drop(timeout(READ_MAX, opening).await);
}

/// Reads a member that has just been stopped, also with the reader that may write. The member was
/// healthy, so a disk that seems unreadable or wrong shows a fault in the agent's settings or rights.
pub(in crate::gate) async fn read_stopped(
    adapters: &Adapters,
    cluster: &ClusterId,
) -> Result<(), String> {
    let Some(reader) = adapters.reader() else { return Ok(()) };
    let read = async {
        let wait = Wait::at_most(SETTLE_MAX, ANSWER_MAX);
        loop {
            adapters.open_disk().await;
            let disk = reader.read_disk(READ_STOPPED_MAX).await;
            let is_early = matches!(disk, Err(DiskError::Pending | DiskError::InUse(_)));
            if !(is_early && wait.again().await) {
                return disk;
            }
        }
    };
    let late = |_| format!("the reading took more than {} s", READ_STOPPED_MAX.as_secs());
    let disk = timeout(READ_STOPPED_MAX, read).await.map_err(late)?;
    if matches!(disk, Err(DiskError::Unsupported(_))) {
        return Ok(());
    }
    let disk = disk?;
    if let (None, Some(problem)) = (disk.position, &disk.problem) {
        return Err(problem.clone());
    }
    let disk = Ok(disk);
    let (data_dir, cluster) = (adapters.agent().data_dir()?.to_owned(), cluster.clone());
    let classified = quorate_platform::blocking::run(move || classify(&data_dir, &cluster, &disk));
    let report = classified.await.map_err(|why| why.to_string())?;
    let is_wrong = !matches!(report.start, Start::Allowed | Start::Decided);
    report.fact.filter(|_| is_wrong).map_or(Ok(()), Err)
}

/// Reads and classifies the disk in the gate's own process. This call blocks.
pub(super) fn read_without_agent(config: &Config) -> io::Result<DiskReport> {
    let adapters = config.adapters(&Permits::default());
    let adapters = adapters.map_err(|why| io::Error::other(why.to_string()))?;
    let disk = if adapters.disk_opener().is_none() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(read_unless_running(&adapters))
    } else if is_empty(&config.gate) {
        Ok(Reading::at(Some(0)))
    } else {
        // Only the agent knows whether the system's test for data is confirmed.
        Err("only its running agent reads it".to_owned().into())
    };
    Ok(classify(&config.data_dir, &config.cluster, &disk))
}

/// Returns whether the data directory is known to be missing, or to hold only Quorate's own files.
pub(super) fn is_empty(gate: &GateConfig) -> bool {
    gate.directory.is_some()
        && Place::look(gate).and_then(|place| place.data()).is_ok_and(|names| names.is_empty())
}

/// Reads the disk without changing it.
pub(super) async fn read(adapters: &Adapters) -> Result<Reading, DiskError> {
    let reading = match (adapters.disk_opener(), adapters.reader()) {
        (Some(opener), _) => opener.read_at_gate(),
        (None, Some(reader)) => reader.read_disk(READ_MAX),
        (None, None) => return Err(DiskError::Unsupported(None)),
    };
    let late = |_| format!("the reading took more than {} s", READ_MAX.as_secs());
    timeout(READ_MAX, reading).await.map_err(late)?
}

/// The files of a running member lag behind it, and must not be taken for rolled back.
async fn read_unless_running(adapters: &Adapters) -> Result<Reading, DiskError> {
    let participates = async {
        let Some(reader) = adapters.reader() else { return false };
        let asked = timeout(ANSWER_MAX, reader.read_running(ANSWER_MAX)).await;
        matches!(asked, Ok(Ok(running)) if running.participating == Some(true))
    };
    let (disk, participates) = tokio::join!(read(adapters), participates);
    if participates { Err(DiskError::InUse(None)) } else { disk }
}

fn classify(data_dir: &Path, cluster: &ClusterId, disk: &Result<Reading, DiskError>) -> DiskReport {
    let mut check = check_disk(data_dir, cluster, disk.as_ref().ok());
    // Some readers tell only whether there is data. Its return is all that can end their finding.
    if check.known.is_refuted_by_some_data(check.class)
        && matches!(disk, Err(DiskError::Unsupported(_)))
        && let Some(mark) = check.known.mark.clone()
    {
        check = check_disk(data_dir, cluster, Some(&mark.data));
    }
    DiskReport::of(&check, disk)
}
