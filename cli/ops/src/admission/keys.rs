//! The newcomer's first step: generates its keys and signs the request.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_attest::id::{Domain, MemberId, NetworkName};
use quorate_attest::key::{KeyType, NoteSigner, VerifierKey};
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_member::host::is_locked;
use quorate_platform::file;
use quorate_platform::identity::{Identity, Role};
use quorate_platform::key_file;

use super::accept::{has_files, used};
use super::party_folder::OwnAuthority;
use super::request::{AgentRole, CoordinatorRole, Keys, PartyRole, Request};
use crate::deployment::key_name;
use crate::failure::Failure;
use crate::signing::Signer;
use crate::{files, tls};

/// The roles that one host asks for.
#[derive(Debug, Clone, Default)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Roles {
    pub coordinator: Option<CoordinatorRole>,
    pub agent: Option<AgentRole>,
    pub operator: Option<MemberId>,
    /// The operator's OpenSSH public key, if `ssh-agent` holds the private one.
    pub ssh_key: Option<PathBuf>,
    /// The organisation that owns the keys, in a deployment with parties.
    pub party: Option<Domain>,
    /// The folder of that party's TLS authority. Without it, `DIRECTORY/authority` is used or created.
    pub authority: Option<PathBuf>,
    /// Whether the operator's key may only vote.
    pub only_votes: bool,
}

/// Returns whether a process has locked a file of the default data directory.
pub(crate) fn is_in_use(folder: &Path) -> bool {
    let entries = fs::read_dir(folder.join("data")).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).any(|path| path.is_file() && is_locked(&path))
}

/// Generates the keys that `roles` lack in `directory`, and returns the request for them all.
pub(super) fn ensure(
    directory: &Path,
    network: &NetworkName,
    roles: &Roles,
) -> Result<Request, Failure> {
    fs::create_dir_all(directory).map_err(|error| Failure::file(directory, error))?;
    let keys = |role: Role, id: &str| {
        let identity = Identity::new(network.clone(), role, id)
            .map_err(|error| Failure::usage(format!("{role} {id}: {error}")))?;
        let ssh_key = roles.ssh_key.as_deref().filter(|_| role == Role::Operator);
        let folder = directory.join(role.as_str());
        if !folder.join(key_name(role)).exists() {
            generate(&folder, &identity, ssh_key)?;
        }
        keys_in(&folder, &identity)
    };
    let mut request = Request {
        network: network.clone(),
        coordinator: None,
        agent: None,
        operator: None,
        party: None,
        only_votes: roles.only_votes,
        stored_digest: None,
    };
    if let Some(name) = &roles.party {
        let own = OwnAuthority::prepare(directory, roles.authority.as_deref(), network)?;
        request.party = Some(PartyRole { name: name.clone(), authority: own.certificate });
    }
    if let Some(role) = &roles.coordinator {
        // The operators assign the id.
        request.coordinator = Some((role.clone(), keys(Role::Coordinator, "1")?));
    }
    if let Some(role) = &roles.agent {
        request.agent = Some((role.clone(), keys(Role::Agent, role.member.member.as_str())?));
    }
    if let Some(name) = &roles.operator {
        request.operator = Some((name.clone(), keys(Role::Operator, name.as_str())?));
    }
    Ok(request)
}

/// Signs `request` with each of its keys, and returns the note.
pub(super) fn sign(directory: &Path, request: &Request) -> Result<Vec<u8>, Failure> {
    request.check().map_err(|error| Failure::usage(format!("invalid request: {error}")))?;
    let mut lines = Vec::new();
    for (role, keys) in request.keys() {
        let path = directory.join(role.as_str()).join(key_name(role));
        if role == Role::Operator {
            lines.extend(Signer::open(&path)?.sign(request.clone())?.lines);
        } else {
            let signer = NoteSigner::new(keys.signing.name().clone(), key_file::load(&path)?);
            lines.push(signer.sign(request));
        }
    }
    Ok(Signed::new(request.clone(), lines).to_bytes())
}

/// Creates `folder` with new keys. It appears whole, and replaces nothing.
fn generate(folder: &Path, identity: &Identity, ssh_key: Option<&Path>) -> Result<(), Failure> {
    if has_files(folder) {
        return Err(Failure::exists(folder, "has files but no key, and is left unchanged")
            .help("put its key back, or move it aside"));
    }
    // An earlier attempt's keys are known nowhere.
    let new = folder.with_extension("unfinished");
    drop(fs::remove_dir_all(&new));
    key_file::create_directory(&new)?;
    let (path, name) = (new.join(key_name(identity.role())), identity.key_name());
    match ssh_key {
        Some(source) => drop(files::ssh_key::import(source, name, &path)?),
        None if identity.role() == Role::Operator => {
            files::generate_key(&path, name, KeyType::Note)?;
        }
        // A daemon's `.vkey` is written when the charter has named the key.
        None => {
            key_file::create_secret(&path, files::new_secret()?.to_pem().as_bytes())?;
            key_file::mark_unused(&path)?;
        }
    }
    tls::request(&new, Some(identity), &[], false)?;
    fs::rename(&new, folder)
        .and_then(|()| file::sync_directory(file::parent(folder)))
        .map_err(|error| Failure::file(folder, error))
}

/// Returns the public keys in `folder`, under the name of `identity`.
fn keys_in(folder: &Path, identity: &Identity) -> Result<Keys, Failure> {
    let path = folder.join(key_name(identity.role()));
    let signing = if identity.role() == Role::Operator {
        files::read_public(&path)?
    } else if key_file::unused_path(&path).exists() {
        VerifierKey::new(identity.key_name(), KeyType::Note, key_file::load(&path)?.public())
    } else {
        return Err(used(&path));
    };
    Ok(Keys::new(signing, tls::prepare_request(folder, Some(identity), &[], false)?.pem()))
}

#[cfg(test)]
mod tests {
    use quorate_attest::id::JournalInstance;
    use quorate_node::journal::{Journal, Owner};

    use super::*;

    #[test]
    fn a_folder_is_in_use_until_its_journal_is_closed() {
        let base = tempfile::tempdir().unwrap();
        let data = base.path().join("data");
        fs::create_dir_all(&data).unwrap();
        let owner = Owner::new("q.org/agent/n1".parse().unwrap(), "kv".parse().unwrap());
        let instance = JournalInstance::from_bytes([7; 16]);
        let journal = Journal::create(&data.join("journal.redb"), &owner, instance).unwrap();

        assert!(is_in_use(base.path()));
        drop(journal);
        assert!(!is_in_use(base.path()));
    }
}
