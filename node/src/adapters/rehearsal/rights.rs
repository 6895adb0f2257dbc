//! Checks that the agent's unit allows what the member's commands need.

use std::path::PathBuf;

use quorate_attest::remediation::Kind;
use quorate_member::primitive::alone::Footprint;
use quorate_member::primitive::{FileGroup, PREFLIGHT_MAX};
use quorate_member::text::list;
use quorate_proto::pb::v1::HostCheck;
use quorate_systems as systems;
use rustix::fs::{Access, access};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use super::Rehearsal;
use crate::adapters::Adapters;

const NAME: &str = "rights";

impl Adapters {
    /// Returns the directories that a recovery writes, as far as the adapter knows them.
    pub(crate) async fn written_directories(&self) -> Result<Vec<PathBuf>, String> {
        let adapter = self.of(Kind::DeclareDead).ok();
        if let Some(steps) = adapter.as_ref().and_then(|it| it.roles().rehearsal) {
            let Footprint { data, other, copies, .. } = steps.footprint(true).await?;
            return Ok([data, other, vec![copies]].concat());
        }
        let Some(reader) = self.reader() else { return Ok(Vec::new()) };
        Ok(reader.files(FileGroup::Data, PREFLIGHT_MAX).await.unwrap_or_default())
    }
}

impl Rehearsal<'_> {
    /// Names the directories that the agent cannot write. The preflight reports a failure to list them.
    pub(super) async fn unwritable(&self) -> Option<HostCheck> {
        let mut paths = self.adapters.written_directories().await.ok()?;
        let denied = quorate_platform::blocking::run(move || {
            paths.sort();
            paths.dedup();
            paths.retain(|path| path.exists() && access(path, Access::WRITE_OK).is_err());
            paths
        });
        let denied = denied.await.ok().filter(|paths| !paths.is_empty())?;
        let names = list(denied.iter().map(|path| path.display().to_string()));
        let fact = format!("the agent cannot write {names}, which a recovery may need");
        let fix = "let the agent's user write there, and run `sudo quorate up \
                   /etc/quorate/agent`, which updates ReadWritePaths=";
        Some(HostCheck::warning(NAME, fact, fix))
    }

    /// Checks a right that a drill cannot try, because it runs outside the unit's system call filter.
    pub(super) fn netlink(&self) -> Option<HostCheck> {
        if self.system.as_str() != systems::system_file::NAME {
            return None;
        }
        let why = socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)
            .err()?;
        let fact = format!(
            "the system file's commands cannot list the network interfaces, which many servers need \
             to start: {why}"
        );
        let fix = "add AF_NETLINK to RestrictAddressFamilies= of the agent's unit, and restart it";
        Some(HostCheck::warning(NAME, fact, fix))
    }
}
