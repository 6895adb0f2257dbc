//! The files of a service unit, read from the disk as systemd.unit(5) describes them.
//!
//! The gate takes the place of a unit's `ExecStart=`, so systemd no longer knows the command that it
//! hides. That command is read here at each start, and no copy of it exists. Whatever this reader
//! cannot interpret exactly as systemd would is an error, so a member never runs a guessed command.

mod command;
mod gate;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_platform::file;

pub use self::command::StartLine;
pub(crate) use self::command::expand;
pub(crate) use self::gate::named_in;
pub use self::gate::{AGENT_UNIT, GATE_DROP_IN, KEPT_DROP_IN, own_command, root_of};

/// The system manager's folders, by precedence.
const FOLDERS: [&str; 13] = [
    "etc/systemd/system.control",
    "run/systemd/system.control",
    "run/systemd/transient",
    "run/systemd/generator.early",
    "etc/systemd/system",
    "etc/systemd/system.attached",
    "run/systemd/system",
    "run/systemd/system.attached",
    "run/systemd/generator",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
    "run/systemd/generator.late",
];
const SUFFIX: &str = ".service";
/// The longest chain of aliases.
const ALIASES_MAX: usize = 8;

/// One assignment in a unit's file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// The file that has it.
    pub file: PathBuf,
    /// The section's name, without brackets.
    pub section: String,
    /// The directive.
    pub key: String,
    /// The value as it is written, with continued lines joined.
    pub value: String,
}

impl Setting {
    /// Parses the `text` of `file`.
    pub fn all_in(file: &Path, text: &str) -> Vec<Self> {
        let (mut all, mut section, mut joined) = (Vec::new(), String::new(), String::new());
        let lines = text.trim_start_matches('\u{feff}').lines().chain([""]);
        for line in lines.filter(|line| !line.trim_start().starts_with(['#', ';'])) {
            joined += line;
            if (line.len() - line.trim_end_matches('\\').len()) % 2 == 1 {
                joined.pop();
                joined.push(' ');
                continue;
            }
            let line = joined.trim();
            if let Some(name) = line.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
                name.clone_into(&mut section);
            } else if let Some((key, value)) = line.split_once('=') {
                let (key, value) = (key.trim().to_owned(), value.trim().to_owned());
                all.push(Self { file: file.to_owned(), section: section.clone(), key, value });
            }
            joined.clear();
        }
        all
    }

    /// Returns whether its file has this name.
    pub fn is_in(&self, name: &str) -> bool {
        self.file.ends_with(name)
    }
}

/// A service unit with its drop-ins.
#[derive(Debug, Clone)]
pub struct UnitFiles {
    /// Its own name, and not an alias.
    pub name: String,
    /// The unit's file, followed by its drop-ins.
    pub files: Vec<PathBuf>,
    /// The assignments, in the order in which systemd applies them.
    pub settings: Vec<Setting>,
}

impl UnitFiles {
    /// Reads the unit `name` below `root`, if there is one. This call blocks.
    ///
    /// # Errors
    /// A file or folder is unreadable. The text names the next step.
    pub fn read(root: &Path, name: &str) -> Result<Option<Self>, String> {
        let folders = FOLDERS.map(|folder| root.join(folder));
        let Some((name, fragment)) = fragment(&folders, name) else { return Ok(None) };
        let mut names = vec![name.clone()];
        for folder in &folders {
            let aliases = list(folder)?.into_iter().filter_map(|it| alias(&it, &name));
            names.extend(aliases);
        }
        let mut drop_ins = BTreeMap::<OsString, PathBuf>::new();
        let groups = names.iter().map(|name| drop_in_names(name));
        for group in groups.chain([vec!["service".to_owned()]]) {
            let places = folders.iter().flat_map(|it| group.iter().map(move |name| (it, name)));
            for (folder, name) in places {
                for entry in list(&folder.join(format!("{name}.d")))? {
                    let name = entry.file_name();
                    let bytes = name.as_encoded_bytes();
                    if bytes.ends_with(b".conf") && !bytes.starts_with(b".") {
                        drop_ins.entry(name).or_insert_with(|| entry.path());
                    }
                }
            }
        }
        let files = Vec::from_iter([fragment].into_iter().chain(drop_ins.into_values()));
        let mut settings = Vec::new();
        for path in &files {
            match file::read(path, file::TEXT_BYTES_MAX) {
                // systemd takes any bytes in a comment, and only UTF-8 in a setting.
                Ok(bytes) => settings.extend(Setting::all_in(path, &file::decode_lossy(&bytes).0)),
                // systemd skips a link that leads nowhere.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(unreadable(path, &error)),
            }
        }
        Ok(Some(Self { name, files, settings }))
    }

    /// Returns the unit without the drop-in `name`.
    #[must_use]
    pub fn without(&self, name: &str) -> Self {
        let mut rest = self.clone();
        rest.files.retain(|file| !file.ends_with(name));
        rest.settings.retain(|setting| !setting.is_in(name));
        rest
    }

    /// Returns the entries of the list `key` in `[Service]`. An empty value clears a list.
    pub fn list(&self, key: &str) -> Vec<&Setting> {
        let all = self.settings.iter().filter(|it| it.section == "Service" && it.key == key);
        let mut entries = Vec::from_iter(all.rev().take_while(|it| !it.value.is_empty()));
        entries.reverse();
        entries
    }

    /// Returns the value of `key` in `[Service]`, which is empty if it is not set.
    pub fn value(&self, key: &str) -> &str {
        self.list(key).last().map_or("", |setting| &setting.value)
    }
}

/// Follows aliases, and returns the unit's own name and its file.
fn fragment(folders: &[PathBuf], name: &str) -> Option<(String, PathBuf)> {
    let find = |name: &str| {
        folders.iter().map(|it| it.join(name)).find(|path| path.symlink_metadata().is_ok())
    };
    let mut name = name.to_owned();
    for _ in 0..ALIASES_MAX {
        let path = find(&name).or_else(|| find(&template(&name)?))?;
        let target = fs::read_link(&path).ok().and_then(|target| linked_name(&target, &name));
        let exists = |it: &String| find(it).or_else(|| find(&template(it)?)).is_some();
        match target.filter(|target| *target != name).filter(exists) {
            Some(target) => name = target,
            None => return Some((name, path)),
        }
    }
    None
}

/// Returns the service that `path` names. A template gets the instance of `like`.
fn linked_name(path: &Path, like: &str) -> Option<String> {
    let name = path.file_name()?.to_str().filter(|name| name.ends_with(SUFFIX))?;
    match (name.strip_suffix("@.service"), like.split_once('@')) {
        (Some(prefix), Some((_, instance))) => Some(format!("{prefix}@{instance}")),
        _ => Some(name.to_owned()),
    }
}

/// Returns the name of `entry`, if it is an alias of the unit `name`.
fn alias(entry: &fs::DirEntry, name: &str) -> Option<String> {
    let path = entry.file_type().ok()?.is_symlink().then(|| entry.path())?;
    let is_alias = linked_name(&fs::read_link(&path).ok()?, name)? == name;
    let own = linked_name(&path, name)?;
    (is_alias && own != name && instance(&own) == instance(name)).then_some(own)
}

fn instance(name: &str) -> Option<&str> {
    name.split_once('@').map(|(_, instance)| instance)
}

fn template(name: &str) -> Option<String> {
    name.split_once('@').map(|(prefix, _)| format!("{prefix}@{SUFFIX}"))
}

/// Returns the names whose drop-ins apply to `name`: its own, its template's, and those of its dashed
/// prefixes.
fn drop_in_names(name: &str) -> Vec<String> {
    let prefix = name.trim_end_matches(SUFFIX).split('@').next().unwrap_or_default();
    let dashes = prefix.rmatch_indices('-').filter_map(|(at, _)| prefix.get(..=at));
    let shorter = Vec::from_iter(dashes.filter(|it| it.len() > 1));
    let mut names = Vec::from_iter([name.to_owned()].into_iter().chain(template(name)));
    names.extend(shorter.iter().map(|prefix| format!("{prefix}{SUFFIX}")));
    if let Some(instance) = instance(name) {
        let both = |prefix| [format!("{prefix}@{instance}"), format!("{prefix}@{SUFFIX}")];
        names.extend(shorter.iter().flat_map(both));
    }
    names
}

fn list(folder: &Path) -> Result<Vec<fs::DirEntry>, String> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match fs::read_dir(folder).and_then(Iterator::collect) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(Vec::new()),
        listed => listed.map_err(|error| unreadable(folder, &error)),
    }
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    let path = path.display();
    format!("cannot read {path}: {error}; let the member's user read it, as by `chmod o+rX {path}`")
}
