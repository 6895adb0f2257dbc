//! PostgreSQL's profile, with the gate's check of its start command.

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;

use quorate_member::host::launch::{Launch, last_setting};
use quorate_member::peers::Peers;
use quorate_member::primitive::{MemberReader, failover};
use quorate_member::profile::{Profile, StartCheck};
use quorate_member::service::Service;
use quorate_member::site::Site;

use super::disk::DirectoryReader;
use super::init;

pub(crate) fn profile() -> Profile {
    Profile {
        name: "postgres".into(),
        position_unit: Some("WAL bytes"),
        adapter: Some((super::build, failover::PARAMETERS)),
        playbooks: init::PLAYBOOKS.into(),
        flags: vec!["--unit", "--pg-bin"].into(),
        template: Some(init::template()),
        port_probe: Some((init::PORT, "postgres://{address}".into())),
        test: Some(init::test_recipe()),
        start: Some(StartCheck::new(|it| it.arguments_of("postgres").is_some(), data_directory)),
        mark: Some(super::mark::MARK),
        replication: Some(super::group),
        reader: Some(reader),
        forensic_key: Some("forensic_dir".into()),
        ..Profile::default()
    }
}

/// Returns a reader of the data directory, if the member's start command or probe is PostgreSQL's.
fn reader(site: &Site<'_>, _: Option<Service>, _: &Peers) -> Option<Arc<dyn MemberReader>> {
    let probe = site.probe.own.clone()?;
    let started = site.process.and_then(|process| {
        let added = process.environment.iter().map(|(name, it)| (name.into(), it.into()));
        let environment = std::env::vars_os().chain(added);
        let launch = Launch::new(&process.command, environment, process.directory.clone());
        Some(launch.path(Path::new(&data_directory(&launch)?)))
    });
    let is_postgres = started.is_some() || probe.to_string().starts_with("postgres://");
    let data_dir = site.gate.directory.clone().filter(|_| is_postgres).or(started)?;
    Some(Arc::new(DirectoryReader { data_dir, probe }))
}

fn data_directory(launch: &Launch) -> Option<String> {
    let arguments = launch.arguments_of("postgres")?;
    let set = arguments.iter().rev().find_map(|word| {
        let (name, value) = word.trim_start_matches('-').split_once('=')?;
        matches!(name, "data_directory" | "data-directory").then(|| value.to_owned())
    });
    if set.is_some() || arguments.iter().any(|word| word.contains("config_file")) {
        return set;
    }
    let flag = arguments.iter().enumerate().rev().find_map(|(at, word)| {
        let joined = word.strip_prefix("-D")?;
        if joined.is_empty() { arguments.get(at + 1).cloned() } else { Some(joined.to_owned()) }
    });
    let variable = || launch.environment.get(&OsString::from("PGDATA"))?.to_str().map(Into::into);
    let directory = flag.or_else(variable)?;
    // `-D` may name a directory that holds only the configuration.
    let settings = launch.path(Path::new(&directory)).join("postgresql.conf");
    last_setting(&settings, "data_directory").unwrap_or(Some(directory))
}
