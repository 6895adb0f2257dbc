//! The `data` capability: backups of a member, and every action that replaces its data.
//!
//! All such actions work alike. The new data is built and checked beside the old, the member is
//! stopped, the contents are exchanged, and the member is started and measured. If it does not serve
//! the new data, the old data is put back. The old data is never deleted.
//!
//! * [`Backups`] takes, verifies and expires backups, by way of `repository`, `manifest`, `archive`
//!   and `retention`, in a `store` or in `s3`. `deployment`, `catalog` and `fall` tell which backups
//!   are its own and sound; `links` and `volume` check the folders. `received` holds the snapshots that
//!   operators send instead.
//! * `config`: the table. `request`: an action's parameters. `system`: the configured commands.
//! * `examine`: witness and preconditions. `stage`: building the new data. `swap`: exchanging it.
//!   `kept`: whether the member may start on it. `replace`: the whole action and its verification.
//!   `following`: whether a follower follows its writer again.

mod archive;
mod backups;
mod catalog;
mod config;
mod deployment;
pub(crate) mod drill;
mod error;
mod examine;
mod fall;
mod following;
mod kept;
mod links;
mod manifest;
mod received;
mod replace;
mod repository;
mod request;
mod retention;
mod s3;
mod stage;
mod store;
mod swap;
mod system;
#[cfg(test)]
mod tests;
pub(crate) mod volume;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::reading::Reading;
use quorate_attest::reading::health::Trouble;
use quorate_attest::remediation::Kind;
use quorate_member::peers::Peers;
use quorate_member::primitive::cluster::ClusterView;
use quorate_member::primitive::{
    Action, DiskError, DiskRead, FileGroup, Measure, MemberReader, Observation, PrepareRefused,
    ReaderStyle, Symptom, Witness,
};
use quorate_member::probe::Probe;
use quorate_member::service::Service;
use quorate_member::table::Table;

pub(crate) use self::backups::BackupState;
pub use self::backups::Backups;
pub use self::catalog::Catalog;
pub(crate) use self::config::{NAME, directory_beside, repository_beside};
pub(crate) use self::deployment::LogFacts;
pub use self::error::{BackupError, Progress};
pub(crate) use self::examine::estimate;
pub(crate) use self::fall::RUN_HISTORY;
pub use self::manifest::{Backup, Manifest};
pub(crate) use self::received::Received;
pub(crate) use self::repository::Repository;
pub(crate) use self::request::{PARAMETERS, required_backup};
pub(crate) use self::swap::{Directory, Swap, remove_tree, with_work_folder};
use self::system::System;
use crate::action::role::Roles;
use crate::action::{
    Adapter, Assessment, Built, Case, Description, Execution, MeasuredEffect, Order, PermitOffers,
    Prepared, Purpose,
};
use crate::remediations::site::AgentSite;

#[derive(Debug, Clone)]
pub(crate) struct Data {
    kinds: Vec<Kind>,
    member: String,
    host: Option<String>,
    directory: Directory,
    backups: Option<Backups>,
    system: System,
    service: Option<Service>,
    /// The own member's probe.
    probe: Option<Probe>,
    peers: Peers,
    /// The time in which a started member must serve.
    start_limit: Duration,
    permits: PermitOffers,
    progress: Progress,
}

pub(crate) fn build(site: &AgentSite<'_>, table: Table) -> Built {
    Ok(Arc::new(Data::new(site, &table)?))
}

impl Data {
    /// Returns the backups, if a store is configured.
    pub(crate) const fn backups(&self) -> Option<&Backups> {
        self.backups.as_ref()
    }

    /// Puts the old data back if a crash has interrupted a replacement. No action may be running.
    pub(crate) fn recover(&self) {
        let directory = self.directory.path.display();
        match self.directory.recover() {
            Ok(false) => {}
            Ok(true) => tracing::warn!(%directory, "undid an interrupted replacement of the data"),
            Err(error) => tracing::error!(
                %directory, %error,
                "cannot undo an interrupted replacement of the data; the gate stays closed"
            ),
        }
    }
}

#[quorate_macros::async_impl]
impl Adapter for Data {
    fn describe(&self) -> Description {
        Description::judging(NAME, &self.kinds, &[])
    }

    fn roles(&self) -> Roles<'_> {
        let adds_to_readings = self.system.has("position") || self.system.has("role");
        let reader = adds_to_readings.then_some::<&dyn MemberReader>(self);
        Roles { cluster: Some(self), reader, ..Roles::default() }
    }

    async fn probe(&self, _action: &Action, deadline: Duration) -> Observation {
        let position = self.system.position(deadline).await;
        Observation::of(&Witness::default().with("position", measure(position)))
    }

    async fn assess(&self, case: Case<'_>) -> Result<Assessment, PrepareRefused> {
        let is_thorough = case.purpose == Purpose::Preflight;
        Box::pin(self.examine(case.action, case.deadline, is_thorough)).await.map(Into::into)
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let execution = Box::pin(self.replace(prepared, order)).await;
        self.progress.clear();
        execution
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        Box::pin(self.judge(prepared, deadline)).await
    }

    async fn clean_up(&self, prepared: &Prepared) {
        self.resume(prepared).await;
    }

    fn copies(&self, _kind: Kind) -> bool {
        true
    }

    fn progress(&self) -> Option<String> {
        self.progress.now()
    }

    async fn rollback(&self, _prepared: &Prepared, _order: &Order) -> Execution {
        let why = "this action has no rollback; propose a restore";
        Execution::refused(why)
    }
}

#[quorate_macros::async_impl]
impl ClusterView for Data {
    async fn versions(&self, deadline: Duration) -> BTreeMap<String, Option<String>> {
        let peers = self.peers.others().into_iter().map(|(name, _)| name.to_string());
        self.system.versions(peers.chain([self.member.clone()]).collect(), deadline).await
    }
}

#[quorate_macros::async_impl]
impl MemberReader for Data {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        self.system.read(deadline).await
    }

    async fn read_disk(&self, of: DiskRead<'_>, deadline: Duration) -> Result<Reading, DiskError> {
        let has_commands = self.system.has("role") || self.system.has("position");
        match self.system.guarded.reader() {
            Some(reader) if !of.is_own() || of == DiskRead::ForStart && !has_commands => {
                reader.read_disk(of, deadline).await
            }
            Some(_) | None if of.is_own() => {
                self.system.read_disk(&self.directory.path, deadline).await
            }
            Some(_) | None => Err(DiskError::Unsupported(None)),
        }
    }

    async fn diagnose(&self, symptom: Symptom, deadline: Duration) -> Option<Trouble> {
        self.system.guarded.reader()?.diagnose(symptom, deadline).await
    }

    fn style(&self) -> ReaderStyle {
        self.system.guarded.reader().map(MemberReader::style).unwrap_or_default()
    }

    async fn limits(&self, deadline: Duration) -> Vec<quorate_proto::pb::v1::HostCheck> {
        let Some(reader) = self.system.guarded.reader() else { return Vec::new() };
        reader.limits(deadline).await
    }

    async fn files(&self, group: FileGroup, deadline: Duration) -> Result<Vec<PathBuf>, String> {
        let Some(reader) = self.system.guarded.reader() else { return Ok(Vec::new()) };
        reader.files(group, deadline).await
    }

    async fn was_started(&self) -> Option<bool> {
        self.system.was_started().await
    }
}

fn measure(value: Option<impl ToString>) -> Measure {
    value.map_or(Measure::Unreachable, |value| Measure::Value(value.to_string()))
}
