//! `cluster-NAME.toml`: the flags of a guarded cluster, from which `join` configures new agents.
//!
//! The file is never rewritten. Members that join or move later are recorded in the charter.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::redact;
use quorate_ops::deployment::{
    HostPort, NamedMember, agent_listeners, check_cluster, free_listener,
};
use quorate_ops::failure::Failure;
use quorate_ops::files;
use quorate_ops::join::{Cluster, Place, Query};
use quorate_systems::system_file::{self, SystemFile};
use serde::{Deserialize, Serialize};

use super::cluster::ClusterArgs;
use super::system::SystemArgs;

const FORMAT: &str = "quorate-cluster/v3";
/// The older ones have a subset of today's keys, and so need no reader of their own.
const READABLE: [&str; 3] = ["quorate-cluster/v1", "quorate-cluster/v2", FORMAT];
const HEADER: &str =
    "# The flags of a guarded cluster. `quorate join` configures new agents from them.\n";

/// The content of the file.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::command) struct Record {
    format: String,
    cluster: String,
    adapter: String,
    members: Vec<String>,
    #[serde(default)]
    probe: Vec<String>,
    command: Option<String>,
    #[serde(default)]
    playbooks: Vec<PathBuf>,
    /// The agents' listeners for peer statements, by member.
    #[serde(default)]
    agents: BTreeMap<String, String>,
    #[serde(default)]
    system: SystemArgs,
    /// It has a file of its own, which users may edit.
    #[serde(skip)]
    system_file: Option<Arc<SystemFile>>,
    /// The directory from which it was read.
    #[serde(skip)]
    directory: PathBuf,
}

impl Record {
    /// Records `args`. The agents' listeners are in the order of the members.
    pub(in crate::command) fn new(
        args: &ClusterArgs,
        agents: &[HostPort],
    ) -> Result<Self, Failure> {
        let mut system = args.system.clone();
        system.anchor()?;
        let absolute =
            |path: &PathBuf| std::path::absolute(path).map_err(|error| Failure::file(path, error));
        let member = |one: &NamedMember| match one.url.as_ref().or(one.address.as_ref()) {
            Some(address) => format!("{}={address}", one.name),
            None => one.name.to_string(),
        };
        let agents = args.members.iter().zip(agents);
        Ok(Self {
            format: FORMAT.to_owned(),
            cluster: args.cluster.to_string(),
            adapter: args.adapter.to_string(),
            members: args.members.iter().map(member).collect(),
            probe: args.probe.clone(),
            command: args.command.clone(),
            playbooks: args.playbooks.iter().map(absolute).collect::<Result<_, _>>()?,
            agents: agents.map(|(one, at)| (one.name.to_string(), at.to_string())).collect(),
            system,
            system_file: args.system_file.clone(),
            directory: PathBuf::new(),
        })
    }

    /// Validates `args`, and records them with listeners from `first_port` on. Also returns warnings.
    pub(in crate::command) fn checked(
        args: &ClusterArgs,
        first_port: u16,
    ) -> Result<(Self, Vec<String>), Failure> {
        let options = args.options();
        let members = options.members(&[])?;
        check_cluster(&members, &options.playbooks(&members)?)?;
        let agents = agent_listeners(&members, None, first_port.max(1))
            .ok_or_else(|| Failure::usage("--agent-port: the agents' ports would exceed 65535"))?;
        let mut warnings = options.warnings(&members);
        for member in members.iter().filter(|member| options.flags.is_full_node(&member.name)) {
            let (name, key) = (&member.name, format!("{}/member.{}", args.cluster, member.name));
            warnings.push(format!(
                "{name} joins as an observer; then make it an enforcer with `quorate charter set \
                 {key}.role=enforcer {key}.agent=mute`"
            ));
        }
        Ok((Self::new(args, &agents)?, warnings))
    }

    /// Creates the file in `directory`, and returns its path.
    pub(in crate::command) fn write(&self, directory: &Path) -> Result<PathBuf, Failure> {
        let path = directory.join(format!("cluster-{}.toml", self.cluster));
        let text = toml::to_string(self).map_err(|error| Failure::file(&path, error))?;
        files::create_private(&path, format!("{HEADER}{text}").as_bytes())?;
        if let Some(file) = &self.system_file {
            files::create_private(&self.system_path(directory), file.text.as_bytes())?;
        }
        Ok(path)
    }

    fn system_path(&self, directory: &Path) -> PathBuf {
        directory.join(format!("cluster-{}.system.toml", self.cluster))
    }

    /// Reads the file of `cluster` in `directory`.
    pub(in crate::command) fn read(directory: &Path, cluster: &ClusterId) -> Result<Self, Failure> {
        let path = directory.join(format!("cluster-{cluster}.toml"));
        let invalid = |why: String| Failure::config(format!("{}: {why}", path.display()));
        if !path.exists() {
            return Err(invalid("there is no such file to configure an agent from".to_owned()).help(
                "add --deployment DIR, the directory that `quorate init` or `quorate join found` \
                 wrote; it also holds ca.key, and is often kept offline. Only if it lacks this file, \
                 create that with `quorate join cluster` and the cluster's flags as for `quorate init`",
            ));
        }
        let mut record: Self = toml::from_str(&files::read_edited(&path)?)
            .map_err(|error| invalid(redact::parser_message(&error)))?;
        if !READABLE.contains(&record.format.as_str()) || record.cluster != cluster.as_str() {
            return Err(invalid(format!(
                "expected format = \"{FORMAT}\" and cluster = \"{cluster}\""
            )));
        }
        if record.adapter == system_file::NAME {
            let loaded = SystemFile::load(&record.system_path(directory).to_string_lossy());
            record.system_file = Some(Arc::new(loaded.map_err(|why| invalid(why.to_string()))?));
        }
        directory.clone_into(&mut record.directory);
        Ok(record)
    }

    /// Returns the highest port of an agent's listener.
    pub(in crate::command) fn last_agent_port(&self) -> Option<u16> {
        self.agents.values().filter_map(|at| at.parse::<HostPort>().ok()).map(|at| at.port).max()
    }

    /// Describes the cluster with the changes of `query`.
    pub(in crate::command) fn describe(&self, query: &Query) -> Result<Cluster, Failure> {
        let mut args = ClusterArgs {
            cluster: self.parse(&self.cluster)?,
            members: self.members.iter().map(|one| self.parse(one)).collect::<Result<_, _>>()?,
            adapter: self.parse(&self.adapter)?,
            probe: self.probe.clone(),
            command: self.command.clone(),
            playbooks: self.playbooks.clone(),
            system: self.system.clone(),
            system_file: self.system_file.clone(),
        };
        let mut agents = BTreeMap::<MemberId, HostPort>::new();
        for (member, address) in &self.agents {
            agents.insert(self.parse(member)?, self.parse(address)?);
        }
        for (member, place) in &query.places {
            relocate(&mut args, &mut agents, member, place);
        }
        if let Some(listed) = &query.members {
            for gone in args.members.extract_if(.., |one| !listed.contains(&one.name)) {
                args.system.forget(&gone.name);
            }
        }
        if let Some(program) = query.program.as_deref().filter(|_| args.options().has_gate()) {
            args.system.default_gate(program);
        }
        let options = args.options();
        let members = options.members(&[])?;
        let playbooks = options.playbooks(&members)?;
        let mut cluster = Cluster::new(args.cluster, args.adapter, members, agents, playbooks);
        cluster.directory.clone_from(&self.directory);
        Ok(cluster)
    }

    fn parse<T: FromStr<Err: Display>>(&self, text: &str) -> Result<T, Failure> {
        text.parse().map_err(|why| {
            let message = format!("cluster-{}.toml: {text:?}: {why}", self.cluster);
            Failure::config(message)
        })
    }
}

/// Moves `member` to `place`, or adds it there in the manner of the first member.
fn relocate(
    args: &mut ClusterArgs,
    agents: &mut BTreeMap<MemberId, HostPort>,
    member: &MemberId,
    place: &Place,
) {
    let at = args.members.iter().position(|one| one.name == *member);
    let address = place.client.to_string();
    let url = args
        .members
        .get(at.unwrap_or(0))
        .and_then(|like| Some(like.url.as_ref()?.replacen(like.address.as_ref()?, &address, 1)));
    let moved = NamedMember::new(member.clone(), Some(address), url);
    match at {
        Some(at) => args.members[at] = moved,
        None => args.members.push(moved),
    }
    args.system.relocate(member, &place.client.host);
    // A member that moves keeps its agent's port if it can, and a new one gets that of the others.
    let lowest = agents.values().map(|one| one.port).min();
    let first = agents.remove(member).map(|old| old.port).or(lowest);
    let default =
        first.and_then(|port| free_listener(&place.client.host, port..=u16::MAX, agents.values()));
    agents.extend(place.agent.clone().or(default).map(|at| (member.clone(), at)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_records_of_all_versions_are_written_back_whole() {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures");
        for (folder, cluster) in
            [("join", "kv"), ("cluster-2", "kv"), ("cluster-2", "chain"), ("cluster-3", "kv")]
        {
            let folder = fixtures.join(folder);
            let record = Record::read(&folder, &cluster.parse().unwrap()).unwrap();
            let text = files::read_edited(&folder.join(format!("cluster-{cluster}.toml"))).unwrap();
            let written: toml::Table = toml::to_string(&record).unwrap().parse().unwrap();
            assert_eq!(written, text.parse::<toml::Table>().unwrap());
        }
    }

    #[test]
    fn a_missing_record_asks_for_the_directory_before_it_offers_a_new_record() {
        let folder = tempfile::tempdir().unwrap();
        let failure = Record::read(folder.path(), &"kv".parse().unwrap()).err().unwrap();
        let help = failure.help.as_deref().unwrap();
        let (first, _) = help.split_once("`quorate join cluster`").unwrap();
        assert!(first.contains("--deployment DIR") && first.contains("Only if"), "{help}");
    }
}
