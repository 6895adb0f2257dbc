//! `[adapter.postgres]`: PostgreSQL 13 and later with streaming replication, through `psql` and
//! `pg_rewind`. libpq therefore handles TLS and authentication.

mod admission;
mod client;
mod disk;
mod driver;
mod follow;
mod forecast;
mod host_files;
pub(super) mod init;
mod limits;
mod mark;
mod own;
pub(super) mod profile;
mod reading;
mod rehearse;
mod rejoin;
mod server;
mod session;
mod synchronous;
mod trouble;
mod wal;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_member::agent::AgentLink;
use quorate_member::host::program::Program;
use quorate_member::last_copy::{self, Discardable};
use quorate_member::primitive::system::System;
use quorate_member::replication::{Demotion, Group};
use quorate_member::route::{Route, RouteTable};
use quorate_member::service::{Manager, Service};
use quorate_member::site::Site;
use quorate_member::systemd_unit::MemberUnit;
use quorate_member::table::{AdapterConfigError, Table};
use serde::Deserialize;
use tokio::sync::Mutex;

use self::client::{Client, split};
pub(crate) use self::limits::as_gated;
use self::own::Own;

/// The time limit of one query during an action.
const ASK: Duration = Duration::from_secs(10);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PostgresTable {
    members: BTreeMap<String, String>,
    data_dir: PathBuf,
    forensic_dir: Option<PathBuf>,
    bin_dir: Option<PathBuf>,
    config_file: Option<PathBuf>,
    user: Option<String>,
    password_file: Option<PathBuf>,
    #[serde(default)]
    connection: String,
    route: Option<RouteTable>,
}

#[derive(Debug)]
struct Postgres {
    own: MemberId,
    client: Client,
    data_dir: PathBuf,
    /// The folder for the copy that precedes a rewind.
    forensic_dir: PathBuf,
    config_file: Option<PathBuf>,
    agent: AgentLink,
    unit: Option<MemberUnit>,
    /// The connection for the readings of the own member.
    kept: Mutex<Own>,
}

pub(crate) fn build(site: &Site<'_>, table: Table) -> Result<System, AdapterConfigError> {
    Ok(System { replication: Some(group(site, &table)?), ..System::default() })
}

pub(crate) fn group(site: &Site<'_>, table: &Table) -> Result<Group, AdapterConfigError> {
    let read: PostgresTable = table.clone().read()?;
    if read.connection.contains("://") || read.connection.contains(char::is_control) {
        let why = "write libpq's keywords on one line, such as `sslmode=verify-full`";
        return Err(table.refuse("connection", "…", why));
    }
    let mut members = BTreeMap::new();
    for (name, address) in &read.members {
        let member = name.parse::<MemberId>();
        let member = member.map_err(|why| table.refuse("members", name, why.to_string()))?;
        split(address).ok_or_else(|| table.refuse("members", address, "expected HOST:PORT"))?;
        members.insert(member, address.clone());
    }
    if !members.contains_key(site.member) {
        let why = "this agent's own member is missing; add its address";
        return Err(table.refuse("members", site.member.as_str(), why));
    }
    let absolute = |path: &Path| {
        let path = site.path(path);
        std::path::absolute(&path).unwrap_or(path)
    };
    let client = Client {
        addresses: members,
        cluster: site.cluster.clone(),
        own: site.member.clone(),
        agent: table.agent(),
        user: read.user.unwrap_or_else(|| "postgres".to_owned()),
        keywords: read.connection,
        bin_dir: read.bin_dir.as_deref().map(absolute).unwrap_or_default(),
        password_file: read.password_file.as_deref().map(absolute),
        directory: site.path(Path::new(".")),
    };
    for name in ["psql", "pg_rewind"] {
        table.note_program("bin_dir", &Program::new([client.bin_dir.join(name)]));
    }
    let data_dir = absolute(&read.data_dir);
    let forensic_dir = last_copy::folder((site, table), read.forensic_dir.as_deref(), &data_dir)?;
    let (members, if_empty) =
        (client.addresses.keys().cloned().collect(), disk::no_data(&data_dir));
    let discardable = Discardable {
        data_dir: data_dir.clone(),
        folder: forensic_dir.clone(),
        is_data: |link| link.starts_with("pg_wal") || link.starts_with("pg_tblspc"),
    };
    let driver = Arc::new(Postgres {
        own: site.member.clone(),
        client,
        data_dir,
        forensic_dir,
        config_file: read.config_file.as_deref().map(absolute),
        agent: table.agent(),
        unit: Service::of(site, table).and_then(|service| match service.manager {
            Manager::Unit(unit) => Some(unit),
            Manager::Process(_) | Manager::Commands(_) => None,
        }),
        kept: Mutex::default(),
    });
    Ok(Group {
        name: "postgres",
        members,
        route: Route::new(site, table, read.route.as_ref())?,
        max_lag: 0,
        is_local: false,
        demotion: Demotion::BehindPrimary,
        discardable: Some(discardable),
        if_empty: Some(if_empty),
        warnings: Some(forecast::warnings),
        rehearsal: Some(driver.clone()),
        driver,
    })
}
