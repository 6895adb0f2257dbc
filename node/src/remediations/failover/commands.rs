//! `[adapter.failover]`: promotion by the operators' own commands, for any system.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::MemberId;
use quorate_attest::reading::Reading;
use serde::Deserialize;

use super::last_copy;
use super::replication::{Group, Replication, Status};
use super::route::{Route, RouteTable};
use crate::action::{Execution, MemberReader, Order};
use crate::host::program::Program;
use crate::member::copies::Copies;
use crate::member::site::Site;
use crate::remediations::table::{AdapterConfigError, Table};

/// The variable with the member that `status` or `follow` is about.
const PEER: &str = "QUORATE_PEER";
/// The variable with the new primary.
const PRIMARY: &str = "QUORATE_PRIMARY";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CommandsTable {
    members: Vec<String>,
    status: Vec<String>,
    promote: Vec<String>,
    follow: Option<Vec<String>>,
    demote: Option<Vec<String>>,
    #[serde(default)]
    demote_keeps_data: bool,
    forensic_dir: Option<PathBuf>,
    #[serde(default)]
    local: bool,
    #[serde(default)]
    max_lag: u64,
    route: Option<RouteTable>,
}

#[derive(Debug)]
struct Commands {
    own: MemberId,
    status: Program,
    promote: Program,
    follow: Option<Program>,
    demote: Option<Program>,
    /// The data directory, if `demote` may discard any of it, and the folder for its copies.
    copied: Option<(PathBuf, PathBuf)>,
    is_local: bool,
}

pub(super) fn group(site: &Site<'_>, table: &Table) -> Result<Group, AdapterConfigError> {
    let read: CommandsTable = table.clone().read()?;
    let command =
        |key: &'static str, words: &[String]| Program::configured(site, table, key, words);
    let member = |name: &String| {
        name.parse::<MemberId>().map_err(|why| table.refuse("members", name, why.to_string()))
    };
    let copied = site.gate.directory.clone().filter(|_| !read.demote_keeps_data).map(|data| {
        last_copy::folder((site, table), read.forensic_dir.as_deref(), &data).map(|it| (data, it))
    });
    let driver = Commands {
        copied: copied.transpose()?,
        own: site.member.clone(),
        status: command("status", &read.status)?,
        promote: command("promote", &read.promote)?,
        follow: read.follow.as_deref().map(|words| command("follow", words)).transpose()?,
        demote: read.demote.as_deref().map(|words| command("demote", words)).transpose()?,
        is_local: read.local,
    };
    Ok(Group {
        members: read.members.iter().map(member).collect::<Result<_, _>>()?,
        driver: Arc::new(driver),
        max_lag: read.max_lag,
        route: Route::new(site, table, read.route.as_ref())?,
    })
}

impl Commands {
    fn demotion(&self) -> Result<&Program, String> {
        let missing = "set `demote` in [adapter.failover] to a command that makes it a standby";
        self.demote.as_ref().ok_or_else(|| missing.to_owned())
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl MemberReader for Commands {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        Ok(self.status(&self.own, deadline).await?.reading)
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Replication for Commands {
    fn name(&self) -> &'static str {
        "failover"
    }

    fn is_local(&self) -> bool {
        self.is_local
    }

    async fn status(&self, member: &MemberId, deadline: Duration) -> Result<Status, String> {
        Status::parse(&self.status.env(PEER, member).succeeds(deadline).await?)
    }

    async fn promote(&self, member: &MemberId, order: &Order) -> Execution {
        self.promote.env(PRIMARY, member).apply(order).await
    }

    async fn follow(
        &self,
        standby: &MemberId,
        primary: &MemberId,
        order: &Order,
    ) -> Result<(), String> {
        let Some(follow) = &self.follow else { return Ok(()) };
        let command = follow.env(PEER, standby).env(PRIMARY, primary);
        command.succeeds_for(order).await.map(drop)
    }

    fn can_demote(&self, _primary: Option<&MemberId>) -> Result<(), String> {
        self.demotion().map(drop)
    }

    /// The commands tell no history, so nothing shows that the member's data is all on the primary.
    async fn at_risk(&self, _primary: Option<&Reading>) -> Result<Option<Copies>, String> {
        let Some((data, folder)) = self.copied.clone() else { return Ok(None) };
        let listed = quorate_platform::blocking::run(move || {
            let copies = data.exists().then(|| last_copy::copies(&data, &folder, |_| true));
            copies.transpose().map_err(|why| format!("cannot list {}: {why}", data.display()))
        });
        listed.await.map_err(|why| why.to_string())?
    }

    async fn demote(&self, primary: Option<&MemberId>, order: &Order) -> Result<(), String> {
        let command = self.demotion()?.env(PRIMARY, primary.map_or("", MemberId::as_str));
        command.succeeds_for(order).await.map(drop)
    }
}
