//! The settings of a host's daemons, as they follow from the file and the charter.
//!
//! The same inputs give the same text, so a host changes only when they do. The file cannot name a
//! daemon's identity, keys or store, and so cannot make it begin anew.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_attest::charter::{Charter, CoordinatorAddress};
use quorate_attest::{redact, run};
use quorate_coordinator::notify;
use quorate_platform::file;
use quorate_proto::names::last;
use toml::{Table, Value};

use super::lines::Lines;
use super::{Action, DeploymentFile, Guarded, Host};
use crate::deployment::config::{self, AgentAt, Coordinators};
use crate::deployment::{Addresses, Member, SETUP_FILE};
use crate::failure::Failure;

/// The text of each file of a daemon, by its path in the daemon's folder.
pub type Files = BTreeMap<String, String>;

const AGENT: &str = "agent.toml";
const COORDINATOR: &str = "coordinator.toml";
const HEADER: &str = "# `quorate up` writes this file from quorate.toml. Make changes there.\n";
/// The table whose entries may each be in another file.
const ADAPTERS: &str = "adapter";
/// The keys that say who a daemon is, and where its keys and its store are.
pub(crate) const FIXED: [&str; 10] = [
    "name",
    "id",
    "cluster",
    "member",
    "data_dir",
    "charter",
    "vote_key",
    "cosign_key",
    "tls",
    "include",
];

/// The inputs of a host's settings that do not come from the file.
#[derive(Debug, Clone, Copy)]
pub struct Surroundings<'a> {
    /// The newest charter that it has.
    pub charter: &'a Charter,
    /// The addresses of coordinators that the charter does not record, or no longer lists.
    pub coordinators: &'a BTreeMap<u64, CoordinatorAddress>,
    /// The path of `quorate` on this host, for the gate.
    pub program: Option<&'a str>,
}

impl DeploymentFile {
    /// Returns the addresses of all known coordinators. A removed one may still lead, and send the log.
    pub fn coordinator_addresses(&self, around: &Surroundings<'_>) -> Coordinators {
        let mut all = around.coordinators.clone();
        if self.trial.is_some() {
            all.extend(config::numbered(&self.coordinators()));
        }
        for host in &self.hosts {
            let id = host.coordinator_id.filter(|id| around.charter.node_ids().any(|it| it == *id));
            all.extend(id.zip(host.coordinator.as_ref().map(Addresses::recorded)));
        }
        all.extend(around.charter.coordinator_addresses());
        all
    }

    /// Renders the files of the coordinator `id`, which is on `host`.
    ///
    /// # Errors
    /// The host has no coordinator.
    pub fn coordinator_files(
        &self,
        host: &Host,
        id: u64,
        around: &Surroundings<'_>,
    ) -> Result<Files, Failure> {
        let own = host.coordinator.as_ref().ok_or_else(|| {
            self.refuse(host.line, format!("the host {} has no coordinator", host.name))
        })?;
        let all = self.coordinator_addresses(around);
        let settings = self.coordinator_settings(id, own, all, &host.coordinator_settings)?;
        Ok(Files::from([(COORDINATOR.to_owned(), format!("{HEADER}{settings}"))]))
    }

    /// Renders the files of a trial's coordinator `id`.
    ///
    /// # Errors
    /// The trial has fewer coordinators.
    pub fn trial_coordinator_files(&self, id: u64) -> Result<Files, Failure> {
        let addresses = self.coordinators();
        let own = (1..).zip(&addresses).find(|(at, _)| *at == id).map(|(_, own)| own);
        let own = own.ok_or_else(|| self.lines.refuse(&["coordinators"], "there are too few"))?;
        let settings =
            self.coordinator_settings(id, own, config::numbered(&addresses), &Table::new())?;
        Ok(Files::from([(COORDINATOR.to_owned(), format!("{HEADER}{settings}"))]))
    }

    fn coordinator_settings(
        &self,
        id: u64,
        own: &Addresses,
        mut all: Coordinators,
        of_host: &Table,
    ) -> Result<Table, Failure> {
        all.entry(id).or_insert_with(|| own.recorded());
        let mut settings = self.table(&config::coordinator(id, own, &all))?;
        merge(&mut settings, self.coordinator.clone());
        merge(&mut settings, of_host.clone());
        Ok(settings)
    }

    /// Renders the files of the agent on `host`, and also returns warnings.
    ///
    /// # Errors
    /// The host has no agent.
    pub fn agent_files(
        &self,
        host: &Host,
        around: &Surroundings<'_>,
    ) -> Result<(Files, Vec<String>), Failure> {
        let charter = around.charter;
        let cluster = host.member.as_ref().and_then(|(cluster, _)| self.cluster(cluster));
        let cluster = cluster.ok_or_else(|| {
            self.refuse(host.line, format!("the host {} has no agent", host.name))
        })?;
        let mut coordinators = self.coordinator_addresses(around);
        coordinators.retain(|id, _| charter.node_ids().any(|listed| listed == *id));
        let members = cluster.members_with(around.program, &self.coordinators())?;
        let id = |member: &Member| {
            let agent = charter.agents(&cluster.name).find(|line| line.member == member.name);
            agent.map_or(member.name.as_str(), |line| last(line.key.name().as_str())).to_owned()
        };
        let mut files = self.agent_settings(host, cluster, members, &coordinators, &id)?;
        let mut warnings = Vec::new();
        for pinned in &cluster.playbooks {
            // The folder must exist, and may hold the version that the charter pins.
            files.insert("playbooks/.keep".to_owned(), String::new());
            if charter.playbook.contains(&pinned.playbook.pinned_by()) {
                files.insert(format!("playbooks/{}", pinned.file), pinned.text.clone());
            } else {
                warnings.push(format!(
                    "the charter does not pin this version of {}; a new host needs playbooks/ of \
                     another agent",
                    pinned.file
                ));
            }
        }
        Ok((files, warnings))
    }

    /// `id` returns the last part of the name of a member's agent.
    fn agent_settings(
        &self,
        host: &Host,
        cluster: &Guarded,
        members: Vec<Member>,
        coordinators: &Coordinators,
        id: &dyn Fn(&Member) -> String,
    ) -> Result<Files, Failure> {
        let deployment = self.described(cluster, members).deployment(&self.network);
        let is_own = |it: &&Member| host.member.as_ref().is_some_and(|(_, own)| *own == it.name);
        let own = deployment.members.iter().find(is_own).ok_or_else(|| {
            self.refuse(host.line, format!("the charter has no member of the host {}", host.name))
        })?;
        let agents = Vec::from_iter(deployment.members.iter().map(|member| AgentAt {
            id: id(member),
            address: self.host_of(&cluster.name, &member.name).map(Host::agent_address),
        }));
        let mut main = self.table(&config::agent_among(&deployment, own, coordinators, &agents))?;
        let mut files = Files::new();
        let mut included = Table::new();
        if let Some(include) = &own.include {
            files.insert(include.file.clone(), include.text.clone());
            files.extend(include.setup.clone().map(|text| (SETUP_FILE.to_owned(), text)));
            if include.included().is_some() {
                included = self.table(&include.text)?;
            }
        }
        let before = included.clone();
        for layer in [self.derived(host, cluster), self.agent.clone(), host.agent.clone()] {
            distribute(layer, &mut main, &mut included);
        }
        if let Some(include) = own.include.as_ref().filter(|_| included != before) {
            files.insert(include.file.clone(), format!("{HEADER}{included}"));
        }
        files.insert(AGENT.to_owned(), format!("{HEADER}{main}"));
        Ok(files)
    }

    /// Returns the settings that follow from a host's actions and its party.
    fn derived(&self, host: &Host, cluster: &Guarded) -> Table {
        let mut settings = Table::new();
        if !host.actions.is_empty() || cluster.guards_nothing() {
            let home = file::parent(&self.path);
            let home = std::path::absolute(home).unwrap_or_else(|_| home.to_owned());
            let actions = Table::from_iter(host.actions.iter().map(|it| it.in_directory(&home)));
            settings = single(ADAPTERS, single(run::ADAPTER, actions));
        }
        if host.party.is_some() {
            // They speak for this host because its owner's file says so, whatever a charter says.
            let own = self.operators.iter().filter(|it| it.party == host.party && !it.vote_only);
            let keys = Vec::from_iter(own.filter_map(|it| Some(it.key.as_ref()?.to_string())));
            settings.insert("consent".to_owned(), single("operators", keys).into());
        }
        settings
    }

    fn table(&self, text: &str) -> Result<Table, Failure> {
        text.parse().map_err(|why| {
            let why = format!("its settings are not TOML: {}", redact::parser_message(&why));
            self.lines.refuse(&["cluster"], why)
        })
    }

    /// Checks the daemons' settings, as far as that needs neither a charter nor a host's files.
    pub(super) fn check_settings(&self) -> Result<(), Failure> {
        self.check_free(&["agent"], &self.agent)?;
        self.check_free(&["coordinator"], &self.coordinator)?;
        let own = Addresses { host: "localhost".to_owned(), client_port: 1, peer_port: 2 };
        let coordinator = |of_host: &Table, tables: &[&[&str]]| {
            let settings = self.coordinator_settings(1, &own, Coordinators::new(), of_host)?;
            let mut alone = settings.clone();
            // Its other ids are not known yet.
            for key in ["peers", "clients"] {
                alone.insert(key.to_owned(), single("1", "localhost:1").into());
            }
            let checked = quorate_coordinator::Config::check_keys(alone);
            let checked = checked.and_then(|()| notify::Settings::check_keys(settings));
            checked.map_err(|why| self.lines.blame(tables, redact::parser_message(&why)))
        };
        coordinator(&Table::new(), &[&["coordinator"]])?;
        for host in &self.hosts {
            let [of_agent, of_coordinator] =
                ["agent", "coordinator_settings"].map(|key| ["host", host.name.as_str(), key]);
            self.check_free(&of_agent, &host.agent)?;
            self.check_free(&of_coordinator, &host.coordinator_settings)?;
            if !host.coordinator_settings.is_empty() {
                coordinator(&host.coordinator_settings, &[&of_coordinator])?;
            }
            let Some((cluster, member)) = &host.member else { continue };
            let Some(cluster) = self.cluster(cluster) else { continue };
            // The hosts of a cluster differ only in their own tables.
            let is_first = self.hosts.iter().find_map(|it| {
                it.member
                    .as_ref()
                    .filter(|(own, _)| *own == cluster.name)
                    .map(|(_, it)| it == member)
            });
            if !host.agent.is_empty() || is_first == Some(true) && !self.agent.is_empty() {
                let tables: [&[&str]; 2] = [&of_agent, &["agent"]];
                let tables = tables.get(usize::from(host.agent.is_empty())..).unwrap_or_default();
                self.check_agent(host, cluster)?.map_err(|why| self.lines.blame(tables, why))?;
            }
        }
        Ok(())
    }

    /// Returns the agent's verdict on the settings of `host`.
    fn check_agent(&self, host: &Host, cluster: &Guarded) -> Result<Result<(), String>, Failure> {
        let (members, id) = (cluster.members.clone(), |it: &Member| it.name.to_string());
        let files = self.agent_settings(host, cluster, members, &Coordinators::new(), &id)?;
        let read = |name: &str| self.table(files.get(name).map_or("", String::as_str));
        let main = read(AGENT)?;
        let mut settings = read(main.get("include").and_then(Value::as_str).unwrap_or_default())?;
        merge(&mut settings, main);
        Ok(quorate_node::Config::check_keys(settings))
    }

    fn check_free(&self, table: &[&str], settings: &Table) -> Result<(), Failure> {
        let Some(key) = FIXED.into_iter().find(|key| settings.contains_key(*key)) else {
            return Ok(());
        };
        let why =
            format!("the file cannot set {key}: a daemon's name, keys and store stay as they are");
        Err(self.lines.refuse(&[table, &[key]].concat(), why))
    }
}

impl Action {
    /// Returns its name and its table, with its directory below `home`.
    pub fn in_directory(&self, home: &Path) -> (String, Value) {
        let mut settings = self.settings.clone();
        if let Value::String(path) = settings.entry("directory").or_insert_with(|| "".into()) {
            *path = home.join(&*path).to_string_lossy().into_owned();
        }
        (self.name.clone(), settings.into())
    }
}

/// Checks the tables `[sink.NAME]`, and adds them to the settings of every `coordinator`.
pub(super) fn add_sinks(
    coordinator: &mut Table,
    sinks: Table,
    lines: &Lines,
) -> Result<(), Failure> {
    for (name, sink) in sinks {
        let settings = single("notify", single("sinks", single(&name, sink)));
        notify::Settings::check_keys(settings.clone()).map_err(|why| {
            let why = format!("the sink: {}", redact::parser_message(&why));
            lines.blame(&[&["sink", &name]], why)
        })?;
        merge(coordinator, settings);
    }
    Ok(())
}

/// Merges each table of `layer` into the file from which the agent reads it. A table in the main file
/// would hide the whole included one.
fn distribute(mut layer: Table, main: &mut Table, included: &mut Table) {
    let has_adapter =
        |file: &Table, name: &str| file.get(ADAPTERS).is_some_and(|it| it.get(name).is_some());
    if let Some(Value::Table(adapters)) = layer.get(ADAPTERS).cloned() {
        layer.remove(ADAPTERS);
        for (name, table) in adapters {
            let is_included = has_adapter(included, &name) && !has_adapter(main, &name);
            let file = if is_included { &mut *included } else { &mut *main };
            merge(file, single(ADAPTERS, single(&name, table)));
        }
    }
    for (key, value) in layer {
        let is_included = included.contains_key(&key) && !main.contains_key(&key);
        merge(if is_included { &mut *included } else { &mut *main }, single(&key, value));
    }
}

/// Merges tables key by key. Any other value, a list included, is replaced whole.
pub fn merge(into: &mut Table, from: Table) {
    for (key, value) in from {
        match (into.get_mut(&key), value) {
            (Some(Value::Table(old)), Value::Table(new)) => merge(old, new),
            (_, value) => drop(into.insert(key, value)),
        }
    }
}

pub(crate) fn single(key: &str, value: impl Into<Value>) -> Table {
    Table::from_iter([(key.to_owned(), value.into())])
}

/// Returns the values of `existing` that `rendered` lacks, or in which it differs.
pub(crate) fn own_settings(existing: &Table, rendered: &Table) -> Table {
    let own = |(key, value): (&String, &Value)| {
        let value = match (value, rendered.get(key)) {
            (_, Some(same)) if same == value => return None,
            (Value::Table(inner), Some(Value::Table(other))) => {
                Some(own_settings(inner, other)).filter(|own| !own.is_empty())?.into()
            }
            _ => value.clone(),
        };
        Some((key.clone(), value))
    };
    existing.iter().filter_map(own).collect()
}

/// Renders the client configuration of the operator `name`, for the folder of that operator's identity.
pub fn client_config(name: &str, charter: &Charter, coordinators: &Coordinators) -> String {
    let mut all = coordinators.clone();
    all.extend(charter.coordinator_addresses());
    all.retain(|id, _| charter.node_ids().any(|listed| listed == *id));
    let cluster = charter.cluster.first().filter(|_| charter.cluster.len() == 1);
    config::contexts_of(&[(name.to_owned(), ".".to_owned())], &all, cluster.map(|line| &line.name))
}
