//! Writes a deployment: keys, certificates, charter, configuration and empty stores.
//!
//! Everything is written to a temporary directory, validated and then renamed, so an incomplete
//! deployment never appears under the final name.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use quorate_attest::charter::{Charter, CharterWarning};
use quorate_attest::id::{CharterId, ClusterId, JournalInstance, KeyName, Origin};
use quorate_attest::key::{KeyType, NoteSigner};
use quorate_attest::number::Incarnation;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::watch::HostMode;
use quorate_member::profile::MEMBER_TLS;
use quorate_node::config::journal_path;
use quorate_node::journal::{Journal, Owner};
use quorate_platform::authority::Authority;
use quorate_platform::identity::{Identity, Role};
use quorate_platform::key_file;

use super::charter::{Keys, first};
use super::verify::verify;
use super::{Deployment, RecoveryTime, config};
use crate::failure::{Failure, chain};
use crate::{files, tls};

/// A summary of the written deployment.
#[derive(Debug)]
pub struct Written {
    /// The name of the log.
    pub origin: Origin,
    /// The charter's digest, which operators compare.
    pub charter: CharterId,
    /// The classes of action that the loss of one operator or member would block.
    pub warnings: BTreeSet<CharterWarning>,
    /// The waits that the charter imposes on the recovery of a dead cluster.
    pub recovery: RecoveryTime,
}

impl Written {
    /// Summarises the first `charter` of a deployment that guards `cluster`.
    pub fn of(charter: &Charter, cluster: &ClusterId) -> Self {
        Self {
            origin: charter.origin.clone(),
            charter: charter.id(),
            warnings: charter.warnings(),
            recovery: RecoveryTime::of(charter, cluster),
        }
    }
}

/// Writes `deployment` to `directory`, which must not exist.
///
/// # Errors
/// The directory exists, a file cannot be written, or the charter or a configuration is invalid.
pub fn write(deployment: &Deployment, directory: &Path) -> Result<Written, Failure> {
    if directory.exists() {
        return Err(Failure::exists(directory, "already exists and is left unchanged")
            .help("choose another directory"));
    }
    let mut name = directory.file_name().map(ToOwned::to_owned).ok_or_else(|| {
        Failure::usage(format!("{}: is not a valid name for a new directory", directory.display()))
    })?;
    name.push(format!(".{}.unfinished", std::process::id()));
    let unfinished = directory.with_file_name(name);
    let new_parents: Vec<&Path> =
        unfinished.ancestors().skip(1).take_while(|it| !it.exists()).collect();
    let written = Writer { deployment, root: &unfinished }.run().and_then(|written| {
        verify(deployment, &unfinished)?;
        fs::rename(&unfinished, directory).map_err(|error| Failure::file(directory, error))?;
        Ok(written)
    });
    if written.is_err() && unfinished.exists() {
        // Report the original failure, even if the clean-up fails too.
        drop(fs::remove_dir_all(&unfinished));
        drop(new_parents.into_iter().try_for_each(fs::remove_dir));
    }
    written
}

struct Writer<'a> {
    deployment: &'a Deployment,
    root: &'a Path,
}

impl Writer<'_> {
    fn run(&self) -> Result<Written, Failure> {
        self.directory(self.root)?;
        let origin = self.origin()?;
        let (keys, operators) = self.keys()?;
        let charter = first(self.deployment, origin, &keys)
            .map_err(|error| Failure::usage(error.to_string()))?;
        // Parsing validates: a charter that could not work is refused here, before anything starts.
        // The limits come first, because a text far past them is not parsed at all.
        if let Some(excess) = charter.excesses().first() {
            return Err(Failure::usage(format!("invalid charter: {excess}")));
        }
        let charter = Charter::parse(&charter.text())
            .map_err(|error| Failure::usage(format!("invalid charter: {error}")))?;
        for pinned in &self.deployment.playbooks {
            pinned
                .playbook
                .check(&charter, &self.deployment.cluster)
                .map_err(|why| Failure::usage(format!("{}: {why}", pinned.file)))?;
        }
        let leaf = sign(charter.clone(), &operators).to_bytes();
        let authority = tls::create_authority(self.root, &self.deployment.network)?;
        self.file("charter.leaf", &leaf)?;
        self.identity(&authority, Role::Reader, "monitoring", "reader", &[])?;
        self.file("config.toml", config::contexts(self.deployment).as_bytes())?;
        for operator in &self.deployment.operators {
            self.identity(
                &authority,
                Role::Operator,
                operator,
                &format!("operators/{operator}"),
                &[],
            )?;
        }
        let secrets = files::notify::Secrets::generate()?;
        for (at, addresses) in self.deployment.coordinators.iter().enumerate() {
            let (id, folder) = ((at + 1).to_string(), format!("coordinator-{}", at + 1));
            let hosts = std::slice::from_ref(&addresses.host);
            self.identity(&authority, Role::Coordinator, &id, &folder, hosts)?;
            self.file(&format!("{folder}/charter.leaf"), &leaf)?;
            secrets.write(&self.root.join(&folder))?;
            let text = config::coordinator(self.deployment, at);
            self.settings(&format!("{folder}/coordinator.toml"), text.as_bytes())?;
            self.stores(&self.root.join(&folder).join("coordinator.toml"))?;
        }
        for member in &self.deployment.members {
            let folder = format!("agent-{}", member.name);
            self.identity(&authority, Role::Agent, member.name.as_str(), &folder, &[])?;
            self.file(&format!("{folder}/charter.leaf"), &leaf)?;
            self.playbooks(&folder)?;
            let data = self.root.join(&folder).join("data");
            key_file::create_directory(&data)?;
            let name = self.name(Role::Agent, member.name.as_str())?;
            enrol(&data, name, self.deployment.cluster.clone())?;
            let text = config::agent(self.deployment, member);
            self.settings(&format!("{folder}/agent.toml"), text.as_bytes())?;
            if charter.is_watched(&self.deployment.cluster) {
                self.file(&format!("{folder}/{}", HostMode::Watching), b"")?;
            }
            if let Some(include) = &member.include {
                self.settings(&format!("{folder}/{}", include.file), include.text.as_bytes())?;
                if let Some(script) = &include.setup {
                    let name = format!("{folder}/{}", super::system::SETUP_FILE);
                    self.settings(&name, script.as_bytes())?;
                }
            }
        }
        self.member_certificates()?;
        Ok(Written::of(&charter, &self.deployment.cluster))
    }

    /// Writes the members' own authority and certificates, if their commands use them.
    fn member_certificates(&self) -> Result<(), Failure> {
        let Deployment { members, network, cluster, .. } = self.deployment;
        let hosts = members
            .iter()
            .filter_map(|it| Some((&it.name, it.include.as_ref()?.certified_host.clone()?)));
        let hosts = Vec::from_iter(hosts);
        if hosts.is_empty() {
            return Ok(());
        }
        let authority = tls::members::create(&tls::members::folder(self.root, cluster), network)?;
        for (name, host) in hosts {
            let folder = format!("agent-{name}/{MEMBER_TLS}");
            self.identity(&authority, Role::Agent, name.as_str(), &folder, &[host])?;
        }
        Ok(())
    }

    /// Writes an agent's copies of the playbooks.
    fn playbooks(&self, folder: &str) -> Result<(), Failure> {
        if self.deployment.playbooks.is_empty() {
            return Ok(());
        }
        self.directory(&self.root.join(folder).join("playbooks"))?;
        for playbook in &self.deployment.playbooks {
            let name = format!("{folder}/playbooks/{}", playbook.file);
            self.file(&name, playbook.text.as_bytes())?;
        }
        Ok(())
    }

    fn origin(&self) -> Result<Origin, Failure> {
        let mut salt = [0; 16];
        files::random(&mut salt)?;
        let network = self.deployment.network.clone();
        Ok(Origin { network, incarnation: Incarnation::MIN, salt })
    }

    /// Generates every signing key, and returns the operators' signers for the charter.
    fn keys(&self) -> Result<(Keys, Vec<NoteSigner>), Failure> {
        let mut operators = Vec::new();
        let mut keys = Keys { coordinators: Vec::new(), operators: Vec::new(), agents: Vec::new() };
        for operator in &self.deployment.operators {
            let name = self.name(Role::Operator, operator)?;
            let folder = self.root.join("operators").join(operator);
            self.directory(&folder)?;
            let path = folder.join("key.pem");
            keys.operators.push(files::generate_key(&path, name.clone(), KeyType::Note)?);
            operators.push(NoteSigner::new(name, key_file::load(&path)?));
        }
        for at in 0..self.deployment.coordinators.len() {
            let folder = self.root.join(format!("coordinator-{}", at + 1));
            self.directory(&folder)?;
            let name = self.name(Role::Coordinator, &(at + 1).to_string())?;
            let path = folder.join("cosign.pem");
            keys.coordinators.push(files::generate_key(&path, name, KeyType::Cosignature)?);
        }
        for member in &self.deployment.members {
            let folder = self.root.join(format!("agent-{}", member.name));
            self.directory(&folder)?;
            let name = self.name(Role::Agent, member.name.as_str())?;
            keys.agents.push(files::generate_key(&folder.join("vote.pem"), name, KeyType::Note)?);
        }
        Ok((keys, operators))
    }

    fn name(&self, role: Role, id: &str) -> Result<KeyName, Failure> {
        Identity::new(self.deployment.network.clone(), role, id)
            .map(|identity| identity.key_name())
            .map_err(|error| Failure::usage(format!("{role} {id}: {error}")))
    }

    /// Writes the TLS certificate of one identity, its key, and the authority beside them.
    fn identity(
        &self,
        authority: &Authority,
        role: Role,
        id: &str,
        folder: &str,
        hosts: &[String],
    ) -> Result<(), Failure> {
        let identity = Identity::new(self.deployment.network.clone(), role, id)
            .map_err(|error| Failure::usage(format!("{role} {id}: {error}")))?;
        let directory = self.root.join(folder);
        self.directory(&directory)?;
        tls::certify(authority, &directory, &identity, hosts)
    }

    /// Creates the stores of one coordinator: `run` never does.
    fn stores(&self, config: &Path) -> Result<(), Failure> {
        quorate_coordinator::storage::create(config)
            .map_err(|error| Failure::file(config, chain(&error)))
    }

    fn file(&self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        files::create(&self.root.join(name), bytes)
    }

    fn settings(&self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        files::create_private(&self.root.join(name), bytes)
    }

    fn directory(&self, path: &Path) -> Result<(), Failure> {
        fs::create_dir_all(path).map_err(|error| Failure::file(path, error))
    }
}

/// Signs the charter with every operator's key.
fn sign(charter: Charter, operators: &[NoteSigner]) -> Signed<Charter> {
    let lines = operators.iter().map(|operator| operator.sign(&charter)).collect();
    Signed::new(charter, lines)
}

/// Creates an agent's journal with a new random instance id. `agent run` never creates one.
pub fn enrol(data: &Path, name: KeyName, cluster: ClusterId) -> Result<JournalInstance, Failure> {
    let mut bytes = [0; 16];
    files::random(&mut bytes)?;
    let instance = JournalInstance::from_bytes(bytes);
    let path = journal_path(data);
    Journal::create(&path, &Owner { name, cluster }, instance)
        .map(|journal| journal.instance())
        .map_err(|error| Failure::file(&path, chain(&error)))
}
