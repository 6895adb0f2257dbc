//! Writes a new file, and adds an operator's key to an existing one.

use std::fmt::Write as _;
use std::path::Path;

use quorate_attest::id::{Domain, NetworkName};
use quorate_attest::key::VerifierKey;
use quorate_member::profile::{array, quoted};
use quorate_platform::file::{self, Replace};
use toml::de::DeTable;
use toml::{Table, Value};

use super::render::single;
use super::{DeploymentFile, Trial};
use crate::admission::RequestLine;
use crate::deployment::{NamedMember, PORT_DEFAULT, is_loopback};
use crate::failure::Failure;
use crate::files;

/// The text of a new file, table by table.
#[derive(Debug, Clone)]
pub struct Sketch(String);

/// A host of a new file.
#[derive(Debug, Clone, Default)]
#[allow(missing_docs, reason = "each field is the key of its name")]
pub struct Place {
    pub name: String,
    pub address: String,
    pub coordinator: Option<u16>,
    pub coordinator_id: Option<u64>,
    pub member: Option<String>,
    pub agent_port: Option<u16>,
    pub party: Option<Domain>,
    pub agent: Table,
    pub coordinator_settings: Table,
}

impl Sketch {
    /// Begins the file of a deployment on real hosts.
    pub fn new(network: &NetworkName) -> Self {
        Self(format!(
            "# `sudo quorate up` makes a host match this file, and `quorate apply` the charter.\n\
             # It has no secrets. An operator, host, cluster or member that it lacks is removed.\n\
             network = {}\n",
            quoted(network.as_str())
        ))
    }

    /// Describes a trial with one host. `actions` are pairs of a name and a program.
    pub fn of_trial(
        network: &NetworkName,
        voters: &[String],
        Trial { coordinators, port }: Trial,
        actions: &[(String, String)],
    ) -> Self {
        let mut text = format!(
            "# `quorate up` makes this machine match this file. Its first run fixes all but the actions.\n\
             network = {}\n\
             # More than half of them decide.\n\
             voters = {}\n\
             coordinators = {coordinators}\n\
             # Each coordinator takes two ports of 127.0.0.1, from this one on.\n\
             port = {port}\n\n\
             # `quorate run NAME KEY=VALUE` runs the command in this directory, with QUORATE_PARAM_KEY set.\n\
             # An action may also have the commands `check` and `verify`, and patterns for its `values`.\n",
            quoted(network.as_str()),
            array(voters),
        );
        for (name, program) in actions {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "[host.local.action.{name}]\ncommand = {}", array([program]));
        }
        Self(text)
    }

    /// Appends the table at `key`, such as `["host", "n1"]`.
    pub fn add(&mut self, key: &[&str], table: Table) {
        let nested = key.iter().rev().fold(table, |inner, name| single(name, inner));
        let _ = write!(self.0, "\n{nested}");
    }

    /// Appends the table of a host, without the keys that have their default values.
    pub fn add_host(&mut self, host: &Place) {
        let is_usual =
            host.coordinator.is_none_or(|port| port == PORT_DEFAULT) && !is_loopback(&host.address);
        let port = |port: u16| {
            if port == PORT_DEFAULT { Value::from(true) } else { i64::from(port).into() }
        };
        let agent_port = host.agent_port.filter(|port| !is_usual || *port != PORT_DEFAULT + 2);
        let own =
            |settings: &Table| Some(settings.clone()).filter(|it| !it.is_empty()).map(Value::from);
        let keys: [(&str, Option<Value>); _] = [
            ("address", Some(host.address.as_str().into())),
            ("coordinator", host.coordinator.map(port)),
            ("coordinator_id", host.coordinator_id.map(|id| id.cast_signed().into())),
            ("member", host.member.as_deref().map(Value::from)),
            ("agent_port", agent_port.map(|port| i64::from(port).into())),
            ("party", host.party.as_ref().map(|party| party.as_str().into())),
            ("agent", own(&host.agent)),
            ("coordinator_settings", own(&host.coordinator_settings)),
        ];
        let table = keys.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        self.add(&["host", &host.name], table.collect());
    }

    /// Appends a comment.
    pub fn note(&mut self, lines: &str) {
        self.0.push('\n');
        self.0.extend(lines.lines().map(|line| format!("# {line}\n")));
    }

    /// Returns the value of a cluster's `members`. A table is written in the order of its names, so
    /// another order needs a list.
    pub fn members(members: &[NamedMember]) -> Value {
        let address = |it: &NamedMember| it.url.clone().or_else(|| it.address.clone());
        let is_sorted = members.is_sorted_by_key(|it| it.name.as_str());
        if is_sorted && members.iter().all(|it| it.address.is_some()) {
            let entries =
                members.iter().filter_map(|it| Some((it.name.to_string(), address(it)?.into())));
            return Table::from_iter(entries).into();
        }
        let entry = |it: &NamedMember| match address(it) {
            Some(address) => format!("{}={address}", it.name),
            None => it.name.to_string(),
        };
        Vec::from_iter(members.iter().map(entry)).into()
    }

    /// Returns its text.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// Checks it as the file at `path`. Its lines are nobody's yet, so a failure names none.
    ///
    /// # Errors
    /// It would be invalid.
    pub fn check(&self, path: &Path) -> Result<DeploymentFile, Failure> {
        DeploymentFile::parse(&self.0, path).map_err(|failure| {
            let why = failure.metadata.get("cause").unwrap_or(&failure.message);
            Failure::usage(why).help("nothing was written; correct that option")
        })
    }

    /// Returns whether the file at `path` says the same, apart from the keys and first sinks that operators add to it.
    pub fn is_like(&self, path: &Path) -> bool {
        let other = files::read_edited(path).ok().and_then(|text| text.parse::<Table>().ok());
        let Some((mut other, own)) = other.zip(self.0.parse::<Table>().ok()) else { return false };
        for (name, table) in
            other.get_mut("operator").and_then(Value::as_table_mut).into_iter().flatten()
        {
            let has_key = own.get("operator").and_then(|it| it.get(name)?.get("key")).is_some();
            if let Some(table) = table.as_table_mut() {
                table.retain(|key, _| key != "request" && (has_key || key != "key"));
            }
        }
        if !own.contains_key("sink") {
            other.remove("sink");
        }
        other == own
    }

    /// Creates the file at `path`, unless it says the same already. Returns whether it was created.
    ///
    /// # Errors
    /// The file would be invalid, or another one is there.
    pub fn create(&self, path: &Path) -> Result<bool, Failure> {
        self.check(path)?;
        if self.is_like(path) {
            return Ok(false);
        }
        if path.exists() {
            return Err(Failure::exists(path, "already exists and is left unchanged")
                .help("edit it, and run `quorate up`"));
        }
        let directory = file::parent(path);
        std::fs::create_dir_all(directory).map_err(|error| Failure::file(directory, error))?;
        files::create(path, self.0.as_bytes()).map(|()| true)
    }
}

impl DeploymentFile {
    /// Writes the `key` and the `request` of the operator `name` into the file, and keeps all its other
    /// text. Returns the changed file.
    ///
    /// # Errors
    /// The file cannot be written, or the operator has no table header of its own.
    pub fn with_operator(
        &self,
        name: &str,
        key: &VerifierKey,
        request: &RequestLine,
    ) -> Result<Self, Failure> {
        let failed = |error| Failure::file(&self.path, error);
        let path = self.path.canonicalize().map_err(failed)?;
        // Several operators may share a working directory.
        let _lock = std::fs::File::open(file::parent(&path)).inspect(|folder| drop(folder.lock()));
        let values = [("request", quoted(&request.to_string())), ("key", quoted(&key.to_string()))];
        let set = |text: String, (field, value): &(&str, String)| set(text, name, field, value);
        let text = values.iter().try_fold(files::read_edited(&path)?, set);
        let changed = text.and_then(|text| Some((Self::parse(&text, &self.path).ok()?, text)));
        let has_key = |file: &Self| file.operators.iter().any(|it| it.key.as_ref() == Some(key));
        let (file, text) = changed.filter(|(file, _)| has_key(file)).ok_or_else(|| {
            self.lines
                .refuse(&["operator", name], format!("cannot add the key of {name} here"))
                .help(format!("give {name} a table that begins with the line [operator.{name}]"))
        })?;
        file::replace(&path, text.as_bytes(), Replace::DURABLE).map_err(failed)?;
        Ok(file)
    }
}

/// Replaces the value of an operator's `field`, or adds it below the table's header.
fn set(mut text: String, name: &str, field: &str, value: &str) -> Option<String> {
    let (header, old) = {
        let document = DeTable::parse(&text).ok()?;
        let operators = document.get_ref().get("operator")?.get_ref().as_table()?;
        let (header, table) = operators.get_key_value(name)?;
        (header.span().end, table.get_ref().get(field).map(toml::Spanned::span))
    };
    match old {
        Some(span) => text.replace_range(span, value),
        None => {
            let end = text.get(header..)?.find('\n').map_or(text.len(), |at| header + at);
            text.insert_str(end, &format!("\n{field} = {value}"));
        }
    }
    Some(text)
}
