//! Brings the settings that the file gives a daemon into that daemon's folder.
//!
//! The file decides every key that it renders, and the host's owner keeps all others. To tell a key
//! that the file has dropped from one of the owner's, the last rendering is recorded beside the folder.
//! A folder without that record is adopted: where its owner's value differs from the file's, it stays
//! until the file changes that key.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use quorate_attest::charter::CoordinatorAddress;
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::Role;
use quorate_platform::key_file;
use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use super::folder::Config;
use super::{Host, ROLES, Report};
use crate::admission::Admission;
use crate::admission::accept::is_configuration;
use crate::background::Folder;
use crate::description::{Files, Surroundings};
use crate::failure::Failure;
use crate::install::Dir;

const FORMAT: &str = "quorate-rendered/v1";
/// The keys that say where a daemon's store and keys are. Taking an edit back could start it on a stale copy.
const PLACES: [&str; 5] = ["data_dir", "charter", "vote_key", "cosign_key", "tls"];

/// The last rendering of one folder.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    format: String,
    /// The client and peer addresses of the coordinators when the folder was created or adopted.
    coordinators: BTreeMap<u64, [String; 2]>,
    files: Files,
    /// The adopted values that differ from the file's, each as `FILE` or `FILE: KEY.KEY`.
    kept: BTreeSet<String>,
}

/// The difference between a folder and the file.
pub(crate) struct Update {
    /// The name of each file that changes, with its present and its new text.
    edits: Vec<(String, Option<String>, Option<String>)>,
    record: Record,
    /// The record before this update, unless the folder is being adopted.
    last: Option<Record>,
}

impl Record {
    fn path(folder: &Folder) -> PathBuf {
        file::with_suffix(&folder.path, ".rendered")
    }

    fn new(coordinators: &BTreeMap<u64, CoordinatorAddress>) -> Self {
        let pairs = coordinators.iter().map(|(id, it)| (*id, [it.client.clone(), it.peer.clone()]));
        Self { format: FORMAT.to_owned(), coordinators: pairs.collect(), ..Self::default() }
    }

    fn addresses(&self) -> BTreeMap<u64, CoordinatorAddress> {
        let pairs = self.coordinators.clone().into_iter();
        pairs.map(|(id, [client, peer])| (id, CoordinatorAddress { client, peer })).collect()
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let record = serde_json::from_slice::<Self>(bytes).ok();
        record
            .filter(|it| it.format == FORMAT && it.files.keys().all(|name| is_configuration(name)))
    }

    fn read(folder: &Folder) -> Result<Option<Self>, Failure> {
        let path = Self::path(folder);
        let bytes = file::read_optional(&path, file::SYSTEM_BYTES_MAX);
        let damaged = || {
            Failure::file(&path, format!("is no {FORMAT}"))
                .help("delete it; the next run then adopts the folder's settings as they are")
        };
        let bytes = bytes.map_err(|why| Failure::file(&path, why))?;
        bytes.map(|bytes| Self::parse(&bytes).ok_or_else(damaged)).transpose()
    }

    fn write(&self, folder: &Folder) -> Result<(), Failure> {
        let path = Self::path(folder);
        // Strings, lists and maps with plain keys always serialise.
        let bytes = serde_json::to_vec(self).unwrap_or_default();
        file::replace(&path, &bytes, Replace::PRIVATE).map_err(|why| Failure::file(&path, why))
    }
}

impl Host<'_> {
    /// Returns the files of a new folder, and records them.
    pub(super) fn first_settings(
        &self,
        folder: &Folder,
        admission: &Admission,
        report: &mut Report,
    ) -> Result<Files, Failure> {
        let charter = &admission.charter.statement;
        let public = key_file::load(&folder.key())?.public();
        let own = charter.coordinator.iter().find(|key| *key.public() == public);
        let id = own.and_then(|key| charter.node_id(key.name()));
        let coordinators = &admission.grant.coordinators();
        let mut record = Record::new(coordinators);
        record.files =
            self.render(id, &Surroundings { charter, coordinators, program: None }, report)?;
        if self.options.dry_run {
            let shown = record.files.iter().filter(|(name, _)| !name.starts_with("playbooks/"));
            report.settings.extend(shown.map(|(name, it)| (folder.path.join(name), it.clone())));
        } else {
            record.write(folder)?;
        }
        Ok(record.files)
    }

    /// Renders the files of the coordinator `id`, or else those of the agent.
    pub(super) fn render(
        &self,
        id: Option<u64>,
        around: &Surroundings<'_>,
        report: &mut Report,
    ) -> Result<Files, Failure> {
        if let Some(id) = id {
            return self.file.coordinator_files(self.own, id, around);
        }
        // The services run the installed program.
        let program = std::env::current_exe().ok().filter(|_| self.machine.is_none());
        let program = program.as_deref().and_then(|it| it.to_str());
        let (files, mut warnings) =
            self.file.agent_files(self.own, &Surroundings { program, ..*around })?;
        warnings.retain(|it| !report.warnings.contains(it));
        report.warnings.extend(warnings);
        Ok(files)
    }
}

impl Update {
    /// Compares a joined folder with the files that `render` returns for its coordinator's id, or for
    /// its agent.
    pub(crate) fn of(
        folder: &Folder,
        render: impl FnOnce(Option<u64>, &Surroundings<'_>) -> Result<Files, Failure>,
    ) -> Result<Self, Failure> {
        let (config, last) = (folder.load()?, Record::read(folder)?);
        let coordinators = last.as_ref().map_or_else(|| config.coordinators(), Record::addresses);
        let id = if let Config::Coordinator(it) = &config { Some(it.id) } else { None };
        let (charter, mut record) = (&folder.charter()?, Record::new(&coordinators));
        record.files =
            render(id, &Surroundings { charter, coordinators: &coordinators, program: None })?;
        let directory = Dir::open(&folder.path).map_err(|why| Failure::file(&folder.path, why))?;
        let (mut merge, mut edits) =
            (Merge { last: last.as_ref(), kept: BTreeSet::new() }, Vec::new());
        // The charter may still pin a playbook that the file has dropped, and no other is ever used.
        let earlier = last.iter().flat_map(|it| it.files.keys()).filter(|it| !it.contains('/'));
        for name in BTreeSet::from_iter(record.files.keys().chain(earlier)) {
            let present = directory.read(name);
            let present = present.map_err(|why| Failure::file(&folder.path.join(name), why))?;
            let present = present.map(|it| String::from_utf8_lossy(&it).into_owned());
            let text = record.files.get(name).map(|new| merge.text(name, present.as_deref(), new));
            // An empty file only stands for its directory, and is no reason for a restart.
            let is_needless = text.as_deref() == Some("")
                && name.rsplit_once('/').is_some_and(|(above, _)| folder.path.join(above).is_dir());
            // A file that is no longer rendered goes only if all of it came from the last rendering.
            let rendered = last.as_ref().and_then(|it| it.files.get(name));
            let is_owners = text.is_none() && present.as_ref() != rendered;
            if text != present && !is_needless && !is_owners {
                edits.push((name.clone(), present, text));
            }
        }
        record.kept = merge.kept;
        Ok(Self { edits, record, last })
    }

    pub(crate) fn changes_settings(&self) -> bool {
        !self.edits.is_empty()
    }

    /// Returns the text that it would write to `path`.
    pub(super) fn new_text(&self, folder: &Folder, path: &Path) -> Option<&str> {
        let (_, _, new) = self.edits.iter().find(|(name, _, _)| folder.path.join(name) == path)?;
        new.as_deref()
    }

    pub(super) fn describe(&self, folder: &Folder, is_dry_run: bool, report: &mut Report) {
        if self.last.is_none() {
            report.changes.push(format!("adopt {}", folder.path.display()));
        }
        if !self.record.kept.is_empty() {
            let table = if folder.role == Role::Agent { "agent" } else { "coordinator_settings" };
            report.warnings.push(format!(
                "{} keeps its own values of {}; write them into [host.{}.{table}], or delete them there",
                folder.path.display(),
                Vec::from_iter(self.record.kept.iter().map(String::as_str)).join(", "),
                report.host,
            ));
        }
        for (name, _, new) in &self.edits {
            let (path, verb) =
                (folder.path.join(name), if new.is_some() { "write" } else { "remove" });
            report.changes.push(format!("{verb} {}", path.display()));
            report.settings.extend(new.clone().filter(|_| is_dry_run).map(|text| (path, text)));
        }
    }

    /// Writes the new texts. An adopted file is kept as it was too, with its comments.
    pub(crate) fn apply(&self, folder: &Folder) -> Result<(), Failure> {
        for (name, present, new) in &self.edits {
            if let Some(present) = present.as_ref().filter(|_| self.last.is_none()) {
                put(folder, &format!("{name}.before-up"), Some(present))?;
            }
            put(folder, name, new.as_deref())?;
        }
        Ok(())
    }

    /// Restores the texts and their record. Otherwise a key that returns would pass for the owner's.
    pub(super) fn undo(&self, folder: &Folder) -> Result<(), Failure> {
        self.edits.iter().try_for_each(|(name, old, _)| put(folder, name, old.as_deref()))?;
        self.last.as_ref().map_or(Ok(()), |last| last.write(folder))
    }

    /// Records the rendering, once the daemon has accepted it.
    pub(crate) fn commit(&self, folder: &Folder) -> Result<(), Failure> {
        if self.last.as_ref() == Some(&self.record) { Ok(()) } else { self.record.write(folder) }
    }
}

fn put(folder: &Folder, name: &str, text: Option<&str>) -> Result<(), Failure> {
    let path = folder.path.join(name);
    let done = match text {
        Some(text) => Dir::open(&folder.path).and_then(|it| it.put(name, text.as_bytes(), 0o600)),
        // The folder's owner could redirect a path with several parts. A playbook left over is unused.
        None if name.contains('/') || !path.exists() => Ok(()),
        None => std::fs::remove_file(&path),
    };
    done.map_err(|why| Failure::file(&path, why))
}

/// Merges a new rendering into the present files.
struct Merge<'a> {
    last: Option<&'a Record>,
    kept: BTreeSet<String>,
}

impl Merge<'_> {
    fn text(&mut self, name: &str, present: Option<&str>, new: &str) -> String {
        let Some(present) = present.filter(|it| *it != new) else { return new.to_owned() };
        let last = self.last.and_then(|it| it.files.get(name)).map(String::as_str);
        // The charter pins a playbook's exact text.
        let table =
            |text: &str| file::tidy(text).parse::<Table>().ok().filter(|_| !name.contains('/'));
        let (Some(own), Some(wanted)) = (table(present), table(new)) else {
            return if self.keeps(name.to_owned(), last == Some(new)) { present } else { new }
                .into();
        };
        let is_main = ROLES.iter().any(|role| name == format!("{role}.toml"));
        let decided = |mut all: Table| {
            all.retain(|key, _| !is_main || !PLACES.contains(&key));
            all
        };
        let mut merged = own.clone();
        self.table(
            &format!("{name}: "),
            &mut merged,
            &decided(last.and_then(table).unwrap_or_default()),
            &decided(wanted.clone()),
        );
        match (merged == own, merged == wanted) {
            (true, _) => present.to_owned(),
            (_, true) => new.to_owned(),
            (_, _) => merged.to_string(),
        }
    }

    fn table(&mut self, prefix: &str, own: &mut Table, last: &Table, new: &Table) {
        own.retain(|key, value| {
            new.contains_key(key) || last.get(key).is_none_or(|before| withdraw(value, before))
        });
        for (key, wanted) in new {
            let (path, before) = (format!("{prefix}{key}"), last.get(key));
            match (own.get_mut(key), wanted) {
                (Some(Value::Table(own)), Value::Table(wanted)) => {
                    let before = before.and_then(Value::as_table).cloned().unwrap_or_default();
                    self.table(&format!("{path}."), own, &before, wanted);
                }
                (Some(value), _) if value == wanted || self.keeps(path, before == Some(wanted)) => {
                }
                (_, _) => drop(own.insert(key.clone(), wanted.clone())),
            }
        }
    }

    /// Returns whether the owner's value at `path` stays, although the file has another.
    fn keeps(&mut self, path: String, is_file_unchanged: bool) -> bool {
        let keeps = self.last.is_none_or(|last| is_file_unchanged && last.kept.contains(&path));
        self.kept.extend(keeps.then_some(path));
        keeps
    }
}

/// Takes what the file has `rendered` out of `own`. Returns whether keys of the owner are left.
fn withdraw(own: &mut Value, rendered: &Value) -> bool {
    let (Value::Table(own), Value::Table(rendered)) = (own, rendered) else { return false };
    own.retain(|key, value| rendered.get(key).is_none_or(|before| withdraw(value, before)));
    !own.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(last: Option<&Record>, present: &str, new: &str) -> (String, Record) {
        let mut merge = Merge { last, kept: BTreeSet::new() };
        let text = merge.text("agent.toml", Some(present), new);
        let files = Files::from([("agent.toml".to_owned(), new.to_owned())]);
        (text, Record { files, kept: merge.kept, ..Record::new(&BTreeMap::new()) })
    }

    #[test]
    fn an_owner_keeps_own_keys_always_and_adopted_values_until_the_file_changes_them() {
        let table = |text: &str| text.parse::<Table>().unwrap();
        let (present, first) = ("# mine\nown = 1\nt = { a = 5, b = 2 }", "t = { a = 1, b = 2 }");
        let (text, adopted) = merged(None, present, first);
        assert_eq!(text, present);
        assert_eq!(adopted.kept, BTreeSet::from(["agent.toml: t.a".to_owned()]));
        assert_eq!(merged(Some(&adopted), present, first).1, adopted);

        let (text, _) = merged(Some(&adopted), "own = 1\nt = { a = 5, b = 9 }", first);
        assert_eq!(table(&text), table(present));
        let (text, record) = merged(Some(&adopted), present, "t = { a = 2 }\nsink = { c = 1 }");
        assert_eq!(table(&text), table("own = 1\nt = { a = 2 }\nsink = { c = 1 }"));
        assert!(record.kept.is_empty());
        let (text, _) = merged(Some(&record), &text, "t = { a = 2 }");
        assert_eq!(table(&text), table("own = 1\nt = { a = 2 }"));
    }

    #[test]
    fn a_moved_store_and_the_owners_keys_in_a_dropped_table_stay() {
        let table = |text: &str| text.parse::<Table>().unwrap();
        let first = "data_dir = 'data'\nsinks.pager.a = 1";
        let (_, record) = merged(None, first, first);
        let present = "data_dir = '/srv'\nsinks.pager.a = 1\nsinks.own.a = 2";
        let (text, _) = merged(Some(&record), present, "data_dir = 'data'");
        assert_eq!(table(&text), table("data_dir = '/srv'\nsinks.own.a = 2"));
    }

    #[test]
    fn the_frozen_record_is_read_unless_it_names_other_files() {
        let frozen = include_str!("../../../../tests/fixtures/rendered-1/agent.rendered");
        let record = Record::parse(frozen.as_bytes()).unwrap();
        assert_eq!(serde_json::to_string(&record).unwrap(), frozen.trim());
        for (old, new) in [
            ("/v1", "/v2"),
            ("\"agent.toml\"", "\"vote.pem\""),
            ("\"agent.toml\"", "\"../a.toml\""),
        ] {
            assert_eq!(Record::parse(frozen.replace(old, new).as_bytes()), None, "{new}");
        }
    }
}
