//! The table `[adapter.data]`.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use glob::Pattern;
use quorate_attest::remediation::Kind;
use quorate_member::host::disk_identity::resolved;
use quorate_member::host::program::Program;
use quorate_member::peers::Peers;
use quorate_member::service::Service;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::text::list;
use serde::Deserialize;

use super::archive::Exclusions;
use super::deployment::Deployment;
use super::repository::Repository;
use super::retention::Retention;
use super::s3::{Bucket, S3Table};
use super::store::Store;
use super::swap::{Directory, ExcludedEntries};
use super::system::System;
use super::{Backups, Data, Progress};
use crate::remediations::site::AgentSite;

/// The name of the table.
pub(crate) const NAME: &str = "data";
const HOUR_MS: u64 = 3_600_000;

type Words = Option<Vec<String>>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct DataTable {
    directory: Option<PathBuf>,
    store: Option<String>,
    s3: Option<S3Table>,
    scratch_dir: Option<PathBuf>,
    every_ms: Option<u64>,
    keep: Option<u64>,
    keep_ms: Option<u64>,
    verified_within_ms: Option<u64>,
    timeout_ms: Option<u64>,
    #[serde(default)]
    exclude: Vec<String>,
    #[serde(default)]
    exclude_links: Vec<String>,
    #[serde(default)]
    preserve: Vec<String>,
    kinds: Option<Vec<String>>,
    snapshot: Words,
    check: Words,
    position: Words,
    role: Words,
    version: Words,
    repair: Words,
    resync: Words,
    source_position: Words,
    source_version: Words,
    roll_forward: Words,
    replay: Words,
    state_hash: Words,
}

impl DataTable {
    fn repository(
        &self,
        site: &AgentSite<'_>,
        table: &Table,
    ) -> Result<Option<Repository>, AdapterConfigError> {
        let (cluster, named) = (site.cluster.as_str(), self.store.as_deref().unwrap_or_default());
        let refuse = |why: &str| table.refuse("store", named, why);
        let store = match (named.strip_prefix("s3://"), self.s3.clone()) {
            (Some(place), Some(s3)) => {
                let bucket = Bucket::new(place, cluster, s3, &site.path(Path::new("")));
                Store::S3(Box::new(bucket.map_err(|(key, why)| table.refuse(key, "…", why))?))
            }
            (Some(_), None) => return Err(refuse("add s3 = { credentials_file = \"FILE\" }")),
            (None, Some(_)) => return Err(refuse("the table s3 needs s3://BUCKET/PREFIX here")),
            (None, None) if self.store.is_none() => return Ok(None),
            (None, None) if named.is_empty() || named.contains("://") => {
                return Err(refuse("expected a folder or s3://BUCKET/PREFIX"));
            }
            (None, None) => Store::Folder(resolved(&site.path(Path::new(named))).join(cluster)),
        };
        let within = Duration::from_millis(self.verified_within_ms.unwrap_or(30 * 24 * HOUR_MS));
        let deployment = Deployment {
            data_dir: site.data_dir.to_owned(),
            charter: site.charter.map(ToOwned::to_owned),
        };
        Ok(Some(Repository {
            store,
            cluster: cluster.to_owned(),
            deployment,
            verified_within: within,
            guarded: site.guarded.clone(),
        }))
    }

    fn system(
        &self,
        site: &AgentSite<'_>,
        table: &Table,
        directory: &Path,
    ) -> Result<System, AdapterConfigError> {
        let fixed = self.preserve.iter().map(|name| Pattern::escape(name));
        let omitted = fixed.chain(self.exclude.iter().cloned()).collect::<Vec<_>>().join("\n");
        let mut commands = BTreeMap::new();
        for (key, words) in [
            ("snapshot", &self.snapshot),
            ("check", &self.check),
            ("position", &self.position),
            ("role", &self.role),
            ("version", &self.version),
            ("repair", &self.repair),
            ("resync", &self.resync),
            ("source_position", &self.source_position),
            ("source_version", &self.source_version),
            ("roll_forward", &self.roll_forward),
            ("replay", &self.replay),
            ("state_hash", &self.state_hash),
        ] {
            if let Some(words) = words {
                let command = Program::configured(site, table, key, words)?;
                let command = command.env("QUORATE_DATA_DIR", directory.display());
                commands.insert(key, command.env("QUORATE_OMITTED", &omitted));
            }
        }
        for (key, needs) in [("repair", "check"), ("replay", "state_hash")] {
            if commands.contains_key(key) && !commands.contains_key(needs) {
                let why = format!("add the command {needs}, which verifies its result");
                return Err(table.refuse(key, "[…]", why));
            }
        }
        Ok(System { commands, guarded: site.guarded.clone() })
    }

    fn directory(
        &self,
        site: &AgentSite<'_>,
        table: &Table,
    ) -> Result<Directory, AdapterConfigError> {
        let own = self.directory.as_deref().map(|path| site.path(path));
        let Some(path) = own.or_else(|| site.gate.directory.clone()) else {
            let why = "name the member's data directory here or in [gate] directory";
            return Err(table.refuse("directory", "", why));
        };
        let path = resolved(&path);
        let refuse = |why: &str| table.refuse("directory", path.display().to_string(), why);
        if site.gate.directory.as_deref().is_some_and(|gated| resolved(gated) != path) {
            return Err(refuse("it differs from [gate] directory; remove it"));
        }
        if resolved(site.file).starts_with(&path) {
            return Err(refuse("it contains this file, which a restore would move away"));
        }
        if let Some(name) = self.preserve.iter().find(|name| name.is_empty() || name.contains('/'))
        {
            let why = "expected the name of an entry directly in the data directory";
            return Err(table.refuse("preserve", name, why));
        }
        Ok(Directory { path, fixed: ExcludedEntries(self.preserve.clone()), part: None })
    }

    /// Returns the kinds that the settings make possible, or those of them that `kinds` selects.
    fn kinds(
        &self,
        system: &System,
        has_service: bool,
        table: &Table,
    ) -> Result<Vec<Kind>, AdapterConfigError> {
        // A system that takes its own snapshots replaces a member's data in its own way.
        let replaces = has_service && system.snapshots().is_none();
        let possible = [
            (Kind::Replay, system.has("replay")),
            (Kind::RepairData, replaces && system.has("repair")),
            (Kind::RestoreBackup, has_service && self.store.is_some()),
            (Kind::WipeMember, has_service),
            (Kind::Resync, replaces),
            (Kind::RollbackToHeight, replaces && self.store.is_some()),
            (Kind::PromoteReplay, replaces && system.has("replay")),
        ];
        let possible: Vec<Kind> = possible.iter().filter(|it| it.1).map(|it| it.0).collect();
        let Some(words) = &self.kinds else { return Ok(possible) };
        let select = |word: &String| {
            possible.iter().find(|kind| kind.as_str() == word).copied().ok_or_else(|| {
                table.refuse(
                    "kinds",
                    word,
                    format!("these settings allow only: {}", list(&possible)),
                )
            })
        };
        words.iter().map(select).collect()
    }
}

/// Returns `pattern` in the form of an entry's path: without one of `roots`, `./` or a final `/`.
fn relative<'a>(pattern: &str, roots: impl IntoIterator<Item = &'a PathBuf>) -> String {
    let path = Path::new(pattern);
    let inside = roots.into_iter().find_map(|root| path.strip_prefix(root).ok()).unwrap_or(path);
    let plain: PathBuf = inside.components().filter(|it| *it != Component::CurDir).collect();
    plain.to_string_lossy().into_owned()
}

/// Returns the store of the `[adapter.data]` beside `table`, for an adapter that restores by itself.
pub(crate) fn repository_beside(
    site: &AgentSite<'_>,
    table: &Table,
) -> Result<Option<Repository>, AdapterConfigError> {
    let Some(table) = table.sibling_table(NAME) else { return Ok(None) };
    table.clone().read::<DataTable>()?.repository(site, &table)
}

/// Returns `directory` of the `[adapter.data]` beside `table`, as it is written.
pub(crate) fn directory_beside(table: &Table) -> Result<Option<PathBuf>, AdapterConfigError> {
    let Some(table) = table.sibling_table(NAME) else { return Ok(None) };
    Ok(table.read::<DataTable>()?.directory)
}

impl Data {
    /// Checks the table. It reads no file and makes no connection.
    pub(crate) fn new(site: &AgentSite<'_>, table: &Table) -> Result<Self, AdapterConfigError> {
        let mut read: DataTable = table.clone().read()?;
        let directory = read.directory(site, table)?;
        let written = read.directory.as_deref().map(|path| site.path(path));
        let roots = [Some(&directory.path), written.as_ref(), site.gate.directory.as_ref()];
        for pattern in read.exclude.iter_mut().chain(&mut read.exclude_links) {
            *pattern = relative(pattern, roots.into_iter().flatten());
        }
        if let Some(pattern) = read.exclude_links.iter().find(|it| it.starts_with('/')) {
            let why = "it is outside the data directory; name the link, not its target";
            return Err(table.refuse("exclude_links", pattern, why));
        }
        let system = read.system(site, table, &directory.path)?;
        let scratch = read.scratch_dir.as_deref().map(|path| site.path(path));
        let scratch = resolved(&scratch.unwrap_or_else(|| site.data_dir.join("scratch")));
        let repository = read.repository(site, table)?;
        let apart = |key, path: &Path| {
            if !path.starts_with(&directory.path) && !directory.path.starts_with(path) {
                return Ok(());
            }
            let why = "it overlaps the member's data directory; choose a folder elsewhere";
            Err(table.refuse(key, path.display().to_string(), why))
        };
        apart("scratch_dir", &scratch)?;
        if let Some(Repository { store: Store::Folder(folder), .. }) = &repository {
            apart("store", folder)?;
        }
        let patterns = |key, all: &[String]| {
            let pattern = |text: &String| {
                Pattern::new(text).map_err(|why| table.refuse(key, text, why.to_string()))
            };
            all.iter().map(pattern).collect::<Result<Vec<_>, _>>()
        };
        let exclude = Exclusions {
            paths: patterns("exclude", &read.exclude)?,
            links: patterns("exclude_links", &read.exclude_links)?,
        };
        let keep = usize::try_from(read.keep.unwrap_or(24)).unwrap_or(usize::MAX);
        if keep == 0 {
            return Err(table.refuse(
                "keep",
                "0",
                "the last verified backup is always kept; use 1",
            ));
        }
        let every_ms = read.every_ms.unwrap_or(HOUR_MS);
        if (1..1_000).contains(&every_ms) {
            let why = "it is in milliseconds; use at least 1000, or 0 for no schedule";
            return Err(table.refuse("every_ms", every_ms.to_string(), why));
        }
        let backups = repository.map(|repository| Backups {
            repository,
            member: site.member.to_string(),
            directory: directory.clone(),
            exclude,
            scratch,
            is_scratch_default: read.scratch_dir.is_none(),
            system: system.clone(),
            retention: Retention {
                keep,
                keep_for: Duration::from_millis(read.keep_ms.unwrap_or(0)),
                step_max: Duration::from_millis(match every_ms {
                    0 => 24 * HOUR_MS,
                    every_ms => every_ms.saturating_mul(2).max(60_000),
                }),
            },
            every: (every_ms > 0).then(|| Duration::from_millis(every_ms)),
            timeout: Duration::from_millis(read.timeout_ms.unwrap_or(HOUR_MS).min(168 * HOUR_MS)),
        });
        let service = Service::of(site, table);
        Ok(Self {
            kinds: read.kinds(&system, service.is_some(), table)?,
            member: site.member.to_string(),
            host: site.gate.host_name().ok(),
            directory,
            backups,
            system,
            service,
            probe: site.probe.own.clone(),
            peers: Peers::of(site, table),
            start_limit: site.verify,
            permits: site.permit_offers(),
            progress: Progress::default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_platform::settings;

    use super::*;

    #[test]
    fn counts_and_times_are_not_rounded_or_made_from_true() {
        let read = |text: &str| {
            settings::convert::<DataTable>(toml::from_str(text).unwrap())
                .map(|it| it.keep.or(it.every_ms))
        };
        assert_eq!(read("keep = 3").unwrap(), Some(3));
        for (key, value) in [("keep", "true"), ("keep", "-1"), ("every_ms", "0.4")] {
            let refused = read(&format!("{key} = {value}")).unwrap_err();
            assert!(refused.contains("expected u") && refused.contains(key), "{refused}");
        }
    }
}
