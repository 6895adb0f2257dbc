//! `[adapter.failover]`: promotion by the operators' own commands, for any system.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::reading::Reading;
use quorate_member::host::program::Program;
use quorate_member::last_copy::{self, Discardable};
use quorate_member::primitive::MemberReader;
use quorate_member::primitive::step::{Step, StepError};
use quorate_member::replication::{Demotion, Group, Replication, Standby, Status};
use quorate_member::route::{Route, RouteTable};
use quorate_member::table::{AdapterConfigError, Table};
use serde::Deserialize;

use crate::remediations::site::AgentSite;

/// The variable with the member that `status` or `follow` is about.
const PEER: &str = "QUORATE_PEER";
/// The variable with the new primary.
const PRIMARY: &str = "QUORATE_PRIMARY";
const NO_DEMOTE: &str = "set `demote` in [adapter.failover] to a command that makes it a standby";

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
}

pub(super) fn group(site: &AgentSite<'_>, table: &Table) -> Result<Group, AdapterConfigError> {
    let read: CommandsTable = table.clone().read()?;
    let command =
        |key: &'static str, words: &[String]| Program::configured(site, table, key, words);
    let member = |name: &String| {
        name.parse::<MemberId>().map_err(|why| table.refuse("members", name, why.to_string()))
    };
    let discardable = |data_dir: PathBuf| {
        let folder = last_copy::folder((site, table), read.forensic_dir.as_deref(), &data_dir);
        folder.map(|folder| Discardable { data_dir, folder, is_data: |_| true })
    };
    let data_dir = site.gate.directory.clone().filter(|_| !read.demote_keeps_data);
    let discardable = data_dir.map(discardable).transpose()?;
    let driver = Commands {
        own: site.member.clone(),
        status: command("status", &read.status)?,
        promote: command("promote", &read.promote)?,
        follow: read.follow.as_deref().map(|words| command("follow", words)).transpose()?,
        demote: read.demote.as_deref().map(|words| command("demote", words)).transpose()?,
    };
    Ok(Group {
        name: "failover",
        members: read.members.iter().map(member).collect::<Result<_, _>>()?,
        driver: Arc::new(driver),
        max_lag: read.max_lag,
        route: Route::new(site, table, read.route.as_ref())?,
        is_local: read.local,
        demotion: if read.demote.is_some() { Demotion::Always } else { Demotion::Never(NO_DEMOTE) },
        discardable,
        if_empty: None,
        warnings: None,
        rehearsal: None,
    })
}

#[quorate_macros::async_impl]
impl MemberReader for Commands {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        Ok(self.status(&self.own, deadline).await?.reading)
    }
}

#[quorate_macros::async_impl]
impl Replication for Commands {
    async fn status(&self, member: &MemberId, deadline: Duration) -> Result<Status, String> {
        Status::parse(&self.status.env(PEER, member).succeeds(deadline).await?)
    }

    async fn promote(&self, member: &MemberId, step: &Step) -> Result<(), StepError> {
        self.promote.env(PRIMARY, member).perform(step).await.map(drop)
    }

    async fn follow(&self, standby: Standby<'_>, step: &Step) -> Result<(), String> {
        let command = match standby {
            Standby::Running { member, primary, .. } => {
                let Some(follow) = &self.follow else { return Ok(()) };
                follow.env(PEER, member).env(PRIMARY, primary)
            }
            Standby::Stopped { primary } => {
                let demote = self.demote.as_ref().ok_or(NO_DEMOTE)?;
                demote.env(PRIMARY, primary.map_or("", MemberId::as_str))
            }
        };
        command.succeeds_in(step).await.map(drop)
    }
}
