//! `quorate.toml`: the description of a deployment. It has no secrets, and belongs in version control.
//!
//! It says what the deployment is to be, and not which steps lead there. So founding, joining and replacing a host
//! are one procedure, and a command that was interrupted is simply repeated. Hosts do not fetch it from the
//! coordinators, because their settings name commands that the hosts run.
//!
//! * The file authorises nothing. Operators sign its difference to the charter, and each host takes
//!   its own settings from the copy that its owner put there.
//! * Whatever can be checked without a host's files or the charter is checked when it is read, so a
//!   mistake shows on the first machine that sees it. Every failure names a line.
//! * Its values reach other files only through a TOML writer, or after a check of their syntax.

mod cluster;
mod hosts;
mod lines;
pub mod options;
mod parse;
mod render;
mod write;

use std::fmt::Display;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use quorate_attest::id::{ClusterId, Digest, Domain, MemberId, NetworkName};
use quorate_attest::key::VerifierKey;
use toml::Table;

pub use self::cluster::Guarded;
pub(crate) use self::cluster::{INCOMPLETE, refused_key};
use self::lines::Lines;
pub(crate) use self::render::{FIXED, own_settings, single};
pub use self::render::{Files, Surroundings, client_config, merge};
pub use self::write::{Place, Sketch};
use crate::admission::{AgentRole, CoordinatorRole, MemberName, RequestLine, Roles, Trust};
use crate::deployment::{self, Addresses, HostPort};
use crate::failure::Failure;
use crate::files;

/// The file's name.
pub const FILE: &str = crate::session::LOCAL_FILE;

/// A checked file.
#[derive(Debug, Clone)]
pub struct DeploymentFile {
    /// The path from which it was read.
    pub path: PathBuf,
    /// The prefix of all names.
    pub network: NetworkName,
    /// The operators, in the file's order. The voters of a trial have no keys.
    pub operators: Vec<Operator>,
    /// The hosts, in the file's order.
    pub hosts: Vec<Host>,
    /// The clusters, with that of the hosts that only run actions.
    pub clusters: Vec<Guarded>,
    /// The coordinators of a deployment on one machine.
    pub trial: Option<Trial>,
    /// The TLS authorities that every identity trusts, in PEM, if the file names them.
    pub authorities: Option<String>,
    /// The name, the value and the line of each key of `[charter]`.
    pub(crate) charter: Vec<(String, String, usize)>,
    /// The settings of every agent.
    agent: Table,
    /// The settings of every coordinator, with the sinks.
    coordinator: Table,
    lines: Lines,
}

/// The coordinators of a deployment on one machine.
#[derive(Debug, Clone, Copy)]
pub struct Trial {
    /// Their number.
    pub coordinators: u16,
    /// The first one's client port.
    pub port: u16,
}

/// A table `[operator.NAME]`.
#[derive(Debug, Clone)]
pub struct Operator {
    /// The last part of the key's name.
    pub name: MemberId,
    /// The public key, once the operator has made one.
    pub key: Option<VerifierKey>,
    /// The request for that key and its certificate.
    pub request: Option<RequestLine>,
    /// Whether the key may only vote.
    pub vote_only: bool,
    /// The organisation that owns the key.
    pub party: Option<Domain>,
    /// The line at which its table begins.
    pub line: usize,
}

/// A table `[host.NAME]`.
#[derive(Debug, Clone)]
pub struct Host {
    /// Its name in the file.
    pub name: MemberId,
    /// The name or IP address at which the others reach it.
    pub address: String,
    /// Its coordinator, if it has one.
    pub coordinator: Option<Addresses>,
    /// The id of that coordinator, for a charter that records no address of it.
    pub coordinator_id: Option<u64>,
    /// The member of its agent, if it has one.
    pub member: Option<(ClusterId, MemberId)>,
    /// Its agent's port.
    pub agent_port: u16,
    /// The organisation that owns it.
    pub party: Option<Domain>,
    /// The fingerprint that its request must have.
    pub fingerprint: Option<Digest>,
    /// Its request, for operators who cannot reach its door.
    pub request: Option<RequestLine>,
    /// Its actions.
    pub actions: Vec<Action>,
    /// The line at which its table begins.
    pub line: usize,
    agent: Table,
    coordinator_settings: Table,
}

/// One action of a host.
#[derive(Debug, Clone)]
pub struct Action {
    /// The name that `quorate run` takes.
    pub name: String,
    /// The line at which its table begins.
    pub line: usize,
    /// Its table, which the agent validates.
    pub settings: Table,
}

impl Host {
    /// Returns the address at which it waits until it is admitted.
    pub fn door(&self) -> HostPort {
        self.at(self.coordinator.as_ref().map_or(self.agent_port, |it| it.client_port))
    }

    /// Returns the listener of its agent.
    pub fn agent_address(&self) -> HostPort {
        self.at(self.agent_port)
    }

    fn at(&self, port: u16) -> HostPort {
        HostPort { host: self.address.clone(), port }
    }
}

impl DeploymentFile {
    /// Returns the file at `path`, or the one in that directory.
    pub fn locate(path: &Path) -> PathBuf {
        if path.is_dir() { path.join(FILE) } else { path.to_owned() }
    }

    /// Reads the file at `path`, or the one in that directory.
    ///
    /// # Errors
    /// It is missing, larger than a mebibyte, or invalid.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let path = Self::locate(path);
        if path.try_exists().is_ok_and(|exists| !exists) {
            return Err(Failure::config(format!("{}: there is no such file", path.display()))
                .help("write one with `quorate init`, or name its directory"));
        }
        Self::parse(&files::read_edited(&path)?, &path)
    }

    /// Returns the host called `name`.
    ///
    /// # Errors
    /// The file has none.
    pub fn host(&self, name: &str) -> Result<&Host, Failure> {
        self.hosts.iter().find(|host| host.name.as_str() == name).ok_or_else(|| {
            let names = Vec::from_iter(self.hosts.iter().map(|host| host.name.as_str())).join(", ");
            Failure::config(format!("{}: has no host {name:?}", self.path.display()))
                .help(format!("name one of {names}, or add a table [host.NAME]"))
        })
    }

    /// Returns the host of a member's agent.
    pub fn host_of(&self, cluster: &ClusterId, member: &MemberId) -> Option<&Host> {
        let is_it = |(one, other): &(ClusterId, MemberId)| one == cluster && other == member;
        self.hosts.iter().find(|host| host.member.as_ref().is_some_and(is_it))
    }

    /// Returns the cluster called `name`.
    pub fn cluster(&self, name: &ClusterId) -> Option<&Guarded> {
        self.clusters.iter().find(|cluster| cluster.name == *name)
    }

    /// Returns the addresses of the coordinators.
    pub fn coordinators(&self) -> Vec<Addresses> {
        let Some(Trial { coordinators, port }) = self.trial else {
            return self.hosts.iter().filter_map(|host| host.coordinator.clone()).collect();
        };
        deployment::addresses(&[Ipv4Addr::LOCALHOST.to_string()], coordinators, port)
            .unwrap_or_default()
    }

    /// Returns the roles for which `host` needs keys. Its party is not among them: the operators take
    /// that from their own file.
    pub fn roles(&self, host: &Host) -> Roles {
        let name = host.member.clone();
        let name = name.map(|(cluster, member)| MemberName { cluster: Some(cluster), member });
        let coordinator = host.coordinator.as_ref().map(|own| CoordinatorRole {
            client: host.at(own.client_port),
            peer: host.at(own.peer_port),
            beside: name.clone(),
        });
        let address = host
            .member
            .as_ref()
            .and_then(|(cluster, member)| self.cluster(cluster)?.address(member));
        let port = address.is_some().then_some(host.agent_port);
        let agent = name.map(|member| AgentRole { member, address, port, program: None });
        Roles { coordinator, agent, ..Roles::default() }
    }

    /// Returns whom a newcomer of `party` believes.
    pub fn trust(&self, party: Option<&Domain>) -> Trust {
        let signers = self.operators.iter().filter(|it| !it.vote_only);
        let own = self.operators.iter().filter(|it| it.party.as_ref() == party);
        Trust {
            network: self.network.clone(),
            operators: signers.filter_map(|it| Some((it.key.clone()?, it.party.clone()))).collect(),
            party: party.cloned(),
            authority: own
                .filter_map(|it| it.request.as_ref())
                .find_map(|it| it.request.authority()),
        }
    }

    /// Returns the name of the first action, with the keys of its `values` if it has that table.
    pub fn first_action(&self) -> Option<(&str, Option<Vec<String>>)> {
        let action = self.hosts.iter().flat_map(|host| &host.actions).next()?;
        let values = action.settings.get("values").and_then(toml::Value::as_table);
        Some((action.name.as_str(), values.map(|values| values.keys().cloned().collect())))
    }

    /// Returns the failure for a mistake at `line`.
    pub fn refuse(&self, line: usize, why: impl Display) -> Failure {
        self.lines.refuse_at(line, why)
    }

    /// Returns whether `key` is written, even if only as an empty table.
    pub(crate) fn has(&self, key: &[&str]) -> bool {
        self.lines.has(key)
    }

    /// Returns the line of a key such as `["host", "n1", "party"]`, or else that of its table.
    pub fn line(&self, key: &[&str]) -> usize {
        self.lines.of(key)
    }

    /// Returns `failure` at the line of the host, operator or cluster that it speaks of.
    pub(crate) fn blame(&self, failure: &Failure) -> Failure {
        let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
        let words = Vec::from_iter(failure.message.split(|c| !is_word(c)));
        let hosts = self.hosts.iter().map(|it| (it.name.as_str(), it.line));
        let operators = self.operators.iter().map(|it| (it.name.as_str(), it.line));
        let clusters = self.clusters.iter().map(|it| (it.name.as_str(), it.line));
        let named = hosts.chain(operators).chain(clusters).find(|(name, _)| words.contains(name));
        let line = named.map_or_else(|| self.line(&["host"]), |(_, line)| line);
        let mut blamed = self.refuse(line, &failure.message);
        blamed.help.clone_from(&failure.help);
        blamed
    }

    /// Returns the failure for a daemon's complaint about the settings of `host`, at the line of the key
    /// that it names.
    pub fn refuse_settings(&self, host: &Host, why: impl Display) -> Failure {
        let cluster = host.member.as_ref().map_or("", |(cluster, _)| cluster.as_str());
        let own: &[&str] = &["host", host.name.as_str()];
        self.lines
            .blame(&[own, &["agent"], &["coordinator"], &["sink"], &["cluster", cluster]], why)
    }
}

#[cfg(test)]
mod tests;
