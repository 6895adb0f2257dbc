//! `clean-disk`: deletes the files that the configured rules match, on volumes that are short of space.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::agent_statement::Answer;
use quorate_attest::id::Digest;
use quorate_member::host::program::Program;
use quorate_member::primitive::{Action, Measure, Precondition, PrepareRefused, Witness};
use quorate_member::table::{AdapterConfigError, Table};
use serde::Deserialize;
use tokio::time::Instant;

use super::sweep::{ProtectedPaths, Rule, Selection};
use super::{Change, Remedy};
use crate::action::{Execution, Order};
use crate::remediations::data;
use crate::remediations::site::AgentSite;

/// The most files that a witness names for one rule. Its digest covers all.
const NAMED_MAX: usize = 20;

/// A table `[adapter.host.clean.NAME]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CleanTable {
    folder: PathBuf,
    pattern: String,
    older_than: String,
    #[serde(default)]
    keep: usize,
    min_free_mib: Option<u64>,
    check: Option<Vec<String>>,
}

#[derive(Debug)]
struct CleanupPolicy {
    rule: Rule,
    min_free_mib: u64,
    /// Succeeds while the service can write.
    check: Option<Program>,
}

#[derive(Debug)]
pub(super) struct Disk(BTreeMap<String, CleanupPolicy>);

impl Disk {
    /// Returns the remedy, if there is a rule.
    pub(super) fn new(
        site: &AgentSite<'_>,
        table: &Table,
        tables: BTreeMap<String, CleanTable>,
    ) -> Result<Option<Self>, AdapterConfigError> {
        // Only the configured part of a path must be free of links.
        let base = site.path(Path::new("."));
        let base = base.canonicalize().unwrap_or(base);
        let all = |key| table.all_paths(key).into_iter().map(|it| base.join(it));
        let mut protected = ProtectedPaths {
            trees: all("forensic_dir").collect(),
            folders: all("data_dir").chain(all("scratch_dir")).collect(),
        };
        protected.folders.extend(data::directory_beside(table)?.map(|it| base.join(it)));
        protected.trees.push(site.data_dir.to_owned());
        protected.folders.extend(site.gate.directory.iter().chain([&base]).cloned());
        let mut rules = BTreeMap::new();
        for (name, config) in tables {
            let refuse =
                |key, value: &str, why: &str| table.refuse(key, value, format!("{name}: {why}"));
            let pattern = glob::Pattern::new(&config.pattern)
                .map_err(|why| refuse("clean.pattern", &config.pattern, why.msg))?;
            if config.pattern.is_empty() || config.pattern.contains('/') {
                let why = "it matches the names of files, so it has no /";
                return Err(refuse("clean.pattern", &config.pattern, why));
            }
            let older_than = humantime::parse_duration(&config.older_than).map_err(|_| {
                refuse("clean.older_than", &config.older_than, "write a time such as 7d or 30m")
            })?;
            let (folder, protected) = (base.join(&config.folder), protected.clone());
            let rule = Rule { folder, pattern, older_than, keep: config.keep, protected };
            let check = config.check.map(|it| Program::configured(site, table, "clean.check", &it));
            let min_free_mib = config.min_free_mib.unwrap_or(512);
            rules.insert(name, CleanupPolicy { rule, min_free_mib, check: check.transpose()? });
        }
        Ok((!rules.is_empty()).then_some(Self(rules)))
    }
}

impl CleanupPolicy {
    /// Returns whether the folder's volume is short of space or of inodes, and the measurement.
    fn is_short(&self) -> Result<(bool, String), String> {
        let folder = self.rule.folder.display();
        let volume = rustix::fs::statvfs(&self.rule.folder)
            .map_err(|why| format!("cannot measure {folder}: {why}"))?;
        // Volumes without a fixed number of inodes report none.
        if volume.f_files > 0 && volume.f_favail <= volume.f_files / 100 {
            return Ok((true, format!("{} inodes are free in {folder}", volume.f_favail)));
        }
        let (free, min) =
            (volume.f_bavail.saturating_mul(volume.f_frsize) >> 20, self.min_free_mib);
        Ok((free < min, format!("{free} MiB are free in {folder}, {min} are wanted")))
    }

    /// Lists the files to delete: none if the volume has enough space.
    async fn find(&self, deadline: Duration) -> Result<Selection, String> {
        if !self.is_short()?.0 {
            return Ok(Selection::default());
        }
        let (rule, end) = (self.rule.clone(), (Instant::now() + deadline).into_std());
        let found = quorate_platform::blocking::run(move || rule.find(end)).await;
        found.map_err(|why| why.to_string())?
    }
}

/// Describes the files that would be deleted, in bounded size.
fn describe(mut witness: Witness, name: &str, found: &Selection) -> Witness {
    let mut list = Vec::new();
    for (at, file) in found.files.iter().enumerate() {
        list.extend_from_slice(file.path.as_os_str().as_bytes());
        list.extend_from_slice(format!("\0{}\0", file.bytes).as_bytes());
        if at < NAMED_MAX {
            let line = format!("{} {}", file.bytes, file.path.display());
            witness = witness.with(&format!("clean.{name}.file.{at:02}"), Measure::Value(line));
        }
    }
    let bytes: u64 = found.files.iter().map(|file| file.bytes).sum();
    let more = if found.is_partial { ", search incomplete" } else { "" };
    let all = format!("{} files, {bytes} bytes, {}{more}", found.files.len(), Digest::of(&list));
    witness.with(&format!("clean.{name}.matches"), Measure::Value(all))
}

#[quorate_macros::async_impl]
impl Remedy for Disk {
    async fn measure(
        &self,
        _action: &Action,
        deadline: Duration,
    ) -> Result<(Witness, Vec<Precondition>), PrepareRefused> {
        let each = deadline / 2 / u32::try_from(self.0.len()).unwrap_or(u32::MAX).max(1);
        let (mut witness, mut facts, mut has_work) = (Witness::default(), Vec::new(), false);
        for (name, cleaning) in &self.0 {
            // One unusable folder must not keep the others from being cleaned.
            let fact = match (cleaning.is_short(), cleaning.find(each).await) {
                (Ok((false, space)), _) => space,
                (Ok((true, space)), Ok(found)) => {
                    has_work |= found.is_partial || !found.files.is_empty();
                    witness = describe(witness, name, &found);
                    format!("{space}; {} files match", found.files.len())
                }
                (Err(why), _) | (_, Err(why)) => why,
            };
            witness = witness.with(&format!("clean.{name}"), Measure::Value(fact.clone()));
            facts.push(format!("{name}: {fact}"));
        }
        let facts = facts.join("; ");
        let has_work = if has_work { Ok(facts) } else { Err(facts) };
        Ok((witness, vec![Precondition::of("files-to-delete", has_work)]))
    }

    async fn is_cured(&self, action: &Action, deadline: Duration) -> Result<String, String> {
        let mut facts = Vec::new();
        for cleaning in self.0.values() {
            // A folder that is missing says nothing about any volume.
            let Ok((is_short, fact)) = cleaning.is_short() else { continue };
            if is_short {
                return Err(fact);
            }
            if let Some(check) = &cleaning.check {
                check.about(action).succeeds(deadline).await?;
            }
            facts.push(fact);
        }
        if facts.is_empty() {
            Err("no folder can be measured".into())
        } else {
            Ok(facts.join("; "))
        }
    }

    async fn change(&self, _action: &Action, order: &Order) -> Result<Change, String> {
        let end = Instant::now() + order.deadline;
        let (mut notes, mut answer) = (Vec::new(), Answer::Failed);
        // Every list is made first, so that what is deleted is what the witness describes.
        let each = order.deadline / 2 / u32::try_from(self.0.len()).unwrap_or(u32::MAX).max(1);
        let mut lists = Vec::new();
        for (name, cleaning) in &self.0 {
            match cleaning.find(each).await {
                Ok(found) => lists.push((name, cleaning.rule.clone(), found)),
                Err(why) => notes.push(format!("{name}: {why}")),
            }
        }
        for (name, rule, found) in lists {
            let stop = order.stop.clone();
            let deleting = quorate_platform::blocking::run(move || {
                rule.delete(&found, || stop.is_cancelled() || Instant::now() >= end)
            });
            match deleting.await {
                Ok(deleted) => {
                    answer = if deleted.files > 0 { Answer::Applied } else { answer };
                    notes.push(format!("{name}: {deleted}"));
                }
                Err(why) => notes.push(format!("{name}: {why}")),
            }
        }
        Ok(Change::Made(Execution::new(answer, notes.join("; "))))
    }
}
