//! The table `[adapter.etcd]`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_member::host::Supervisor;
use quorate_member::lineage::Lineage;
use quorate_member::primitive::system::{Survival, System};
use quorate_member::service::Service;
use quorate_member::site::Site;
use quorate_member::stop_check::Remains;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::Access;
use serde::Deserialize;

use super::EtcdAdapter;
use super::declare::alone_settings;
use super::etcdctl::Etcdctl;

/// One etcd member and the addresses of its peers.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EtcdConfig {
    /// `http://host:port` or `https://host:port`, where this agent's member serves clients.
    pub url: String,
    /// Its `--data-dir`.
    pub data_dir: PathBuf,
    /// The directory for forensic copies: outside of the data directory, with room for all of it.
    pub forensic_dir: PathBuf,
    /// The other members' client addresses by name; each name is that member's `--name` too.
    #[serde(default)]
    pub peers: BTreeMap<String, String>,
}

/// A refused value of [`EtcdConfig`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key} = {value:?}: {why}")]
pub struct EtcdConfigInvalid {
    pub(super) key: &'static str,
    pub(super) value: String,
    pub(super) why: String,
}

/// The table as it is written, without `tls` and `auth`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EtcdTable {
    url: String,
    data_dir: PathBuf,
    forensic_dir: PathBuf,
    #[serde(default)]
    peers: BTreeMap<String, String>,
    /// The `etcdutl` or `etcdctl` that restores backups.
    restore_program: Option<PathBuf>,
}

/// Checks the table `[adapter.etcd]`, and returns the primitives.
pub fn build(site: &Site<'_>, mut table: Table) -> Result<System, AdapterConfigError> {
    let whole = table.clone();
    let access = table.take_access(site)?;
    let etcdctl = whole.read::<Etcdctl>()?.in_folder(&site.path(Path::new(".")));
    let EtcdTable { url, data_dir, forensic_dir, peers, restore_program } = table.clone().read()?;
    let uses_tls = peers.values().chain([&url]).any(|url| url.starts_with("https://"));
    access.check_tls_used(uses_tls).map_err(|it| table.refuse_access(it))?;
    let (data_dir, forensic_dir) = (site.path(&data_dir), site.path(&forensic_dir));
    let service = Service::of(site, &table);
    let config = EtcdConfig { url, data_dir, forensic_dir, peers };
    let adapter = EtcdAdapter::with(site.member.as_str(), config, &access, service)
        .map_err(|wrong| table.refuse(wrong.key, wrong.value, wrong.why))?;
    let restore_program = restore_program.map(|program| site.path(&program));
    let etcd = EtcdAdapter {
        restore_program,
        cluster: Some(site.cluster.clone()),
        agent_dir: Some(site.data_dir.to_owned()),
        lineage: Lineage::new(table.agent()),
        etcdctl,
        checks_command: true,
        ..adapter
    };
    Ok(assemble(etcd))
}

impl EtcdConfig {
    /// Returns the primitives for `member`. Without a `supervisor`, it cannot survive a declaration.
    ///
    /// # Errors
    /// [`EtcdConfigInvalid`] for an invalid address, or copies inside the data directory.
    pub fn system(
        self,
        member: &str,
        supervisor: Option<Supervisor>,
    ) -> Result<System, EtcdConfigInvalid> {
        let service = supervisor.and_then(|it| Service::leaving(Remains::of_process(&it)));
        let etcd = EtcdAdapter::with(member, self, &Access::default(), service)?;
        Ok(assemble(etcd))
    }
}

fn assemble(etcd: EtcdAdapter) -> System {
    let etcd = Arc::new(etcd);
    let alone = Survival {
        system: etcd.clone(),
        settings: alone_settings(),
        member: etcd.member.clone(),
        service: etcd.service.clone(),
        copies: etcd.copies.clone(),
        disk: None,
        lineage: etcd.lineage.clone(),
    };
    System {
        name: "etcd",
        gaps: &[
            "after a compaction, keys are compared by count and by samples, not by hash",
            "only the newest file of the write-ahead log is checked before the survivor is stopped",
        ],
        reader: Some(etcd.clone()),
        cluster: Some(etcd.clone()),
        restarts: Some(etcd.clone()),
        snapshots: Some(etcd.clone()),
        joins: Some(etcd.joiner()),
        rehearsal: Some(etcd.clone()),
        alone: Some(alone),
        actions: Some(etcd.own_actions()),
        ..System::default()
    }
}
