//! The files and settings with which a readmitted etcd member joins its cluster.
//!
//! etcd bootstraps when it finds no write-ahead log and `initial-cluster-state` is not `existing`. Two
//! readmitted members with their first start commands would form a second, empty cluster. The gate
//! refuses such a start, unless the agent has left join settings for it in the data directory.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use quorate_attest::mutant;
use quorate_member::host::disk_identity::entries;
use quorate_member::host::durable;
use quorate_member::host::launch::{Launch, LaunchError};
use quorate_member::profile::Founding;
use quorate_member::profile::JoinRefused::{self, Unreadable, WouldBootstrap};
use quorate_platform::file;

use super::settings::{EtcdSettings, etcd_program, with_etcd_settings};

const FILE: &str = ".quorate-join";
const HEADER: &str = "quorate-join/v1\ninitial-cluster ";
const BYTES_MAX: u64 = 64 << 10;
const STATE: &str = "initial-cluster-state";
/// The settings of the discovery services. A configuration file has those of 3.6 in the last one.
const DISCOVERY: [&str; 5] =
    ["discovery", "discovery-srv", "discovery-endpoints", "discovery-token", "discovery-config"];

/// Returns the start of a readmitted member on `directory`, unless it would bootstrap.
pub(super) fn check(launch: Launch, directory: &Path) -> Result<Launch, JoinRefused> {
    let refused = |error: LaunchError| WouldBootstrap(error.to_string());
    let settings = EtcdSettings::read(&launch).map_err(refused)?;
    let storage = Storage::of(&launch, &settings, directory);
    if storage.has_log().map_err(Unreadable)? {
        if storage.data.join("member").try_exists().map_err(Unreadable)? {
            return Ok(launch);
        }
        let wal = storage.wal.display();
        return Err(WouldBootstrap(format!("{wal} holds an old write-ahead log; move it aside")));
    }
    if let Some(cluster) = JoinFile::of(directory).read().map_err(Unreadable)? {
        return joining(&launch, &cluster).map_err(refused);
    }
    if settings.get(STATE).as_deref() == Some("existing") || mutant::is("readmitted-bootstraps") {
        return Ok(launch);
    }
    let why = format!("it has no data, and the start command does not set {STATE} to existing");
    Err(WouldBootstrap(why))
}

/// Returns the cluster that a start on `directory` would found, if it would found one.
pub(super) fn founding(launch: &Launch, directory: &Path) -> io::Result<Option<Founding>> {
    // A wrapper may hide any setting, and etcd does not start with an unreadable file.
    let settings = EtcdSettings::read(launch).ok().filter(|_| etcd_program(launch).is_some());
    let Some(settings) = settings else { return Ok(None) };
    if settings.get(STATE).as_deref() == Some("existing")
        || Storage::of(launch, &settings, directory).has_log()?
    {
        return Ok(None);
    }
    let cluster = settings.get("initial-cluster").unwrap_or_default();
    let names: BTreeSet<&str> =
        cluster.split(',').filter_map(|entry| Some(entry.split_once('=')?.0.trim())).collect();
    let has_others = names.len() > 1 || DISCOVERY.iter().any(|name| settings.has(name));
    Ok(Some(if has_others { Founding::WithOthers } else { Founding::Alone }))
}

/// Returns `launch` with the settings that make etcd join `cluster`.
pub(super) fn joining(launch: &Launch, cluster: &str) -> Result<Launch, LaunchError> {
    let settings = EtcdSettings::read(launch)?;
    // etcd refuses a member list beside a discovery service.
    let unset = DISCOVERY.into_iter().filter(|name| settings.has(name)).map(|name| (name, ""));
    let changes: Vec<_> =
        unset.chain([("initial-cluster", cluster), (STATE, "existing")]).collect();
    with_etcd_settings(launch, &changes)
}

/// The directories in which a start would keep etcd's data.
#[derive(Debug)]
pub(super) struct Storage {
    /// `data-dir`.
    pub(super) data: PathBuf,
    /// `wal-dir`, which may lie outside of it.
    pub(super) wal: PathBuf,
}

impl Storage {
    /// Reads them from the settings. A wrapper that hides its settings is taken to use `directory`.
    pub(super) fn of(launch: &Launch, settings: &EtcdSettings, directory: &Path) -> Self {
        let default = || {
            let name = settings.get("name").unwrap_or_else(|| "default".to_owned());
            etcd_program(launch).map(|_| launch.path(Path::new(&format!("{name}.etcd"))))
        };
        let data = settings.path("data-dir").or_else(default).unwrap_or_else(|| directory.into());
        Self { wal: settings.path("wal-dir").unwrap_or_else(|| data.join("member/wal")), data }
    }

    /// Checks for a write-ahead log, as etcd does to tell a restart from a first start.
    pub(super) fn has_log(&self) -> io::Result<bool> {
        Ok(entries(&self.wal)?.iter().any(|name| name.as_encoded_bytes().ends_with(b".wal")))
    }
}

/// The file `.quorate-join` in the member's data directory, which holds the members to join.
///
/// The agent writes it before etcd's first start and removes it before it asks for the promotion. A
/// directory that has it may therefore be emptied, unless the member was promoted by hand.
#[derive(Debug)]
pub(super) struct JoinFile(PathBuf);

impl JoinFile {
    pub(super) fn of(directory: &Path) -> Self {
        Self(directory.join(FILE))
    }

    pub(super) fn path(self) -> PathBuf {
        self.0
    }

    /// Returns etcd's `initial-cluster`, or `None` if no join is under way.
    pub(super) fn read(&self) -> io::Result<Option<String>> {
        let Some(bytes) = file::read_optional(&self.0, BYTES_MAX)? else { return Ok(None) };
        let text = std::str::from_utf8(&bytes).ok();
        let cluster = text.and_then(|text| text.strip_prefix(HEADER)?.strip_suffix('\n'));
        let damaged = || {
            io::Error::other(format!(
                "{} is damaged; remove it and propose the rejoin again",
                self.0.display()
            ))
        };
        cluster.map(|cluster| Some(cluster.to_owned())).ok_or_else(damaged)
    }

    /// Writes the file durably.
    pub(super) fn write(&self, cluster: &str) -> io::Result<()> {
        durable::replace(&self.0, format!("{HEADER}{cluster}\n").as_bytes())
    }

    /// Removes the file durably.
    pub(super) fn remove(&self) -> io::Result<()> {
        std::fs::remove_file(&self.0)?;
        self.0.parent().map_or(Ok(()), quorate_platform::file::sync_directory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_leaves_no_setting_of_a_discovery_service() {
        let folder = tempfile::tempdir().unwrap();
        let yaml = "discovery-config:\n  discovery-token: t\n  client:\n    endpoints: [a]\n";
        std::fs::write(folder.path().join("e.yaml"), yaml).unwrap();
        for (command, variable) in [
            ("etcd --discovery-endpoints a,b --name n1 --discovery-token=t", "ETCD_NAME"),
            ("etcd --discovery-token t", "ETCD_DISCOVERY_ENDPOINTS"),
            ("etcd --config-file=e.yaml", "ETCD_NAME"),
        ] {
            let directory = Some(folder.path().to_owned());
            let launch =
                Launch::new(command.split(' '), [(variable.into(), "a".into())], directory);
            assert_eq!(founding(&launch, folder.path()).unwrap(), Some(Founding::WithOthers));

            let joins = joining(&launch, "n1=x,n2=y").unwrap();
            let settings = EtcdSettings::read(&joins).unwrap();
            assert_eq!(settings.get("initial-cluster").as_deref(), Some("n1=x,n2=y"));
            assert!(!DISCOVERY.iter().any(|name| settings.has(name)), "{command}");
            // etcd takes an empty `--discovery-endpoints=` for a list of one.
            let words = joins.words();
            assert!(!words.iter().any(|it| it.contains("discovery") || it == "a,b"), "{words:?}");
        }
    }
}
