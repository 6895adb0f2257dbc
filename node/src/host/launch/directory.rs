//! The data directory that a start command gives etcd, PostgreSQL or Redis.
//!
//! The gate judges `[gate] directory`. A member that starts on another one could found an empty cluster
//! behind an open gate (*one-writer*).

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_attest::mutant;
use quorate_proto::file;

use super::{EtcdSettings, Launch, LaunchError};
use crate::host::place::resolved;

impl Launch {
    /// Checks that the member would keep its data in `own`. A command passes if it does not show the
    /// directory, as a script or a container does not.
    ///
    /// # Errors
    /// [`LaunchError::OtherDirectory`] if it would use another one.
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
        let words = self.words();
        let arguments_of = |program: &str| {
            let at = words.iter().position(|word| Path::new(word).ends_with(program))?;
            Some(&words[at + 1..])
        };
        let named = match (self.etcd_program(), arguments_of("redis-server")) {
            (Some(program), _) => self.etcd_directory(&program),
            (None, Some(arguments)) => self.redis_directory(arguments),
            (None, None) => self.postgres_directory(arguments_of("postgres")?),
        };
        // A shell may expand variables and change its working directory.
        let is_literal = |path: &String| path.starts_with('/') && !path.contains(['$', '`']);
        named.filter(|path| self.script_at().is_none() || is_literal(path)).map(PathBuf::from)
    }

    fn etcd_directory(&self, program: &Path) -> Option<String> {
        let settings = EtcdSettings::read(self).ok()?;
        // A script or wrapper may add the setting, and the word may be a user's name.
        let is_script = |path: PathBuf| {
            let mut start = [0; 2];
            File::open(path).and_then(|mut it| it.read_exact(&mut start)).is_ok() && start == *b"#!"
        };
        let may_be_added =
            self.program() != Some(program) || self.find(program).is_some_and(is_script);
        let default = || format!("{}.etcd", settings.get("name").as_deref().unwrap_or("default"));
        settings.get("data-dir").or_else(|| (!may_be_added).then(default))
    }

    fn redis_directory(&self, arguments: &[String]) -> Option<String> {
        if let Some(pair) = arguments.windows(2).rfind(|pair| pair[0] == "--dir") {
            return Some(pair[1].clone());
        }
        let path = self.path(Path::new(arguments.first().filter(|it| !it.starts_with('-'))?));
        last_setting(&path, "dir")?
    }

    fn postgres_directory(&self, arguments: &[String]) -> Option<String> {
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
        let variable = || self.environment.get(&OsString::from("PGDATA"))?.to_str().map(Into::into);
        let directory = flag.or_else(variable)?;
        // `-D` may name a directory that holds only the configuration.
        let settings = self.path(Path::new(&directory)).join("postgresql.conf");
        last_setting(&settings, "data_directory").unwrap_or(Some(directory))
    }
}

/// Reads `name value` or `name = value` from a configuration file. Returns `None` if the file does not
/// set it, and `Some(None)` if a file that it includes later may change it.
fn last_setting(path: &Path, name: &str) -> Option<Option<String>> {
    let text = file::read_text(path, file::TEXT_BYTES_MAX).ok()?;
    let mut found = None;
    for (key, value) in text.lines().filter_map(|line| line.trim().split_once([' ', '\t', '='])) {
        let value = value.trim_start_matches([' ', '\t', '=']);
        if key.eq_ignore_ascii_case(name) {
            let value = match value.strip_prefix(['"', '\'']) {
                Some(quoted) => quoted.split(['"', '\'']).next(),
                None => value.split_whitespace().next(),
            };
            found = Some(value.map(str::to_owned));
        } else if key == "include" {
            found = Some(None);
        }
    }
    found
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
