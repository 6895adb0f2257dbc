//! The join-only rule: a readmitted etcd member never bootstraps a cluster.
//!
//! etcd bootstraps when it finds no write-ahead log and `initial-cluster-state` is not `existing`. Two
//! readmitted members with their first start commands would form a second, empty cluster. The gate
//! refuses such a start, unless the agent has left join settings for it in the data directory.

use quorate_attest::mutant;

use super::refusal::Refusal;
use crate::config::Config;
use crate::host::Place;
use crate::host::join::{JoinFile, STATE, Storage, joining};
use crate::host::launch::{EtcdSettings, Launch};

/// Applies the join-only rule to a start that the gate has allowed, and returns the start to execute.
///
/// # Errors
/// [`Refusal::WouldBootstrap`] if the member is readmitted, has no data, and would not join.
pub fn join_only(config: &Config, launch: Launch) -> Result<Launch, Refusal> {
    let unreadable = |source| Refusal::Place { source };
    let place = Place::look(&config.gate).map_err(unreadable)?;
    let is_etcd = config.adapter.contains_key("etcd") || launch.etcd_program().is_some();
    // The gate marks the directory of a readmitted member before it allows a start.
    let Some(directory) = place.directory.as_ref().filter(|_| is_etcd && place.is_readmitted())
    else {
        return Ok(launch);
    };
    let refused = |why: String| Refusal::WouldBootstrap { member: config.member.clone(), why };
    let settings = EtcdSettings::read(&launch).map_err(|error| refused(error.to_string()))?;
    let storage = Storage::of(&launch, &settings, directory);
    if storage.has_log().map_err(unreadable)? {
        if storage.data.join("member").try_exists().map_err(unreadable)? {
            return Ok(launch);
        }
        let wal = storage.wal.display();
        return Err(refused(format!("{wal} holds an old write-ahead log; move it aside")));
    }
    if let Some(cluster) = JoinFile::of(directory).read().map_err(unreadable)? {
        return joining(&launch, &cluster).map_err(|error| refused(error.to_string()));
    }
    if settings.get(STATE).as_deref() == Some("existing") || mutant::is("readmitted-bootstraps") {
        return Ok(launch);
    }
    let why = format!("it has no data, and the start command does not set {STATE} to existing");
    Err(refused(why))
}
