//! The keys of a guarded cluster as an earlier `init` recorded them: in `cluster-NAME.toml`, which is
//! no longer written, or in its `quorate.toml`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::redact;
use quorate_systems::system_file::{self, SystemFile};
use serde::Deserialize;
use toml::{Table, Value};

use crate::deployment::{HostPort, NamedMember};
use crate::description::options::{KEYS, Kind};
use crate::description::{DeploymentFile, FILE};
use crate::failure::Failure;
use crate::files;

/// The older versions have a subset of the last one's keys.
const FORMATS: [&str; 3] = ["quorate-cluster/v1", "quorate-cluster/v2", "quorate-cluster/v3"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: String,
    cluster: String,
    adapter: String,
    members: Vec<String>,
    #[serde(default)]
    probe: Vec<String>,
    command: Option<String>,
    #[serde(default)]
    playbooks: Vec<String>,
    #[serde(default)]
    agents: BTreeMap<String, String>,
    #[serde(default)]
    system: Table,
}

/// A cluster's options and addresses, which the charter lacks.
#[derive(Debug, Default)]
pub(super) struct Record {
    /// Its keys, without `members`. Their paths are absolute.
    pub(super) table: Table,
    pub(super) members: Vec<NamedMember>,
    /// The agents' listeners.
    pub(super) agents: BTreeMap<MemberId, HostPort>,
}

impl Record {
    /// Reads the record of `cluster` in the first of `folders` that has one.
    pub(super) fn find(folders: &[PathBuf], cluster: &ClusterId) -> Result<Option<Self>, Failure> {
        for folder in folders {
            let folder = std::path::absolute(folder).map_err(|why| Failure::file(folder, why))?;
            let path = folder.join(format!("cluster-{cluster}.toml"));
            if path.exists() {
                return Self::read(&path, cluster).map(Some);
            }
            if let Some(record) = Self::of_file(&folder, cluster) {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    fn read(path: &Path, cluster: &ClusterId) -> Result<Self, Failure> {
        let invalid = |why: String| Failure::config(format!("{}: {why}", path.display()));
        let stored: Stored = toml::from_str(&files::read_edited(path)?)
            .map_err(|error| invalid(redact::parser_message(&error)))?;
        if !FORMATS.contains(&stored.format.as_str()) || stored.cluster != cluster.as_str() {
            return Err(invalid(format!("is no record of {cluster} in a format up to version 3")));
        }
        let mut table = flatten(stored.system);
        table.insert("probe".to_owned(), stored.probe.into());
        table.insert("playbooks".to_owned(), stored.playbooks.into());
        table.extend(stored.command.map(|command| ("command".to_owned(), command.into())));
        if stored.adapter == system_file::NAME {
            let system = path.with_extension("system.toml");
            table.insert("system".to_owned(), system.to_string_lossy().as_ref().into());
        }
        let members = stored.members.iter().map(|one| one.parse::<NamedMember>());
        let members = members.collect::<Result<_, _>>().map_err(|why| invalid(why.to_string()))?;
        let agents = stored.agents.iter();
        let agents = agents.filter_map(|(name, at)| name.parse().ok().zip(at.parse().ok()));
        Ok(Self { table, members, agents: agents.collect() })
    }

    fn of_file(folder: &Path, cluster: &ClusterId) -> Option<Self> {
        let path = folder.join(FILE);
        let text = files::read_edited(&path).ok()?;
        let file = DeploymentFile::parse(&text, &path).ok()?;
        let written: Table = text.parse().ok()?;
        let mut table = written.get("cluster")?.get(cluster.as_str())?.as_table()?.clone();
        table.retain(|key, _| !["adapter", "members", "armed", "agent_port"].contains(&key));
        for (key, value) in
            table.iter_mut().filter(|(key, _)| *key == "system" || *key == "playbooks")
        {
            let paths = if let Value::Array(all) = value {
                all.as_mut_slice()
            } else {
                std::slice::from_mut(value)
            };
            for path in paths {
                let name =
                    path.as_str().filter(|it| key != "system" || !SystemFile::is_shipped(it));
                if let Some(whole) = name.map(|name| folder.join(name)) {
                    *path = whole.to_string_lossy().as_ref().into();
                }
            }
        }
        let members = file.cluster(cluster)?.named.clone();
        let agent = |it: &NamedMember| {
            Some((it.name.clone(), file.host_of(cluster, &it.name)?.agent_address()))
        };
        Some(Self { table, agents: members.iter().filter_map(agent).collect(), members })
    }

    /// Moves `member` to `client`, or adds it there in the manner of the first member.
    pub(super) fn relocate(&mut self, member: &MemberId, client: &HostPort) {
        let (at, address) =
            (self.members.iter().position(|it| it.name == *member), client.to_string());
        let like = self.members.get(at.unwrap_or(0));
        let url =
            like.and_then(|it| Some(it.url.as_ref()?.replacen(it.address.as_ref()?, &address, 1)));
        let moved = NamedMember::new(member.clone(), Some(address), url);
        match at.and_then(|at| self.members.get_mut(at)) {
            Some(old) => *old = moved,
            None => self.members.push(moved),
        }
        let prefix = format!("{member}=");
        for (key, list) in self.lists().filter(|(key, _)| ["peer_urls", "p2p"].contains(key)) {
            let is_new = !list.iter().filter_map(Value::as_str).any(|it| it.starts_with(&prefix));
            let first = list.first().and_then(|entry| entry.as_str()?.split_once('='));
            let added = first
                .filter(|_| is_new && key == "peer_urls")
                .map(|(_, url)| format!("{prefix}{url}"));
            list.extend(added.map(Value::from));
            for entry in list {
                let Some(value) = entry.as_str().and_then(|it| it.strip_prefix(&prefix)) else {
                    continue;
                };
                let (scheme, old) = value.split_at(value.find("://").map_or(0, |at| at + 3));
                if let Ok(HostPort { port, .. }) = old.parse() {
                    *entry =
                        format!("{prefix}{scheme}{}", HostPort { port, ..client.clone() }).into();
                }
            }
        }
    }

    /// Removes a member that has left, and its entries in the lists.
    pub(super) fn forget(&mut self, member: &MemberId) {
        self.members.retain(|it| it.name != *member);
        for (key, list) in self.lists() {
            // A fence option for all members is KEY=VALUE.
            let separator = if key.starts_with("fence_") { ':' } else { '=' };
            list.retain(|entry| {
                entry.as_str().and_then(|it| it.split(separator).next()).map(str::trim)
                    != Some(member.as_str())
            });
        }
    }

    fn lists(&mut self) -> impl Iterator<Item = (&str, &mut Vec<Value>)> {
        let options =
            self.table.iter_mut().filter(|(name, _)| KEYS.iter().any(|key| key.name == *name));
        options.filter_map(|(name, value)| Some((name.as_str(), value.as_array_mut()?)))
    }
}

/// Returns the listeners of the agents of `cluster`, as far as a file in `folders` has them.
pub(crate) fn recorded_agents(
    folders: &[PathBuf],
    cluster: &ClusterId,
) -> BTreeMap<MemberId, HostPort> {
    Record::find(folders, cluster).ok().flatten().unwrap_or_default().agents
}

/// Returns the keys of a record's table `system`, which has some of them in tables of their own.
fn flatten(system: Table) -> Table {
    let mut flat = Table::new();
    for (name, value) in system {
        let is_pair = KEYS.iter().any(|key| key.name == name && key.kind == Kind::Pair);
        if let Value::Table(inner) = value {
            flat.extend(inner);
        } else if let Some(numbers) = value.as_array().filter(|_| is_pair) {
            flat.insert(
                name,
                Vec::from_iter(numbers.iter().map(Value::to_string)).join("/").into(),
            );
        } else {
            flat.insert(name, value);
        }
    }
    flat
}
