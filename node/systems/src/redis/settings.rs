//! The settings with which Redis starts: its configuration files, and then its arguments.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_member::host::launch::Launch;
use quorate_platform::file;

/// The deepest nesting of `include`.
const DEPTH_MAX: usize = 8;

/// The last value of each directive.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Settings(pub(super) BTreeMap<String, String>);

impl Settings {
    pub(super) fn read(launch: &Launch) -> Result<Self, String> {
        let arguments = launch.arguments_of(super::PROGRAM);
        let arguments = arguments.ok_or("the start command does not name redis-server")?;
        let mut settings = Self::default();
        for words in arguments.chunk_by(|_, next| !next.starts_with("--")) {
            let line = words.join(" ");
            match line.strip_prefix("--") {
                Some(line) => settings.apply(line, launch, 0)?,
                None => settings.include(&launch.path(Path::new(&line)), launch, 0)?,
            }
        }
        Ok(settings)
    }

    fn include(&mut self, path: &Path, launch: &Launch, depth: usize) -> Result<(), String> {
        let failed = |why: &dyn ToString| {
            let (path, why) = (path.display(), why.to_string());
            format!("cannot read {path}: {why}; let the agent's user read Redis's configuration")
        };
        if depth > DEPTH_MAX {
            return Err(failed(&"its includes form a circle"));
        }
        let bytes = file::read(path, file::TEXT_BYTES_MAX).map_err(|why| failed(&why))?;
        String::from_utf8_lossy(&bytes).lines().try_for_each(|line| self.apply(line, launch, depth))
    }

    fn apply(&mut self, line: &str, launch: &Launch, depth: usize) -> Result<(), String> {
        let line = line.trim();
        let (name, value) = line.split_once([' ', '\t']).unwrap_or((line, ""));
        let (name, value) = (name.to_ascii_lowercase(), value.trim().trim_matches(['"', '\'']));
        if name != "include" {
            self.0.insert(name.replace("slaveof", "replicaof"), value.to_owned());
            return Ok(());
        }
        let path = launch.path(Path::new(value));
        let paths = match glob::glob(&path.to_string_lossy()) {
            Ok(found) if value.contains(['*', '?', '[']) => found.flatten().collect(),
            Ok(_) | Err(_) => vec![path],
        };
        paths.iter().try_for_each(|path| self.include(path, launch, depth + 1))
    }

    pub(super) fn set(&mut self, name: &str, value: Option<&str>) {
        self.0.remove(name);
        self.0.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|value| value.eq_ignore_ascii_case("yes"))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn is_replica(&self) -> bool {
        self.0.get("replicaof").is_some_and(|of| !of.eq_ignore_ascii_case("no one"))
    }

    /// Returns whether it starts as a Sentinel or in a Redis Cluster, where its settings give no role.
    pub(super) fn has_no_role(&self) -> bool {
        self.is_on("cluster-enabled") || self.0.contains_key("sentinel")
    }

    /// Returns the data directory, unless that is an unknown working directory or one in a container.
    pub(super) fn directory(&self, launch: &Launch) -> Option<PathBuf> {
        let path = launch.path(Path::new(self.get("dir").unwrap_or_default()));
        Some(path).filter(|path| !path.as_os_str().is_empty() && launch.container().is_none())
    }

    /// Returns the name of the snapshot that a start loads; `None` if it loads an append-only file.
    pub(super) fn snapshot(&self) -> Option<&str> {
        (!self.is_on("appendonly")).then(|| self.dump())
    }

    /// Returns the name of the snapshot that a save writes.
    pub(super) fn dump(&self) -> &str {
        self.get("dbfilename").unwrap_or("dump.rdb")
    }

    /// Returns the manifest of the append-only files, and the single file of Redis 6, which 7 also loads.
    fn log(&self) -> (String, &str) {
        let folder = self.0.get("appenddirname").map_or("appendonlydir", |it| it);
        let name = self.0.get("appendfilename").map_or("appendonly.aof", |it| it);
        (format!("{folder}/{name}.manifest"), name)
    }

    /// Returns whether `directory` holds an append-only file, if it can be read.
    pub(super) fn has_log_in(&self, directory: &Path) -> Option<bool> {
        let (manifest, name) = self.log();
        let exists = |name: &str| directory.join(name).try_exists().ok();
        Some(exists(&manifest)? || exists(name)?)
    }

    /// Returns the folder of the append-only files in `directory`, or else the single file.
    pub(super) fn log_in(&self, directory: &Path) -> PathBuf {
        let (manifest, name) = self.log();
        let manifest = directory.join(manifest);
        let folder = manifest.parent().filter(|_| manifest.exists());
        folder.map_or_else(|| directory.join(name), Path::to_owned)
    }

    /// Returns the size of the files in `directory` that a start would load.
    pub(super) fn bytes_in(&self, directory: &Path) -> u64 {
        let size = |path: PathBuf| path.metadata().map_or(0, |it| it.len());
        let (manifest, name) = self.log();
        let manifest = directory.join(manifest);
        match manifest.parent().filter(|_| self.snapshot().is_none() && manifest.exists()) {
            Some(folder) => {
                folder.read_dir().into_iter().flatten().flatten().map(|it| size(it.path())).sum()
            }
            None => size(directory.join(self.snapshot().unwrap_or(name))),
        }
    }

    /// Checks that a start would load the data in `files`. Redis reads only the file that its settings
    /// name, and starts empty without it.
    pub(super) fn check_files(&self, files: &BTreeMap<PathBuf, u64>) -> Result<(), String> {
        let written = |name: &str| files.iter().find(|it| it.0.ends_with(name)).map(|it| *it.1);
        let newest = |kind: &str| {
            let all = files.iter().filter(|it| it.0.extension().is_some_and(|it| it == kind));
            all.max_by_key(|it| it.1)
        };
        let (log, dump) = (newest("aof"), newest("rdb"));
        let (loaded, is_loaded) = if let Some(name) = self.snapshot() {
            (name.to_owned(), written(name).is_some_and(|at| log.is_none_or(|it| *it.1 <= at)))
        } else {
            let (manifest, name) = self.log();
            let is_loaded = written(&manifest).or_else(|| written(name)).is_some();
            (manifest, is_loaded)
        };
        let Some((path, _)) = log.or(dump).filter(|_| !is_loaded) else { return Ok(()) };
        let next = match (log.is_some(), self.snapshot().is_some()) {
            (true, true) => "configure `appendonly yes`",
            (true, false) => "configure that appenddirname and appendfilename",
            (false, true) => "configure that dbfilename",
            (false, false) => {
                "configure `appendonly no`, restore it, and then run CONFIG SET appendonly yes and \
                 CONFIG REWRITE"
            }
        };
        Err(format!(
            "the backup's data is in {}, which Redis would ignore, because its settings name {loaded}; \
             {next}",
            path.display()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_in_a_file_that_the_settings_do_not_name_is_refused() {
        let (manifest, log) =
            ("appendonlydir/appendonly.aof.manifest", "appendonlydir/a.1.incr.aof");
        for (arguments, files, refusal) in [
            ("", &[("dump.rdb", 1)][..], None),
            ("", &[("6379/dump.rdb", 2), (manifest, 1), (log, 1)], None),
            ("", &[("users.acl", 1)], None),
            ("", &[(manifest, 1), (log, 1)], Some("`appendonly yes`")),
            ("", &[("dump.rdb", 1), (manifest, 1), (log, 2)], Some("`appendonly yes`")),
            (" --dbfilename other.rdb", &[("dump.rdb", 1)], Some("that dbfilename")),
            (" --appendonly yes", &[("dump.rdb", 2), (manifest, 1), (log, 1)], None),
            (" --appendonly yes", &[("appendonly.aof", 1)], None),
            (" --appendonly yes", &[("dump.rdb", 1)], Some("`appendonly no`")),
            (
                " --appendonly yes --appenddirname x",
                &[(manifest, 1), (log, 1)],
                Some("appenddirname"),
            ),
        ] {
            let command = format!("redis-server{arguments}");
            let settings = Settings::read(&Launch::new(command.split(' '), [], None)).unwrap();
            let checked =
                settings.check_files(&files.iter().map(|it| (it.0.into(), it.1)).collect());
            let is_right = match (&checked, refusal) {
                (Err(why), Some(part)) => why.contains(part),
                (checked, refusal) => checked.is_ok() && refusal.is_none(),
            };
            assert!(is_right, "{command} {files:?}: {checked:?}");
        }
    }

    #[test]
    fn the_last_directive_of_files_includes_and_arguments_decides() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(root.path().join(name), text).unwrap();
        write("a.conf", "# replicaof no one\nappendonly YES\ninclude \"more-*.conf\"\n");
        write("more-1.conf", "SLAVEOF 127.0.0.1 6379\n");
        write("circle.conf", "include circle.conf\n");
        let read = |command: &str| {
            Settings::read(&Launch::new(command.split(' '), [], Some(root.path().to_owned())))
        };
        let replica = read("redis-server a.conf").unwrap();
        assert!(replica.is_replica() && replica.snapshot().is_none());
        assert!(!read("redis-server a.conf --replicaof no one").unwrap().is_replica());
        assert_eq!(read("redis-server --dbfilename x").unwrap().snapshot(), Some("x"));
        assert!(read("redis-server a.conf --sentinel").unwrap().has_no_role());
        assert!(read("redis-server circle.conf").is_err() && read("redis-server lost").is_err());
    }
}
