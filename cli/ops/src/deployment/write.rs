//! Writes a deployment: keys, certificates, charter, configuration and empty stores.
//!
//! Everything is written to a temporary directory, validated and then renamed, so an incomplete
//! deployment never appears under the final name.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::{fs, slice};

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, JournalInstance, KeyName, Origin};
use quorate_attest::key::{KeyType, NoteSigner, VerifierKey};
use quorate_attest::number::Incarnation;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::watch::HostMode;
use quorate_member::profile::MEMBER_TLS;
use quorate_node::config::journal_path;
use quorate_node::journal::{Journal, Owner};
use quorate_platform::identity::{Identity, Role};
use quorate_platform::key_file;

use super::charter::{Keys, first};
use super::verify::verify;
use super::{Deployment, Member, SETUP_FILE, config};
use crate::failure::{Failure, chain};
use crate::{amendment, files, tls};

/// Returns the file name of a role's signing key.
pub(crate) const fn key_name(role: Role) -> &'static str {
    match role {
        Role::Coordinator => "cosign.pem",
        Role::Agent => "vote.pem",
        Role::Operator | Role::Reader | Role::Alertmanager => "key.pem",
    }
}

/// Writes `deployment` to `directory`, which must not exist. Returns its charter.
///
/// # Errors
/// The directory exists, a file cannot be written, or the charter or a configuration is invalid.
pub fn write(deployment: &Deployment, directory: &Path) -> Result<Charter, Failure> {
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
    let written = files::create_directory(directory, &unfinished, |root| {
        let charter = Writer { deployment, root }.run()?;
        verify(deployment, root).map(|()| charter)
    });
    written.inspect_err(|_| drop(new_parents.into_iter().try_for_each(fs::remove_dir)))
}

struct Writer<'a> {
    deployment: &'a Deployment,
    root: &'a Path,
}

impl Writer<'_> {
    fn run(&self) -> Result<Charter, Failure> {
        let Deployment { network, cluster, operators, coordinators, .. } = self.deployment;
        let (root, charter) = (self.root, self.charter()?);
        let (leaf, authority) = (charter.to_bytes(), tls::create_authority(root, network)?);
        let all = config::numbered(coordinators);
        let certify = |role: Role, id: &str, hosts: &[String]| {
            let folder = self.folder(role, id);
            tls::certify(&authority, &folder, &self.identity(role, id)?, hosts).map(|()| folder)
        };
        files::create(&root.join("charter.leaf"), &leaf)?;
        let contexts = config::contexts(operators, &all, Some(cluster));
        files::create(&root.join("config.toml"), contexts.as_bytes())?;
        create_folder(&root.join("reader"))?;
        certify(Role::Reader, "monitoring", &[])?;
        operators.iter().try_for_each(|name| certify(Role::Operator, name, &[]).map(drop))?;
        let secrets = files::notify::Secrets::generate()?;
        for (id, own) in (1_u64..).zip(coordinators) {
            let folder = certify(Role::Coordinator, &id.to_string(), slice::from_ref(&own.host))?;
            files::create(&folder.join("charter.leaf"), &leaf)?;
            secrets.write(&folder)?;
            let path = folder.join("coordinator.toml");
            files::create_private(&path, config::coordinator(id, own, &all).as_bytes())?;
            quorate_coordinator::storage::create(&path)
                .map_err(|error| Failure::file(&path, chain(&error)))?;
        }
        for member in &self.deployment.members {
            let folder = certify(Role::Agent, member.name.as_str(), &[])?;
            files::create(&folder.join("charter.leaf"), &leaf)?;
            self.agent(member, &folder)?;
        }
        self.member_certificates()?;
        Ok(charter.statement)
    }

    /// Generates every signing key, and returns the charter with every operator's signature.
    fn charter(&self) -> Result<Signed<Charter>, Failure> {
        let deployment = self.deployment;
        let (mut keys, mut signers, mut salt) = (Keys::default(), Vec::new(), [0; 16]);
        for name in &deployment.operators {
            let (key, path) = self.key(Role::Operator, name)?;
            signers.push(NoteSigner::new(key.name().clone(), key_file::load(&path)?));
            keys.operators.push(key);
        }
        for id in 1..=deployment.coordinators.len() {
            keys.coordinators.push(self.key(Role::Coordinator, &id.to_string())?.0);
        }
        for member in &deployment.members {
            keys.agents.push(self.key(Role::Agent, member.name.as_str())?.0);
        }
        files::random(&mut salt)?;
        let origin =
            Origin { network: deployment.network.clone(), incarnation: Incarnation::MIN, salt };
        let charter =
            first(deployment, origin, &keys).map_err(|why| Failure::usage(why.to_string()))?;
        // Parsing validates: a charter that could not work is refused here, before anything starts.
        // The limits come first, because a text far past them is not parsed at all.
        if let Some(excess) = charter.excesses().first() {
            return Err(Failure::usage(format!("invalid charter: {excess}")));
        }
        let mut charter = Charter::parse(&charter.text())
            .map_err(|error| Failure::usage(format!("invalid charter: {error}")))?;
        if !deployment.settings.is_empty() {
            amendment::set(&mut charter, &deployment.settings)?;
        }
        for pinned in &deployment.playbooks {
            let checked = pinned.playbook.check(&charter, &deployment.cluster);
            checked.map_err(|why| Failure::usage(format!("{}: {why}", pinned.file)))?;
        }
        let lines = signers.iter().map(|signer| signer.sign(&charter)).collect();
        Ok(Signed::new(charter, lines))
    }

    /// Writes the journal, the settings and the playbooks of the agent in `folder`.
    fn agent(&self, member: &Member, folder: &Path) -> Result<(), Failure> {
        let (deployment, data) = (self.deployment, folder.join("data"));
        let settings =
            |name: &str, text: &str| files::create_private(&folder.join(name), text.as_bytes());
        for pinned in &deployment.playbooks {
            create_folder(&folder.join("playbooks"))?;
            files::create(&folder.join("playbooks").join(&pinned.file), pinned.text.as_bytes())?;
        }
        key_file::create_directory(&data)?;
        let name = self.identity(Role::Agent, member.name.as_str())?.key_name();
        enrol(&data, name, deployment.cluster.clone())?;
        settings("agent.toml", &config::agent(deployment, member))?;
        if deployment.is_watched {
            files::create(&folder.join(HostMode::Watching.as_str()), b"")?;
        }
        let Some(include) = &member.include else { return Ok(()) };
        settings(&include.file, &include.text)?;
        include.setup.iter().try_for_each(|script| settings(SETUP_FILE, script))
    }

    /// Writes the members' own authority and certificates, if their commands use them.
    fn member_certificates(&self) -> Result<(), Failure> {
        let Deployment { members, network, cluster, .. } = self.deployment;
        let hosts = members.iter().filter_map(|it| {
            Some((it.name.as_str(), it.include.as_ref()?.certified_host.clone()?))
        });
        let hosts = Vec::from_iter(hosts);
        if hosts.is_empty() {
            return Ok(());
        }
        let authority = tls::members::create(&tls::members::folder(self.root, cluster), network)?;
        for (name, host) in hosts {
            let folder = self.folder(Role::Agent, name).join(MEMBER_TLS);
            create_folder(&folder)?;
            tls::certify(&authority, &folder, &self.identity(Role::Agent, name)?, &[host])?;
        }
        Ok(())
    }

    /// Generates a signing key in a new folder, and also returns its path.
    fn key(&self, role: Role, id: &str) -> Result<(VerifierKey, PathBuf), Failure> {
        let (name, folder) = (self.identity(role, id)?.key_name(), self.folder(role, id));
        create_folder(&folder)?;
        let kind = if role == Role::Coordinator { KeyType::Cosignature } else { KeyType::Note };
        let path = folder.join(key_name(role));
        Ok((files::generate_key(&path, name, kind)?, path))
    }

    fn identity(&self, role: Role, id: &str) -> Result<Identity, Failure> {
        Identity::new(self.deployment.network.clone(), role, id)
            .map_err(|error| Failure::usage(format!("{role} {id}: {error}")))
    }

    fn folder(&self, role: Role, id: &str) -> PathBuf {
        self.root.join(folder_name(role, id))
    }
}

/// Returns the folder of an identity, in the directory of a deployment that was founded on one machine.
pub(crate) fn folder_name(role: Role, id: impl Display) -> String {
    match role {
        Role::Operator => format!("operators/{id}"),
        Role::Coordinator | Role::Agent => format!("{role}-{id}"),
        Role::Reader | Role::Alertmanager => role.to_string(),
    }
}

fn create_folder(path: &Path) -> Result<(), Failure> {
    fs::create_dir_all(path).map_err(|error| Failure::file(path, error))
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
