//! Writes the file of a deployment that has none, so that it differs in nothing from the charter.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use quorate_attest::charter::{AgentLine, Charter, ClusterLine};
use quorate_attest::id::{Domain, MemberId};
use quorate_attest::run;
use quorate_platform::{file, proc};
use quorate_proto::names::last;
use quorate_systems::system_file::{self, SystemFile};
use toml::{Table, Value};

use super::record::Record;
use crate::admission::Standing;
use crate::deployment::{HostPort, NamedMember, is_loopback};
use crate::description::{
    DeploymentFile, FIXED, INCOMPLETE, Place, Sketch, Surroundings, own_settings, refused_key,
};
use crate::failure::Failure;
use crate::files;

/// The settings that follow from the file's hosts. A copy would not follow their changes.
const DERIVED: [&str; 8] = [
    "endpoints",
    "peer",
    "peer_statements",
    "playbooks",
    "peers",
    "clients",
    "listen",
    "peer_listen",
];

/// The file of an existing deployment.
#[derive(Debug)]
pub struct Exported {
    /// Its text.
    pub sketch: Sketch,
    /// Its content.
    pub file: DeploymentFile,
    /// The values that its owner must still check or add.
    pub warnings: Vec<String>,
}

impl Exported {
    /// Creates the file, unless it says the same already. Returns whether it was created.
    ///
    /// # Errors
    /// Another file is there, or the write failed.
    pub fn write(&self) -> Result<bool, Failure> {
        self.sketch.create(&self.file.path).map_err(|failure| {
            failure.help("name another file, and compare the two: quorate apply --export FILE")
        })
    }
}

/// Describes the deployment of `standing` as the file at `path`. The clusters' keys and the daemons'
/// settings come from `folders`, as far as those have them.
///
/// # Errors
/// A record is damaged, or an address is unknown.
pub fn export(standing: &Standing, folders: &[PathBuf], path: &Path) -> Result<Exported, Failure> {
    let charter = &standing.charter;
    let (mut warnings, mut clusters, mut places) = (Vec::new(), Vec::new(), Vec::new());
    for line in &charter.cluster {
        let record = describe(charter, line, folders, &mut warnings)?;
        places.extend(charter.agents(&line.name).map(|agent| place_of(charter, agent, &record)));
        let mut table = record.table;
        table.insert("members".to_owned(), Sketch::members(&record.members));
        drop_refused(line.name.as_str(), &mut table, &mut warnings);
        clusters.push((line.name.as_str(), table));
    }
    add_coordinators(standing, &mut places, &mut warnings)?;
    let write = |places: &[Place], shared: Table| {
        let mut sketch = Sketch::new(&charter.origin.network);
        for line in &charter.operator {
            let name = line.key.name();
            let mut table = Table::from_iter([("key".to_owned(), line.key.to_string().into())]);
            table.extend(
                party(charter, charter.party_of(name))
                    .map(|it| ("party".to_owned(), it.as_str().into())),
            );
            table.extend(charter.only_votes(name).then(|| ("vote_only".to_owned(), true.into())));
            sketch.add(&["operator", last(name.as_str())], table);
        }
        places.iter().for_each(|place| sketch.add_host(place));
        clusters.iter().for_each(|(name, table)| sketch.add(&["cluster", name], table.clone()));
        if !shared.is_empty() {
            sketch.add(&[], shared);
        }
        let file = sketch.check(path)?;
        Ok::<_, Failure>((sketch, file))
    };
    let (sketch, file) = write(&places, Table::new()).map_err(|failure| {
        failure.help("add --authority DIR, the directory that `quorate init` wrote")
    })?;
    let shared = add_settings(&file, standing, folders, &mut places, &mut warnings);
    let (sketch, file) = write(&places, shared).unwrap_or_else(|failure| {
        warnings.push(format!("the daemons' own settings are left out: {failure}"));
        (sketch, file)
    });
    Ok(Exported { sketch, file, warnings })
}

/// Removes the recorded keys that the file would refuse.
pub(super) fn drop_refused(name: &str, table: &mut Table, warnings: &mut Vec<String>) {
    while let Some((key, why)) = refused_key(name, table) {
        table.remove(&key);
        warnings.push(format!("[cluster.{name}] lacks the recorded {key}, because {why}"));
        // `up` finds the program by itself. Any other key said something about the members.
        if key != "gate_program" {
            table.insert(INCOMPLETE.to_owned(), true.into());
        }
    }
}

fn party(charter: &Charter, domain: Option<Domain>) -> Option<Domain> {
    domain.filter(|_| charter.has_parties())
}

/// Returns the cluster's record, with the members that it has today.
fn describe(
    charter: &Charter,
    line: &ClusterLine,
    folders: &[PathBuf],
    warnings: &mut Vec<String>,
) -> Result<Record, Failure> {
    let name = &line.name;
    let found = Record::find(folders, name)?;
    let is_lost = found.is_none() && line.adapter.as_str() != run::ADAPTER;
    let mut record = found.unwrap_or_default();
    if is_lost {
        record.table.insert(INCOMPLETE.to_owned(), true.into());
        warnings.push(format!(
            "cluster-{name}.toml was not found, so [cluster.{name}] has only what the charter says; \
             add the addresses and the options that `quorate init` had, and delete `{INCOMPLETE}`. Until \
             then `quorate up` refuses its hosts"
        ));
    }
    for (member, at) in charter.member_addresses(name) {
        if let Ok(client) = at.client.parse() {
            record.relocate(&member, &client);
        }
        record.agents.extend(at.agent.parse().ok().map(|agent| (member, agent)));
    }
    for member in Vec::from_iter(record.members.iter().map(|it| it.name.clone())) {
        if charter.member(name, &member).is_none() {
            record.forget(&member);
        }
    }
    for member in charter.members(name).map(|it| &it.member) {
        if record.members.iter().all(|it| it.name != *member) {
            record.members.push(NamedMember::new(member.clone(), None, None));
        }
    }
    let table = &mut record.table;
    if let Some(playbooks) = table.get_mut("playbooks").and_then(Value::as_array_mut) {
        playbooks.retain(|path| {
            let read = files::playbook::read(Path::new(path.as_str().unwrap_or_default()));
            let is_pinned = read.is_ok_and(|(it, _)| charter.playbook.contains(&it.pinned_by()));
            warnings.extend(
                (!is_pinned)
                    .then(|| format!("the playbook {path} is gone or changed, and left out")),
            );
            is_pinned
        });
    }
    table.retain(|_, value| value.as_array().is_none_or(|list| !list.is_empty()));
    let system =
        table.get("system").and_then(Value::as_str).filter(|it| !SystemFile::is_shipped(it));
    if system.is_some() || table.contains_key("playbooks") {
        warnings.push(format!(
            "[cluster.{name}] names files of this machine; put them beside the file, and shorten their paths"
        ));
    }
    if line.adapter.as_str() != system_file::NAME {
        table.remove("system");
        table.insert("adapter".to_owned(), line.adapter.as_str().into());
    } else if !table.contains_key("system") {
        return Err(Failure::config(format!(
            "the system file of the cluster {name} was not found"
        ))
        .help("add --authority DIR, the directory that `quorate init` wrote"));
    }
    table.insert("armed".to_owned(), (!charter.is_watched(name)).into());
    Ok(record)
}

fn place_of(charter: &Charter, agent: &AgentLine, record: &Record) -> Place {
    let AgentLine { cluster, member, key, .. } = agent;
    let listener = record.agents.get(member);
    let name = last(key.name().as_str());
    let is_plain = name == member.as_str()
        && charter.member.iter().filter(|it| it.member == *member).count() == 1;
    Place {
        name: name.to_owned(),
        address: listener.map_or(member.as_str(), |it| &it.host).to_owned(),
        member: (!is_plain).then(|| format!("{cluster}/{member}")),
        agent_port: listener.map(|it| it.port),
        coordinator_id: charter.host_of(key.name()),
        party: party(charter, charter.party_of_member(cluster, member)),
        ..Place::default()
    }
}

/// Puts each coordinator on the host of the member beside it, or else on a host of its own.
fn add_coordinators(
    standing: &Standing,
    places: &mut Vec<Place>,
    warnings: &mut Vec<String>,
) -> Result<(), Failure> {
    let (charter, recorded) = (&standing.charter, standing.charter.coordinator_addresses());
    let beside = Vec::from_iter(places.iter_mut().map(|place| place.coordinator_id.take()));
    for id in charter.node_ids() {
        let known = recorded.get(&id).or(standing.coordinators.get(&id));
        let parsed = known.and_then(|it| Some((it.client.parse::<HostPort>().ok()?, &it.peer)));
        let (client, peer) = parsed.ok_or_else(|| {
            Failure::config(format!("no coordinator knows the address of coordinator {id}"))
                .help("add it to [clients] and [peers] in their configurations")
        })?;
        if *peer != (HostPort { port: client.port.saturating_add(1), ..client.clone() }).to_string()
        {
            warnings.push(format!(
                "coordinator {id} has its peers' port at {peer}, and not after its clients' port; set \
                 `peer_listen` in its host's coordinator_settings, and `peers.{id}` in [coordinator]"
            ));
        }
        let party = party(charter, charter.party_of_coordinator(id));
        let is_free = |place: &Place| place.coordinator.is_none() && place.party == party;
        let is_there = |place: &Place| place.address == client.host && !is_loopback(&client.host);
        let at =
            places.iter().zip(&beside).position(|(place, it)| *it == Some(id) && is_free(place));
        let at = at.or_else(|| places.iter().position(|place| is_there(place) && is_free(place)));
        if at.is_none() {
            places.push(Place { name: format!("coordinator-{id}"), party, ..Place::default() });
        }
        let at = at.unwrap_or(places.len().saturating_sub(1));
        if let Some(place) = places.get_mut(at) {
            (place.address, place.coordinator) = (client.host, Some(client.port));
            place.coordinator_id = Some(id).filter(|id| !recorded.contains_key(id));
        }
    }
    Ok(())
}

/// Gives each place what its daemons' settings have beyond those that `file` would render. Returns the
/// table `sink`, which is the same on every coordinator.
fn add_settings(
    file: &DeploymentFile,
    standing: &Standing,
    folders: &[PathBuf],
    places: &mut [Place],
    warnings: &mut Vec<String>,
) -> Table {
    let (charter, coordinators) = (&standing.charter, &standing.coordinators);
    let around = Surroundings { charter, coordinators, program: None };
    let (of_agents, of_coordinators) = find_settings(charter, folders);
    let own = |existing: Option<&Table>, rendered: Option<Table>| {
        let mut own = own_settings(existing?, &rendered?);
        own.retain(|key, _| !FIXED.contains(&key) && !DERIVED.contains(&key));
        Some(own)
    };
    let (mut each, mut unread, mut texts) = (Vec::new(), Vec::<&MemberId>::new(), BTreeSet::new());
    for (host, place) in file.hosts.iter().zip(places) {
        let mut is_read = true;
        if host.member.is_some() {
            let rendered = file.agent_files(host, &around).ok().map(|(files, _)| files);
            let rendered =
                rendered.and_then(|files| settings(&|name| files.get(name).cloned(), "agent.toml"));
            let found = own(of_agents.get(&place.name), rendered);
            is_read &= found.is_some();
            place.agent = found.unwrap_or_default();
        }
        if let Some(id) = super::difference::coordinator_of(host, standing) {
            let rendered = file.coordinator_files(host, id, &around).ok();
            let rendered = rendered
                .and_then(|files| settings(&|name| files.get(name).cloned(), "coordinator.toml"));
            let mut found = own(of_coordinators.get(&id), rendered);
            is_read &= found.is_some();
            each.extend(found.as_mut().map(take_sinks));
            let mut found = found.unwrap_or_default();
            found.retain(|_, value| value.as_table().is_none_or(|table| !table.is_empty()));
            place.coordinator_settings = found;
        }
        unread.extend((!is_read).then_some(&host.name));
        let table = format!("host.{}", host.name);
        find_texts(&format!("{table}.agent"), &place.agent, &mut texts);
        find_texts(
            &format!("{table}.coordinator_settings"),
            &place.coordinator_settings,
            &mut texts,
        );
    }
    let sinks = merge_sinks(&each, warnings);
    find_texts("sink", &sinks, &mut texts);
    if !texts.is_empty() {
        warnings.push(format!(
            "it has the daemons' own settings; check them for secrets before you share it: {}",
            Vec::from_iter(texts).join(", ")
        ));
    }
    if !unread.is_empty() {
        let names = Vec::from_iter(unread.iter().map(|it| it.as_str())).join(", ");
        warnings.push(format!(
            "the settings of {names} are not on this machine, so the file lacks their sinks and other \
             changes; `quorate up` keeps those on each host, but a new host would not get them"
        ));
    }
    Table::from_iter((!sinks.is_empty()).then(|| ("sink".to_owned(), sinks.into())))
}

/// Takes the sinks out of a coordinator's settings.
fn take_sinks(settings: &mut Table) -> Table {
    let notify = settings.get_mut("notify").and_then(Value::as_table_mut);
    match notify.and_then(|it| it.remove("sinks")) {
        Some(Value::Table(sinks)) => sinks,
        _ => Table::new(),
    }
}

/// Returns the sinks of all coordinators, and warns of those that are not the same on `each`.
fn merge_sinks(each: &[Table], warnings: &mut Vec<String>) -> Table {
    let all: Table = each.iter().flat_map(Table::clone).collect();
    for (name, sink) in &all {
        if each.iter().any(|own| own.get(name) != Some(sink)) {
            warnings.push(format!(
                "the coordinators differ in the sink {name}, and [sink.{name}] gives all of them that \
                 of the last host which has it; check it, or move it into each host's coordinator_settings"
            ));
        }
    }
    all
}

/// Collects the keys below `prefix` that may hold a secret. No look tells a password from another text,
/// so those are all that have one, except a type and the path of a file.
fn find_texts(prefix: &str, table: &Table, found: &mut BTreeSet<String>) {
    for (key, value) in table {
        for one in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
            if let Value::Table(inner) = one {
                find_texts(&format!("{prefix}.{key}"), inner, found);
            } else if (one.is_str() || one.is_array()) && key != "type" && !key.ends_with("_file") {
                found.insert(format!("{prefix}.{key}"));
            }
        }
    }
}

/// Reads the settings in the subfolders of `folders` that belong to the deployment of `charter`: the
/// agents' by their names, and the coordinators' by their ids.
fn find_settings(
    charter: &Charter,
    folders: &[PathBuf],
) -> (BTreeMap<String, Table>, BTreeMap<u64, Table>) {
    let installed = file::parent(file::parent(Path::new(files::AGENT_CONFIG)));
    let (mut agents, mut coordinators) = (BTreeMap::new(), BTreeMap::new());
    let roots = folders.iter().map(PathBuf::as_path).chain([installed]);
    for folder in roots.flat_map(proc::entries) {
        let read = |name: &str| files::read_edited(&folder.join(name)).ok();
        let key = |name: &str| files::read_vkey(&folder.join(name)).ok();
        if let Some(key) =
            key("vote.pem.vkey").filter(|key| charter.agent.iter().any(|it| it.key == *key))
        {
            agents.extend(
                settings(&read, "agent.toml").map(|it| (last(key.name().as_str()).to_owned(), it)),
            );
        }
        let key = key("cosign.pem.vkey").filter(|key| charter.coordinator.contains(key));
        let id = key.and_then(|key| charter.node_id(key.name()));
        coordinators.extend(id.zip(settings(&read, "coordinator.toml")));
    }
    (agents, coordinators)
}

/// Returns the settings in the file `main`, with the tables that it takes from an included one.
fn settings(read: &dyn Fn(&str) -> Option<String>, main: &str) -> Option<Table> {
    let mut all: Table = read(main)?.parse().ok()?;
    let included = all.get("include").and_then(Value::as_str).and_then(read);
    for (key, value) in included.and_then(|text| text.parse::<Table>().ok()).unwrap_or_default() {
        match (all.get_mut(&key), value) {
            (Some(Value::Table(own)), Value::Table(more)) if key == "adapter" => {
                for (name, table) in more {
                    own.entry(name).or_insert(table);
                }
            }
            (Some(_), _) => {}
            (None, value) => drop(all.insert(key, value)),
        }
    }
    Some(all)
}
