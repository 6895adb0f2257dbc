//! The tables `[cluster.NAME]`, and the members and playbooks that follow from them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_attest::id::{AdapterName, ClusterId, MemberId};
use quorate_attest::run;
use quorate_platform::file;
use quorate_systems::system_file::{self, SystemFile};
use serde::Deserialize;
use toml::{Table, Value};

use super::lines::Lines;
use super::options::{self, KEYS};
use super::{DeploymentFile, FILE, Host, single};
use crate::admission::Cluster;
use crate::deployment::{
    Addresses, ClusterOptions, HostPort, Member, NamedMember, PinnedPlaybook, check_cluster,
    member_endpoint,
};
use crate::failure::Failure;

/// The keys besides those of [`KEYS`].
const GENERAL: [&str; 9] = [
    "adapter",
    "system",
    "members",
    "probe",
    "command",
    "playbooks",
    "armed",
    "agent_port",
    INCOMPLETE,
];
/// The key by which an export says that it has not found all others.
pub(crate) const INCOMPLETE: &str = "incomplete";
/// The most members, which is the charter's limit for agents.
const MEMBERS_MAX: usize = 2_000;

#[derive(Deserialize)]
pub(super) struct WrittenCluster {
    adapter: Option<String>,
    system: Option<String>,
    members: Value,
    #[serde(default)]
    probe: Vec<String>,
    command: Option<String>,
    #[serde(default)]
    playbooks: Vec<PathBuf>,
    armed: Option<bool>,
    agent_port: Option<u16>,
    #[serde(default)]
    incomplete: bool,
    #[serde(flatten)]
    options: Table,
}

/// A guarded cluster.
#[derive(Debug, Clone)]
pub struct Guarded {
    /// Its name.
    pub name: ClusterId,
    /// The adapter that executes its remediations.
    pub adapter: AdapterName,
    /// Whether Quorate acts on it. Without a value, it stays as it is, and a new one is only watched.
    pub armed: Option<bool>,
    /// Its members, in the file's order.
    pub members: Vec<Member>,
    /// The playbooks that the file names, or else those shipped for its system.
    pub playbooks: Vec<PinnedPlaybook>,
    /// The line at which its table begins.
    pub line: usize,
    /// The first port that its agents take by default.
    pub(super) agent_port: Option<u16>,
    /// Whether keys are missing, so that an agent would get the defaults of another set-up.
    is_incomplete: bool,
    /// Its system file and its playbooks, as it names them.
    pub(crate) inputs: Vec<PathBuf>,
    pub(crate) options: ClusterOptions,
    pub(crate) named: Vec<NamedMember>,
    /// Its keys among [`KEYS`].
    table: Table,
}

impl Guarded {
    /// Returns the cluster of the hosts that only run actions, still without members.
    pub(super) fn of_actions(line: usize) -> Result<Self, quorate_attest::id::IdError> {
        let adapter: AdapterName = run::ADAPTER.parse()?;
        Ok(Self {
            name: run::HOSTS.parse()?,
            options: ClusterOptions::new(adapter.clone(), Vec::new()),
            adapter,
            armed: Some(true),
            members: Vec::new(),
            playbooks: Vec::new(),
            line,
            agent_port: None,
            is_incomplete: false,
            inputs: Vec::new(),
            named: Vec::new(),
            table: Table::new(),
        })
    }

    /// Returns whether its hosts only run actions.
    pub fn guards_nothing(&self) -> bool {
        self.adapter.as_str() == run::ADAPTER
    }

    /// Returns the member called `name`.
    pub fn member(&self, name: &MemberId) -> Option<&Member> {
        self.members.iter().find(|member| member.name == *name)
    }

    /// Returns the address at which a member serves its clients.
    pub fn address(&self, name: &MemberId) -> Option<HostPort> {
        let named = self.named.iter().find(|named| named.name == *name)?;
        named.address.as_ref().and_then(|address| address.parse().ok()).or_else(|| {
            let (host, port) = member_endpoint(self.member(name)?);
            Some(HostPort { host: host.to_owned(), port: port? })
        })
    }

    /// Returns whether its members get certificates from an authority of their own.
    pub fn makes_certificates(&self) -> bool {
        self.members
            .iter()
            .filter_map(|it| it.include.as_ref())
            .any(|it| it.certified_host.is_some())
    }

    /// Returns warnings about keys that are valid but probably not what was meant.
    pub fn warnings(&self) -> Vec<String> {
        let all =
            if self.guards_nothing() { Vec::new() } else { self.options.warnings(&self.members) };
        all.iter().map(|warning| format!("cluster {}: {}", self.name, as_keys(warning))).collect()
    }

    /// Returns the members for a host whose `quorate` is at `program`.
    pub(super) fn members_with(
        &self,
        program: Option<&str>,
        coordinators: &[Addresses],
    ) -> Result<Vec<Member>, Failure> {
        let Some(program) = program.filter(|_| self.options.has_gate()) else {
            return Ok(self.members.clone());
        };
        let (mut options, mut table) = (self.options.clone(), self.table.clone());
        table.entry("gate_program").or_insert_with(|| program.into());
        options.flags = options::flags(&table);
        options.members(coordinators)
    }
}

impl WrittenCluster {
    /// Checks the table of the cluster `name` in the file at `path`.
    pub(super) fn check(
        self,
        name: &str,
        (path, lines): (&Path, &Lines),
        coordinators: &[Addresses],
    ) -> Result<Guarded, Failure> {
        let at = |key: &str, why: String| lines.refuse(&["cluster", name, key], why);
        let id: ClusterId =
            name.parse().map_err(|why| at("", format!("the cluster's name: {why}")))?;
        self.check_options().map_err(|(key, why)| at(key, why))?;
        let adapter = match (&self.adapter, &self.system) {
            (Some(_), Some(_)) => {
                return Err(at("system", "it cannot be used with adapter".into()));
            }
            (Some(adapter), None) => adapter.as_str(),
            (None, Some(_)) => system_file::NAME,
            (None, None) => "process",
        };
        let adapter: AdapterName =
            adapter.parse().map_err(|why| at("adapter", format!("adapter: {why}")))?;
        let named = members(&self.members, &["cluster", name, "members"], lines)?;
        let mut options = ClusterOptions::new(adapter.clone(), named.clone());
        let beside = |name: &Path| file::parent(path).join(name);
        if let Some(system) = &self.system {
            let own = || SystemFile::load(&beside(Path::new(system)).to_string_lossy());
            let loaded = SystemFile::shipped(system).unwrap_or_else(own);
            let loaded = loaded.map_err(|why| at("system", why.to_string()))?;
            options.system_file = Some(loaded.template(&id));
        }
        options.probe = self.probe;
        options.command = self.command;
        options.playbooks = self.playbooks.iter().map(|it| beside(it)).collect();
        options.flags = options::flags(&self.options);
        let own_system = self.system.filter(|it| !SystemFile::is_shipped(it));
        let mut cluster = Guarded {
            name: id,
            adapter,
            armed: self.armed,
            members: Vec::new(),
            playbooks: Vec::new(),
            line: lines.of(&["cluster", name]),
            agent_port: self.agent_port,
            is_incomplete: self.incomplete,
            inputs: self.playbooks.into_iter().chain(own_system.map(PathBuf::from)).collect(),
            options,
            named: Vec::new(),
            table: self.options,
        };
        if cluster.guards_nothing() {
            cluster.members.extend(named.into_iter().map(|member| Member::plain(member.name)));
            cluster.armed.get_or_insert(true);
            return Ok(cluster);
        }
        let blamed = |failure: Failure| {
            let mut blamed = lines.blame(&[&["cluster", name]], as_keys(&failure.message));
            blamed.help = failure.help.as_deref().map(as_keys);
            blamed
        };
        cluster.named = named;
        cluster.members = cluster.options.members(coordinators).map_err(blamed)?;
        let playbooks = cluster.options.playbooks(&cluster.members);
        cluster.playbooks = playbooks.map_err(|why| at("playbooks", why.to_string()))?;
        check_cluster(&cluster.members, &cluster.playbooks).map_err(blamed)?;
        Ok(cluster)
    }

    /// Fails with a key and its mistake.
    fn check_options(&self) -> Result<(), (&str, String)> {
        // Templates put these values into comments and scripts too.
        let general = [("command", self.command.as_slice()), ("probe", self.probe.as_slice())];
        let general = general.map(|(key, texts)| (key, Value::from(texts.to_vec())));
        let own = self.options.iter().map(|(key, value)| (key.as_str(), value.clone()));
        for (key, value) in own.chain(general) {
            let texts = value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice);
            if texts.iter().filter_map(Value::as_str).any(|it| it.contains(char::is_control)) {
                return Err((key, format!("{key} has a line break or another control character")));
            }
        }
        if self.agent_port == Some(0) {
            return Err(("agent_port", "agent_port must be between 1 and 65535".to_owned()));
        }
        let is_given = |key: &str| match key {
            "command" => self.command.is_some(),
            "system" => self.system.is_some(),
            _ => self.options.get(key).is_some_and(|value| {
                value.as_bool() != Some(false) && value.as_array().is_none_or(|it| !it.is_empty())
            }),
        };
        for (name, value) in &self.options {
            let Some(key) = KEYS.iter().find(|key| key.name == name) else {
                let known = GENERAL.into_iter().chain(KEYS.iter().map(|key| key.name));
                let known = Vec::from_iter(known).join("`, `");
                let unknown = quorate_attest::redact::value(name);
                return Err((
                    name,
                    format!("unknown field `{unknown}`, expected one of `{known}`"),
                ));
            };
            key.check(value, &is_given).map_err(|why| (key.name, why))?;
        }
        Ok(())
    }
}

/// Returns a key among [`KEYS`] for which the file would refuse the `table` of a cluster, and the cause.
pub(crate) fn refused_key(name: &str, table: &Table) -> Option<(String, String)> {
    let (text, path) =
        (single("cluster", single(name, table.clone())).to_string(), Path::new(FILE));
    let (lines, written) = (Lines::new(&text, path).ok()?, table.clone().try_into().ok()?);
    let failure = WrittenCluster::check(written, name, (path, &lines), &[]).err()?;
    let (line, why) = (failure.metadata.get("line")?, failure.metadata.get("cause")?);
    let mut keys = table.keys().filter(|key| !GENERAL.contains(&key.as_str()));
    let key = keys.find(|key| lines.of(&["cluster", name, key]).to_string() == *line)?;
    Some((key.clone(), why.clone()))
}

/// Reads a table of names and addresses, or a list as `--members` takes it.
fn members(value: &Value, key: &[&str], lines: &Lines) -> Result<Vec<NamedMember>, Failure> {
    let form = "members must be like { n1 = \"10.0.0.1:2379\" }, or a list of names";
    let entries = match (value.as_table(), value.as_array()) {
        (Some(table), _) => lines.in_order(key, table.clone()),
        (None, Some(list)) => list.iter().map(|it| (String::new(), it.clone())).collect(),
        (None, None) => return Err(lines.refuse(key, form)),
    };
    if !(1..=MEMBERS_MAX).contains(&entries.len()) {
        return Err(lines.refuse(key, format!("a cluster has 1 to {MEMBERS_MAX} members")));
    }
    let is_list = value.is_array();
    let named = |(name, value): &(String, Value)| {
        let refused = |why: String| lines.refuse(&[key, &[name.as_str()]].concat(), why);
        let text = value.as_str().ok_or_else(|| refused(form.to_owned()))?;
        if text.contains(|c: char| c.is_control() || c.is_whitespace()) {
            return Err(refused(
                "a member's address has a space or a control character".to_owned(),
            ));
        }
        let parsed: Result<NamedMember, _> = match is_list {
            true => text.parse(),
            false => name.parse::<MemberId>().and_then(|name| format!("{name}={text}").parse()),
        };
        parsed.map_err(|why| refused(format!("the member's name: {why}")))
    };
    entries.iter().map(named).collect()
}

/// Spells the flags in a message about `init`'s options as the file's keys.
fn as_keys(message: &str) -> String {
    let mut keys = Vec::from_iter(KEYS.iter().map(|key| key.name).chain(GENERAL));
    // `--member-ca` must not be taken for a shorter flag.
    keys.sort_by_key(|key| std::cmp::Reverse(key.len()));
    let spelled =
        |text: String, key: &str| text.replace(&format!("--{}", key.replace('_', "-")), key);
    keys.into_iter().fold(message.to_owned(), spelled).replace("--playbook", "playbooks")
}

impl DeploymentFile {
    /// Refuses to set up `host` from the table of a cluster that an export could not complete.
    pub(crate) fn check_complete(&self, host: &Host) -> Result<(), Failure> {
        let cluster = host.member.as_ref().and_then(|(name, _)| self.cluster(name));
        let Some(Guarded { name, .. }) = cluster.filter(|it| it.is_incomplete) else {
            return Ok(());
        };
        let why = format!(
            "the export has not found all keys of [cluster.{name}], so the agent of {} might start \
             its member in another way, and on other data",
            host.name
        );
        Err(self.refuse(self.line(&["cluster", name.as_str(), INCOMPLETE]), why).help(
            "add the options that `quorate init` had, such as `unit` and `data_dir`, and delete that \
             line; or export again with --authority DIR, the directory that `quorate init` wrote",
        ))
    }

    /// Refuses to create the members' authority in `folder` if they belong to several parties. Each party
    /// would create its own, and the members would not trust each other.
    pub(crate) fn check_one_owner(&self, name: &ClusterId, folder: &Path) -> Result<(), Failure> {
        let is_in = |host: &&Host| host.member.as_ref().is_some_and(|(own, _)| own == name);
        if BTreeSet::from_iter(self.hosts.iter().filter(is_in).map(|it| &it.party)).len() < 2 {
            return Ok(());
        }
        let why =
            format!("the members of {name} belong to several parties, and need one authority");
        Err(self.refuse(self.line(&["cluster", name.as_str(), "make_certificates"]), why).help(format!(
            "name one that all accept with member_ca, server_cert and server_key instead. Or exactly one \
             party runs `quorate tls create-authority {} --network {}`, and the others put a copy of that \
             folder beside their own ca.key",
            folder.display(),
            self.network
        )))
    }

    /// Describes the cluster `name` for a draft or a grant.
    ///
    /// # Errors
    /// The file has no such cluster.
    pub fn describe(&self, name: &ClusterId) -> Result<Cluster, Failure> {
        let cluster = self.cluster(name).ok_or_else(|| {
            Failure::config(format!("{}: has no table [cluster.{name}]", self.path.display()))
        })?;
        Ok(self.described(cluster, cluster.members.clone()))
    }

    pub(super) fn described(&self, cluster: &Guarded, members: Vec<Member>) -> Cluster {
        let agents = self.hosts.iter().filter_map(|host| {
            let (_, member) = host.member.as_ref().filter(|(own, _)| *own == cluster.name)?;
            Some((member.clone(), host.agent_address()))
        });
        let (name, adapter) = (cluster.name.clone(), cluster.adapter.clone());
        Cluster::new(name, adapter, members, agents.collect(), cluster.playbooks.clone())
    }
}
