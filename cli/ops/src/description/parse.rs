//! Turns the file's text into a [`DeploymentFile`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::Path;
use std::str::FromStr;

use quorate_attest::id::{MemberId, NetworkName};
use quorate_attest::key::{KeyType, VerifierKey};
use quorate_attest::redact;
use quorate_node::adapters::ScriptTable;
use quorate_platform::identity::{Identity, Role};
use serde::Deserialize;
use toml::{Table, Value};

use super::cluster::WrittenCluster;
use super::hosts::{self, WrittenHost};
use super::lines::Lines;
use super::{DeploymentFile, Operator, Trial};
use crate::admission::RequestLine;
use crate::deployment::{check_count, check_network, distinct};
use crate::failure::Failure;

/// The most hosts of a trial, each of which is a process on this machine.
const TRIAL_HOSTS_MAX: usize = 64;
/// The most hosts otherwise: a charter's agents and coordinators.
const HOSTS_MAX: usize = 2_007;

/// The file as it is written, with an `A` for each action.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written<A> {
    network: String,
    authorities: Option<String>,
    voters: Option<Vec<String>>,
    coordinators: Option<u16>,
    port: Option<u16>,
    #[serde(default)]
    operator: BTreeMap<String, WrittenOperator>,
    #[serde(default = "BTreeMap::new")]
    host: BTreeMap<String, WrittenHost<A>>,
    #[serde(default)]
    cluster: BTreeMap<String, WrittenCluster>,
    #[serde(default)]
    sink: Table,
    #[serde(default)]
    charter: Table,
    #[serde(default)]
    agent: Table,
    #[serde(default)]
    coordinator: Table,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct WrittenOperator {
    key: Option<String>,
    request: Option<String>,
    vote_only: bool,
    party: Option<String>,
}

impl DeploymentFile {
    /// Checks `text`, which is or will be the file at `path`.
    ///
    /// # Errors
    /// The first mistake, with its line.
    pub fn parse(text: &str, path: &Path) -> Result<Self, Failure> {
        let lines = Lines::new(text, path)?;
        // The agent's own type finds a mistake in an action at its line.
        toml::from_str::<Written<ScriptTable>>(text).map_err(|why| lines.unparsed(&why))?;
        let mut written: Written<Table> =
            toml::from_str(text).map_err(|why| lines.unparsed(&why))?;
        let network: NetworkName = value(&written.network, &["network"], &lines)?;
        check_network(&network).map_err(|why| lines.refuse(&["network"], why))?;
        if let Some(Err(why)) = written.authorities.as_deref().map(crate::tls::parse_authorities) {
            return Err(lines.refuse(&["authorities"], why));
        }
        let trial = written.trial(&lines)?;
        let operators = written.operators(&network, &lines)?;

        let most = if trial.is_some() { TRIAL_HOSTS_MAX } else { HOSTS_MAX };
        if !(1..=most).contains(&written.host.len()) {
            let why = format!("the file needs between 1 and {most} tables [host.NAME]");
            return Err(lines.refuse(&["host"], why));
        }
        let mut unplaced = Vec::new();
        for (name, host) in lines.in_order(&["host"], written.host) {
            unplaced.push(host.check(&name, (&network, trial.is_some()), &lines)?);
        }
        let coordinators =
            Vec::from_iter(unplaced.iter().filter_map(|it| it.host.coordinator.clone()));
        let mut clusters = Vec::new();
        for (name, cluster) in lines.in_order(&["cluster"], written.cluster) {
            clusters.push(cluster.check(&name, (path, &lines), &coordinators)?);
        }
        let hosts = hosts::place(unplaced, &mut clusters, trial.is_some(), &lines)?;

        let mut charter = Vec::new();
        assignments(&written.charter, &["charter"], &lines, &mut charter)?;
        super::render::add_sinks(&mut written.coordinator, written.sink, &lines)?;
        let Written { authorities, agent, coordinator, .. } = written;
        let file = Self {
            path: path.to_owned(),
            network,
            operators,
            hosts,
            clusters,
            trial,
            authorities,
            charter,
            agent,
            coordinator,
            lines,
        };
        file.check_parties()?;
        file.check_settings()?;
        Ok(file)
    }

    /// Refuses a party on some tables only, since the others would belong to nobody.
    fn check_parties(&self) -> Result<(), Failure> {
        let operators = self.operators.iter().map(|it| (it.line, &it.party));
        let all = Vec::from_iter(operators.chain(self.hosts.iter().map(|it| (it.line, &it.party))));
        let without = all.iter().find(|(_, party)| party.is_none());
        if let Some((line, _)) = without.filter(|_| all.iter().any(|(_, party)| party.is_some())) {
            return Err(self.refuse(*line, "this table names no party, although others do"));
        }
        Ok(())
    }
}

impl Written<Table> {
    fn trial(&self, lines: &Lines) -> Result<Option<Trial>, Failure> {
        let (count, port) = match (&self.voters, self.coordinators, self.port) {
            (None, None, None) => return Ok(None),
            (Some(_), Some(count), Some(port)) => (count, port),
            (voters, count, _) => {
                let given = [("voters", voters.is_some()), ("coordinators", count.is_some())];
                let key =
                    given.into_iter().find(|(_, is_given)| *is_given).map_or("port", |it| it.0);
                let why = "a trial on one machine needs all of voters, coordinators and port";
                return Err(lines.refuse(&[key], why));
            }
        };
        let coordinators =
            check_count(count).map_err(|why| lines.refuse(&["coordinators"], why))?;
        let highest = u16::MAX - (2 * coordinators - 1);
        if !(1..=highest).contains(&port) {
            return Err(
                lines.refuse(&["port"], format!("the port must be between 1 and {highest}"))
            );
        }
        let tables = [("operator", self.operator.is_empty()), ("cluster", self.cluster.is_empty())];
        match tables.into_iter().find(|(_, is_empty)| !is_empty) {
            Some((key, _)) => Err(lines
                .refuse(&[key], format!("a file with `voters` is a trial, and takes no {key}"))),
            None => Ok(Some(Trial { coordinators, port })),
        }
    }

    fn operators(
        &mut self,
        network: &NetworkName,
        lines: &Lines,
    ) -> Result<Vec<Operator>, Failure> {
        let table = if self.voters.is_some() { "voters" } else { "operator" };
        let mut written = lines.in_order(&[table], std::mem::take(&mut self.operator));
        let voters = self.voters.iter().flatten();
        written.extend(voters.map(|name| (name.clone(), WrittenOperator::default())));
        distinct(table, written.iter().map(|(name, _)| name.as_str()))
            .map_err(|why| lines.refuse(&[table], why))?;
        let (mut operators, mut keys) = (Vec::new(), BTreeSet::new());
        for (name, one) in written {
            let operator = one.check([table, &name], network, lines)?;
            if operator.key.as_ref().is_some_and(|key| !keys.insert(key.public().clone())) {
                return Err(lines.refuse(&[table, &name, "key"], "another operator has this key"));
            }
            operators.push(operator);
        }
        if operators.iter().filter(|it| !it.vote_only).count() < 2 {
            let who = if self.voters.is_some() { "voters" } else { "tables [operator.NAME]" };
            return Err(lines.refuse(&[table], format!("a decision needs at least two {who}")));
        }
        Ok(operators)
    }
}

impl WrittenOperator {
    fn check(
        self,
        [table, name]: [&str; 2],
        network: &NetworkName,
        lines: &Lines,
    ) -> Result<Operator, Failure> {
        let at = |key| [table, name, key];
        let unfit = |why: &dyn Display| lines.refuse(&at(""), format!("the name {name:?}: {why}"));
        let identity = Identity::new(network.clone(), Role::Operator, name);
        let expected = identity.map_err(|why| unfit(&why))?.key_name();
        let id: MemberId = name.parse().map_err(|why| unfit(&why))?;
        let key: Option<VerifierKey> = optional(self.key.as_ref(), &at("key"), lines)?;
        let own = |key: &VerifierKey| {
            VerifierKey::new(expected.clone(), KeyType::Note, key.public().clone())
        };
        if key.as_ref().is_some_and(|key| *key != own(key)) {
            return Err(lines.refuse(&at("key"), format!("this is not a key of {expected}")));
        }
        Ok(Operator {
            name: id,
            key,
            request: request(self.request.as_ref(), &at("request"), network, lines)?,
            vote_only: self.vote_only,
            party: optional(self.party.as_ref(), &at("party"), lines)?,
            line: lines.of(&at("")),
        })
    }
}

/// Parses the value of `key`. It may be a secret that was pasted by mistake.
fn value<T: FromStr<Err: Display>>(text: &str, key: &[&str], lines: &Lines) -> Result<T, Failure> {
    text.parse().map_err(|why: T::Err| {
        let (name, why) = (key.last().copied().unwrap_or_default(), why.to_string());
        lines.refuse(key, format!("{name}: {}", redact::value(&why)))
    })
}

pub(super) fn optional<T: FromStr<Err: Display>>(
    text: Option<&String>,
    key: &[&str],
    lines: &Lines,
) -> Result<Option<T>, Failure> {
    text.map(|text| value(text, key, lines)).transpose()
}

/// Parses and verifies a request for `network`.
pub(super) fn request(
    text: Option<&String>,
    key: &[&str],
    network: &NetworkName,
    lines: &Lines,
) -> Result<Option<RequestLine>, Failure> {
    let line: Option<RequestLine> = optional(text, key, lines)?;
    match line.as_ref().map(|line| line.request.network()).filter(|other| *other != network) {
        Some(other) => Err(lines.refuse(key, format!("the request is for the network {other}"))),
        None => Ok(line),
    }
}

/// Collects the values below `key`. `local.veto-window` is one name, with or without quotes.
fn assignments(
    table: &Table,
    key: &[&str],
    lines: &Lines,
    all: &mut Vec<(String, String, usize)>,
) -> Result<(), Failure> {
    for (name, value) in table {
        let key = [key, &[name.as_str()]].concat();
        let name = key.get(1..).unwrap_or_default().join(".");
        let text =
            value.as_str().map(str::to_owned).or(value.as_integer().map(|it| it.to_string()));
        match (value, text) {
            (Value::Table(inner), _) => assignments(inner, &key, lines, all)?,
            (_, Some(text)) if !name.contains('=') => all.push((name, text, lines.of(&key))),
            _ => return Err(lines.refuse(&key, "expected a setting such as grace = \"5m\"")),
        }
    }
    Ok(())
}
