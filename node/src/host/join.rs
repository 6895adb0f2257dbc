//! The files and settings with which a readmitted etcd member joins its cluster.

use std::io;
use std::path::{Path, PathBuf};

use quorate_proto::file;

use super::durable;
use super::launch::{EtcdSettings, Launch, LaunchError};
use super::place::entries;

const FILE: &str = ".quorate-join";
const HEADER: &str = "quorate-join/v1\ninitial-cluster ";
const BYTES_MAX: u64 = 64 << 10;
pub(crate) const STATE: &str = "initial-cluster-state";

/// Returns `launch` with the settings that make etcd join `cluster`.
pub(crate) fn joining(launch: &Launch, cluster: &str) -> Result<Launch, LaunchError> {
    let settings = EtcdSettings::read(launch)?;
    // etcd refuses a member list beside a discovery service.
    let discovery = ["discovery", "discovery-srv"].into_iter();
    let unset = discovery.filter(|name| settings.get(name).is_some()).map(|name| (name, ""));
    let changes: Vec<_> =
        unset.chain([("initial-cluster", cluster), (STATE, "existing")]).collect();
    launch.with_etcd_settings(&changes)
}

/// The directories in which a start would keep etcd's data.
#[derive(Debug)]
pub(crate) struct Storage {
    /// `data-dir`.
    pub(crate) data: PathBuf,
    /// `wal-dir`, which may lie outside of it.
    pub(crate) wal: PathBuf,
}

impl Storage {
    /// Reads them from the settings. A wrapper that hides its settings is taken to use `directory`.
    pub(crate) fn of(launch: &Launch, settings: &EtcdSettings, directory: &Path) -> Self {
        let default = || {
            let name = settings.get("name").unwrap_or_else(|| "default".to_owned());
            launch.etcd_program().map(|_| launch.path(Path::new(&format!("{name}.etcd"))))
        };
        let data = settings.path("data-dir").or_else(default).unwrap_or_else(|| directory.into());
        Self { wal: settings.path("wal-dir").unwrap_or_else(|| data.join("member/wal")), data }
    }

    /// Checks for a write-ahead log, as etcd does to tell a restart from a first start.
    pub(crate) fn has_log(&self) -> io::Result<bool> {
        Ok(entries(&self.wal)?.iter().any(|name| name.as_encoded_bytes().ends_with(b".wal")))
    }
}

/// The file `.quorate-join` in the member's data directory, which holds the members to join.
///
/// The agent writes it before etcd's first start and removes it before it asks for the promotion. A
/// directory that has it may therefore be emptied, unless the member was promoted by hand.
#[derive(Debug)]
pub(crate) struct JoinFile(PathBuf);

impl JoinFile {
    pub(crate) fn of(directory: &Path) -> Self {
        Self(directory.join(FILE))
    }

    /// Returns etcd's `initial-cluster`, or `None` if no join is under way.
    pub(crate) fn read(&self) -> io::Result<Option<String>> {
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
    pub(crate) fn write(&self, cluster: &str) -> io::Result<()> {
        durable::replace(&self.0, format!("{HEADER}{cluster}\n").as_bytes())
    }

    /// Removes the file durably.
    pub(crate) fn remove(&self) -> io::Result<()> {
        std::fs::remove_file(&self.0)?;
        self.0.parent().map_or(Ok(()), quorate_proto::file::sync_directory)
    }
}
