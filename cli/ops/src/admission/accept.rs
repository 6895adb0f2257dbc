//! The newcomer's last step: completes its folders from a grant.
//!
//! A role's main configuration file appears last, so an interrupted run can be repeated. A daemon's
//! key gets an empty store only while its `.unused` marker exists, which creating the store removes.
//! The marker returns only while the main file has its unfinished name, because no daemon has run then.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::key::VerifierKey;
use quorate_attest::mutant;
use quorate_attest::watch::HostMode;
use quorate_node::config::journal_path;
use quorate_node::journal::{Journal, Owner};
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::{Identity, Role};
use quorate_platform::key_file;

use super::draft::{id_of, listed};
use super::grant::{Grant, Part};
use super::party_folder::OwnAuthority;
use crate::deployment::key_name;
use crate::failure::{Failure, LocalReason, chain};
use crate::{clock, files, tls};

/// The name of the main configuration file until the folder is complete.
pub(crate) const UNFINISHED: &str = ".unfinished.toml";

/// The text of each file of each role's folder, by its path there.
pub type Settings = BTreeMap<Role, BTreeMap<String, String>>;

/// Completes the folders in `directory` from `grant`. Complete ones are left unchanged.
pub(super) fn complete(
    directory: &Path,
    grant: &Grant,
    charter: &Charter,
    settings: &Settings,
    authority: Option<&OwnAuthority>,
) -> Result<(), Failure> {
    let folders = Folder::all(directory, grant, charter)?;
    // Two runs may have waited for the same grant. The second then finds complete folders.
    let first = folders.first().map_or(directory, |folder| folder.path.as_path());
    let _lock = fs::File::open(first).inspect(|folder| drop(folder.lock()));
    for folder in folders {
        if !folder.is_complete() {
            let files = settings.get(&folder.identity.role()).filter(|files| {
                files.contains_key(folder.main) && files.keys().all(|name| is_configuration(name))
            });
            let files = files.ok_or_else(|| damaged("its files are not a configuration"))?;
            folder.complete(grant, charter, files, authority)?;
        } else if folder.part.certificate.is_some() && !folder.path.join(tls::CERTIFICATE).exists()
        {
            folder.certify(grant, charter, authority)?;
        }
    }
    Ok(())
}

/// Creates the empty stores of the coordinator that `config` describes.
///
/// # Errors
/// Its key has had a store before, the charter does not list it, or a store exists.
pub fn create_store(config: &Path) -> Result<(), Failure> {
    let failed = |error: &dyn std::error::Error| Failure::file(config, chain(error));
    let loaded = quorate_coordinator::Config::load(config).map_err(|error| failed(&error))?;
    key_file::load(&loaded.cosign_key)?;
    if !key_file::unused_path(&loaded.cosign_key).exists() && !mutant::is("used-key-gets-store") {
        return Err(used(&loaded.cosign_key));
    }
    if has_files(&loaded.data_dir) {
        return Err(Failure::exists(&loaded.data_dir, "is not empty and is left unchanged")
            .help("move its files aside"));
    }
    quorate_coordinator::storage::create(config).map_err(|error| failed(&error))
}

/// A role's folder, whose key the grant was checked against.
pub(super) struct Folder<'a> {
    pub(super) path: PathBuf,
    part: &'a Part,
    pub(super) identity: Identity,
    pub(super) key: VerifierKey,
    /// The name of the main configuration file.
    main: &'static str,
}

impl<'a> Folder<'a> {
    /// Checks the folder of each role of `grant`, in the grant's order.
    pub(super) fn all(
        directory: &Path,
        grant: &'a Grant,
        charter: &Charter,
    ) -> Result<Vec<Self>, Failure> {
        let mut folders: Vec<Self> = Vec::new();
        for part in &grant.roles {
            let folder = Self::check(directory, part, charter)?;
            if folders.iter().any(|earlier| earlier.path == folder.path) {
                return Err(damaged("it has a role twice"));
            }
            folders.push(folder);
        }
        Ok(folders)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.path.join(self.main).exists()
    }

    fn check(directory: &Path, part: &'a Part, charter: &Charter) -> Result<Self, Failure> {
        let role: Role = part.role.parse().map_err(|error| damaged(&chain(&error)))?;
        let path = directory.join(role.as_str());
        let key_path = path.join(key_name(role));
        if !key_path.exists() {
            return Err(Failure::file(&key_path, "there is no such key")
                .help("put it back, or make a new request"));
        }
        let (public, main) = match role {
            Role::Coordinator => (key_file::load(&key_path)?.public(), "coordinator.toml"),
            Role::Agent => (key_file::load(&key_path)?.public(), "agent.toml"),
            Role::Operator | Role::Reader | Role::Alertmanager => {
                (files::read_public(&key_path)?.public().clone(), "config.toml")
            }
        };
        let key = listed(charter, role, &public).filter(|key| key.to_string() == part.key);
        let key = key.cloned().ok_or_else(|| {
            Failure::unverified(format!("the grant is for another key than {}", key_path.display()))
                .help("use the grant that answers this host's latest request")
        })?;
        let identity = Identity::new(charter.origin.network.clone(), role, id_of(&key));
        let identity = identity.map_err(|error| damaged(&chain(&error)))?;
        Ok(Self { path, part, identity, key, main })
    }

    fn complete(
        &self,
        grant: &Grant,
        charter: &Charter,
        files: &BTreeMap<String, String>,
        authority: Option<&OwnAuthority>,
    ) -> Result<(), Failure> {
        let role = self.identity.role();
        let key_path = self.path.join(key_name(role));
        let (data, unfinished) = (self.path.join("data"), self.path.join(UNFINISHED));
        if role != Role::Operator && !key_file::unused_path(&key_path).exists() {
            if !unfinished.exists() {
                return Err(used(&key_path));
            }
            // An interrupted run may have left half a store.
            if has_files(&data) {
                let aside = data.with_extension(format!("unfinished-{}", clock::now_ms()));
                fs::rename(&data, aside).map_err(|error| Failure::file(&data, error))?;
            }
            key_file::mark_unused(&key_path)?;
        }
        self.certify(grant, charter, authority)?;
        self.part.member_certificate.as_ref().map_or(Ok(()), |it| it.install(&self.path))?;
        write(&key_file::vkey_path(&key_path), &format!("{}\n", self.key), Replace::DURABLE)?;
        write(&self.path.join("charter.leaf"), &grant.charter, Replace::DURABLE)?;
        if charter.agent(self.key.name()).is_some_and(|line| charter.is_watched(&line.cluster)) {
            write(&self.path.join(HostMode::Watching.as_str()), "", Replace::DURABLE)?;
        }
        for (name, text) in files {
            let path = if name == self.main { unfinished.clone() } else { self.path.join(name) };
            write(&path, text, Replace::PRIVATE)?;
        }
        match role {
            Role::Coordinator => create_store(&unfinished)?,
            Role::Agent => self.create_journal(&key_path, &data, charter)?,
            Role::Operator | Role::Reader | Role::Alertmanager => {}
        }
        let main = self.path.join(self.main);
        Failpoint::FileToRename.reach();
        fs::rename(&unfinished, &main).map_err(|error| Failure::file(&main, error))?;
        Failpoint::FileRenamed.reach();
        file::sync_directory(&self.path).map_err(|error| Failure::file(&self.path, error))
    }

    /// Installs a certificate from the party's own authority or from the grant, or else requests one.
    fn certify(
        &self,
        grant: &Grant,
        charter: &Charter,
        authority: Option<&OwnAuthority>,
    ) -> Result<(), Failure> {
        let request = || tls::request(&self.path, Some(&self.identity), &self.part.hosts, false);
        let certificate =
            match (authority.and_then(|own| own.issuer.as_ref()), &self.part.certificate) {
                (Some(issuer), _) => tls::issue(issuer, &request()?, tls::VALIDITY_DEFAULT)?,
                (None, Some(granted)) => granted.clone(),
                (None, None) => return request().map(drop),
            };
        let own = authority.map(|own| tls::certificate_pem(&own.certificate)).unwrap_or_default();
        let mut trusted = own + &grant.authorities;
        if tls::has_pins(charter) {
            trusted = tls::pinned(charter, &trusted);
        }
        tls::install(&self.path, &certificate, Some(&trusted)).map(drop)
    }

    fn create_journal(&self, key: &Path, data: &Path, charter: &Charter) -> Result<(), Failure> {
        let instance = self.part.journal.as_deref().and_then(|instance| instance.parse().ok());
        let found = instance.zip(charter.agent(self.key.name()));
        let (instance, line) = found.ok_or_else(|| damaged("it names no journal"))?;
        key_file::create_directory(data)?;
        key_file::take_unused(key)?;
        let (path, owner) =
            (journal_path(data), Owner::new(self.key.name().clone(), line.cluster.clone()));
        Journal::create(&path, &owner, instance)
            .map(drop)
            .map_err(|error| Failure::file(&path, chain(&error)))
    }
}

/// Returns whether `name` is `NAME.toml`, `playbooks/NAME.toml` or the member's setup script.
pub(crate) fn is_configuration(name: &str) -> bool {
    let file = Path::new(name.strip_prefix("playbooks/").unwrap_or(name));
    let parts: Vec<_> = file.components().collect();
    let is_known = name.ends_with(".toml")
        || name == "playbooks/.keep"
        || name == crate::deployment::SETUP_FILE;
    matches!(parts.as_slice(), [Component::Normal(_)]) && is_known
}

pub(crate) fn has_files(directory: &Path) -> bool {
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name() != "lost+found")
}

fn write(path: &Path, text: &str, options: Replace) -> Result<(), Failure> {
    let options = options.failpoints(Failpoint::FileToRename, Failpoint::FileRenamed);
    fs::create_dir_all(file::parent(path))
        .and_then(|()| file::replace(path, text.as_bytes(), options))
        .map_err(|error| Failure::file(path, error))
}

pub(super) fn used(key: &Path) -> Failure {
    let message = format!(
        "{}: this key may have signed before, so it gets no empty store: it could sign twice",
        key.display()
    );
    Failure::local(LocalReason::WouldEquivocate, message)
        .help("`quorate up --replace` sets its folder aside, and joins with a new key")
}

pub(super) fn damaged(why: &str) -> Failure {
    Failure::unverified(format!("the grant is damaged: {why}")).help("copy it again")
}
