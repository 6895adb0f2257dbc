//! This host's side of a join: how the member is started, and the directories that it fills.

use std::io;
use std::path::PathBuf;

use quorate_member::host::disk_identity::{entries, resolved};
use quorate_member::host::{GateConfig, Place};
use quorate_member::service::{MANAGERS, Service};

use super::super::EtcdAdapter;
use super::super::join_only::{JoinFile, Storage, joining};
use super::super::peer_url::{self, ADVERTISED};
use super::super::settings::EtcdSettings;
use super::super::store::Store;
use crate::etcd::profile::start_alone_setting;
use crate::etcd::settings::etcd_program;

/// The member's start settings, checked to allow a join.
#[derive(Debug)]
pub(super) struct Site<'a> {
    pub(super) service: &'a Service,
    /// The etcd that the service starts, unless that is in a container or behind another program.
    pub(super) program: Option<PathBuf>,
    pub(super) peer_urls: Vec<String>,
    /// The certificate that must be valid for one of `peer_urls`.
    pub(super) certificate: Option<PathBuf>,
    /// `[gate] directory`.
    pub(super) directory: PathBuf,
    pub(super) storage: Storage,
}

impl<'a> Site<'a> {
    /// Reads the start settings, and checks that the gate can make them join.
    pub(super) async fn read(
        etcd: &'a EtcdAdapter,
        gate: &GateConfig,
        peer_url: Option<&str>,
    ) -> Result<Self, String> {
        let member = &etcd.member;
        let service = etcd.service.as_ref();
        let service =
            service.ok_or_else(|| format!("the agent cannot start etcd; configure {MANAGERS}"))?;
        let directory = resolved(gate.directory.as_ref().ok_or("set [gate] directory")?);
        let setting = service.command_setting();
        let launch = service.command().await?.behind_gate();
        let launch = launch.filter(|launch| etcd_program(launch).is_some()).ok_or_else(|| {
            format!("change {setting} to `quorate gate --config FILE -- etcd ...`")
        })?;
        let settings = EtcdSettings::read(&launch).map_err(|error| error.to_string())?;
        let name = settings.get("name").unwrap_or_else(|| "default".to_owned());
        if name != *member {
            return Err(format!("etcd's name is {name}; set it to {member}"));
        }
        let storage = Storage::of(&launch, &settings, &directory);
        if !resolved(&storage.data).starts_with(&directory) {
            let (data, directory) = (storage.data.display(), directory.display());
            return Err(format!(
                "etcd's data-dir is {data}; set [gate] directory, now {directory}, to it"
            ));
        }
        if let Some(place) =
            start_alone_setting(&launch, &[], true).map_err(|error| error.to_string())?
        {
            return Err(format!("the gate refuses {place}; remove it"));
        }
        let urls = match (settings.get(ADVERTISED), peer_url) {
            // A learner with a mistyped URL can catch up over its outgoing connections alone.
            (Some(urls), Some(voted)) if urls != voted => {
                return Err(format!("{ADVERTISED} is {urls}, not {voted}; leave out peer-url"));
            }
            (Some(urls), _) => urls,
            (None, Some(voted)) => voted.to_owned(),
            (None, None) => return Err(format!("set {ADVERTISED}, or add --param peer-url=URL")),
        };
        let peer_urls = peer_url::urls(&urls);
        let is_url = |url: &&String| url.starts_with("http://") || url.starts_with("https://");
        if let Some(url) = peer_urls.iter().find(|url| !is_url(url)) {
            return Err(format!(
                "the peer URL {url:?} is invalid; write it as http(s)://host:port"
            ));
        }
        joining(&launch, &format!("{member}={urls}")).map_err(|error| error.to_string())?;
        let certificate = settings.verified_peer_certificate();
        let is_direct = |program: &PathBuf| launch.program() == Some(program.as_path());
        let program =
            etcd_program(&launch).filter(|it| is_direct(it) && !service.is_started_elsewhere());
        let program = program.and_then(|program| launch.find(&program));
        Ok(Self { service, program, peer_urls, certificate, directory, storage })
    }

    pub(super) fn join_file(&self) -> JoinFile {
        JoinFile::of(&self.directory)
    }

    /// Checks whether the directory holds an earlier join that never reached its promotion.
    pub(super) fn is_unfinished(&self) -> bool {
        matches!(self.join_file().read(), Ok(Some(_)))
    }

    /// Checks whether the directory holds nothing that a join must not delete.
    pub(super) async fn is_vacant(&self, gate: &GateConfig) -> io::Result<bool> {
        let data = Place::look(gate)?.data()?;
        if data.is_empty() || self.is_unfinished() {
            return Ok(true);
        }
        Ok(data == ["member"] && self.is_false_start().await?)
    }

    /// Recognises the remains of a first start that the cluster turned away, as it does when a new host
    /// starts with the old command: etcd has created its database, but no log and no key.
    async fn is_false_start(&self) -> io::Result<bool> {
        let member = self.directory.join("member");
        let snap = member.join("snap");
        let is_bare = entries(&member)? == ["snap"] && entries(&snap)? == ["db"];
        Ok(is_bare && Store::new(&self.directory).summary().await.is_ok_and(|it| it.revision <= 1))
    }

    /// Checks whether the join may have come as far as asking for the promotion.
    pub(super) fn may_be_voter(&self) -> bool {
        !self.is_unfinished() && self.storage.has_log().unwrap_or(true)
    }

    pub(super) fn failed(&self, error: &io::Error) -> String {
        format!("cannot write to {}: {error}", self.directory.display())
    }
}
