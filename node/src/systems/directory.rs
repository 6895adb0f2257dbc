//! The data directory that a start command gives a known system.
//!
//! The gate judges `[gate] directory`. A member that starts on another one could found an empty cluster
//! behind an open gate (*one-writer*).

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_attest::mutant;

use crate::host::disk_identity::resolved;
use crate::host::launch::{Launch, LaunchError};
use crate::member::service::{Manager, Service};

impl Service {
    /// Checks that the gate will not refuse the start for its data directory. A unit passes, because
    /// the agent may be unable to read its environment files.
    pub(crate) async fn check_directory(&self) -> Result<(), String> {
        let (Manager::Process(_) | Manager::Commands(_), Some(own)) =
            (&self.manager, &self.remains.directory)
        else {
            return Ok(());
        };
        let checked = self.launch().await?.check_data_directory(own);
        checked.map_err(|other| format!("{other}; correct one of them"))
    }
}

impl Launch {
    /// Checks that the member would keep its data in `own`. A command passes if it does not show the
    /// directory, as a script or a container does not.
    pub fn check_data_directory(&self, own: &Path) -> Result<(), LaunchError> {
        let Some(used) = self.data_directory().map(|used| resolved(&self.path(&used))) else {
            return Ok(());
        };
        // A bind mount gives one directory two paths.
        let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
        let is_same =
            used == resolved(own) || inode(&used).is_some_and(|it| Some(it) == inode(own));
        if is_same || mutant::is("gate-ignores-data-directory") {
            return Ok(());
        }
        Err(LaunchError::OtherDirectory { used, own: own.to_owned() })
    }

    fn data_directory(&self) -> Option<PathBuf> {
        if self.container().is_some() {
            return None;
        }
        let mut checks = super::profiles().filter_map(|profile| profile.start);
        let named = (checks.find(|check| (check.is_started_by)(self))?.data_directory)(self);
        // A shell may expand variables and change its working directory.
        let is_literal = |path: &String| path.starts_with('/') && !path.contains(['$', '`']);
        named.filter(|path| self.script_at().is_none() || is_literal(path)).map(PathBuf::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_on_another_directory_is_found_wherever_that_is_set() {
        let base = tempfile::tempdir().unwrap();
        let base = base.path();
        std::fs::create_dir(base.join("own")).unwrap();
        std::fs::create_dir(base.join("pg")).unwrap();
        std::os::unix::fs::symlink("own", base.join("link")).unwrap();
        for (name, text) in [
            ("own.yml", "data-dir: own\n"),
            ("none.yml", "name: n1\n"),
            ("own.conf", "dir other\ndir \"own\"\n"),
            ("other.conf", "dir other\n"),
            ("pg/postgresql.conf", "data_directory = 'own' # elsewhere\n"),
        ] {
            std::fs::write(base.join(name), text).unwrap();
        }
        for (variable, command, passes) in [
            (None, "etcd|--data-dir|own", true),
            (None, "etcd|--data-dir=link/", true),
            (None, "etcd|--data-dir=own/default", false),
            (None, "etcd|--name|n1", false),
            (Some(("ETCD_DATA_DIR", "own")), "etcd", true),
            (Some(("ETCD_DATA_DIR", "other")), "etcd", false),
            (None, "etcd|--config-file=own.yml|--data-dir=other", true),
            (Some(("ETCD_DATA_DIR", "own")), "etcd|--config-file=none.yml", false),
            (None, "sh|-c|exec etcd --data-dir /other", false),
            (None, "sh|-c|exec etcd --data-dir $DATA", true),
            (None, "docker|run|image|etcd|--data-dir=/data", true),
            (None, "redis-server|own.conf", true),
            (None, "redis-server|other.conf", false),
            (None, "redis-server|own.conf|--dir|other", false),
            (None, "postgres|-D|own", true),
            (None, "postgres|-D|pg", true),
            (None, "postgres|-Dother", false),
            (Some(("PGDATA", "other")), "postgres", false),
            (None, "relay|--data-dir=other", true),
        ] {
            let environment = variable.map(|(name, value)| (name.into(), value.into()));
            let launch = Launch::new(command.split('|'), environment, Some(base.to_owned()));
            let checked = launch.check_data_directory(&base.join("own"));
            assert_eq!(checked.is_ok(), passes, "{variable:?} {command}: {checked:?}");
        }
    }
}
