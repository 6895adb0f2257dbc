//! An operator's own folder, which is never beside the file.
//!
//! ```text
//! ~/.config/quorate/NETWORK/NAME/operator/    the key, the TLS identity and the client configuration
//! ~/.config/quorate/NETWORK/NAME/authority/   ca.key and members-CLUSTER/, on one operator's machine
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_attest::id::{MemberId, NetworkName};
use quorate_client::config::ClientFile;
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::Role;
use quorate_platform::{key_file, proc};
use toml::{Table, Value};

use crate::admission::{Admission, Newcomer, Roles, Settings};
use crate::description::{DeploymentFile, Operator, client_config, single};
use crate::failure::Failure;
use crate::session::{self, CLIENT_CONFIG, Context, Options};
use crate::{files, tls};

/// The folder of one operator of one deployment. It need not exist yet.
#[derive(Debug, Clone)]
pub struct Seat {
    /// The operator.
    pub name: MemberId,
    /// The folder.
    pub directory: PathBuf,
}

fn default_config() -> Result<PathBuf, Failure> {
    session::default_config().ok_or_else(|| {
        Failure::config("there is no configuration directory").help("set HOME or XDG_CONFIG_HOME")
    })
}

fn home(network: &NetworkName) -> Result<PathBuf, Failure> {
    Ok(file::parent(&default_config()?).join(network.as_str().replace('/', "_")))
}

impl Seat {
    /// Returns the folder of the operator `name`.
    ///
    /// # Errors
    /// This user has no configuration directory.
    pub fn of(network: &NetworkName, name: &MemberId) -> Result<Self, Failure> {
        Ok(Self { name: name.clone(), directory: home(network)?.join(name.as_str()) })
    }

    /// Returns this user's only folder for `network`, unless `options` choose another identity.
    pub fn only(network: &NetworkName, options: &Options) -> Option<Self> {
        if options.client_config.is_some()
            || options.context.is_some()
            || options.identity.is_some()
        {
            return None;
        }
        let seat = |directory: PathBuf| {
            let name = directory.file_name()?.to_str()?.parse().ok()?;
            Some(Self { name, directory }).filter(|seat| seat.key().exists())
        };
        let mut seats = proc::entries(home(network).ok()?).filter_map(seat);
        seats.next().filter(|_| seats.next().is_none())
    }

    /// Returns the folder of the key and the certificate.
    pub fn identity(&self) -> PathBuf {
        self.directory.join(Role::Operator.as_str())
    }

    /// Returns the path of the signing key.
    pub fn key(&self) -> PathBuf {
        self.identity().join("key.pem")
    }

    /// Returns the path of the client configuration, which exists once the operator is admitted.
    pub fn config(&self) -> PathBuf {
        self.identity().join(CLIENT_CONFIG)
    }

    /// Returns the folder for an authority that this operator makes.
    pub fn authority(&self) -> PathBuf {
        self.directory.join(tls::AUTHORITY_FOLDER)
    }

    /// Returns the operator's table.
    ///
    /// # Errors
    /// The file has none, or it has a key that is not this folder's.
    pub fn table<'a>(&self, file: &'a DeploymentFile) -> Result<&'a Operator, Failure> {
        let name = &self.name;
        let operator = file.operators.iter().find(|it| it.name == *name).ok_or_else(|| {
            file.refuse(file.line(&["operator"]), format!("the file has no operator {name}"))
                .help(format!("add the line [operator.{name}], or check --as"))
        })?;
        let own = self.key().exists().then(|| files::read_public(&self.key())).transpose()?;
        if operator.key.is_some() && operator.key != own {
            let why = format!("this key of {name} is not in {}", self.identity().display());
            return Err(file.refuse(file.line(&["operator", name.as_str(), "key"]), why).help(
                "work where that key is, with its client configuration instead of --as; to replace \
                 it, remove this line",
            ));
        }
        Ok(operator)
    }

    /// Makes the key and the request unless they exist, and writes them into `file` unless it has them.
    /// Returns the newcomer, and whether the file has changed. The first operator of a party also makes
    /// its TLS authority, unless `authority` names one.
    ///
    /// # Errors
    /// As [`Self::table`], or a write failed.
    pub fn introduce(
        &self,
        file: &mut DeploymentFile,
        ssh_key: Option<&Path>,
        authority: Option<&Path>,
    ) -> Result<(Newcomer, bool), Failure> {
        let operator = self.table(file)?;
        let is_mate = |it: &&Operator| it.party == operator.party && it.name != operator.name;
        // Without a request, a mate has been admitted, and so the party has its authority.
        let has_none = |it: &Operator| {
            let request = it.request.as_ref().map(|line| line.request.authority_pem());
            it.key.is_none() || request == Some(None)
        };
        let is_first = !operator.vote_only && file.operators.iter().filter(is_mate).all(has_none);
        let has_authority = is_first || authority.is_some() || self.authority().exists();
        let roles = Roles {
            operator: Some(self.name.clone()),
            ssh_key: ssh_key.map(Path::to_owned),
            party: operator.party.clone().filter(|_| has_authority),
            authority: authority.map(Path::to_owned),
            ..Roles::default()
        };
        key_file::create_directory(&self.directory)?;
        let newcomer = Newcomer::prepare(&self.directory, &file.network, &roles)?;
        let key = files::read_public(&self.key())?;
        let is_there = operator.key.is_some() && operator.request.as_ref() == Some(&newcomer.line);
        if !is_there {
            *file = file.with_operator(self.name.as_str(), &key, &newcomer.line)?;
        }
        Ok((newcomer, !is_there))
    }

    /// Completes the folder, and adds it to the default client configuration. Returns the name of that
    /// context unless it is the default one.
    ///
    /// # Errors
    /// A write failed.
    pub fn accept(
        &self,
        newcomer: &Newcomer,
        admission: &Admission,
    ) -> Result<Option<String>, Failure> {
        let (name, charter) = (self.name.as_str(), &admission.charter.statement);
        let text = client_config(name, charter, &admission.grant.coordinators());
        let own: Table = text.parse().map_err(|why| Failure::file(&self.config(), why))?;
        let entry = own.get("context").and_then(|it| it.get(name)).and_then(Value::as_table);
        let context =
            self.add_context(entry.cloned().unwrap_or_default(), &charter.origin.network)?;
        let files = BTreeMap::from([(CLIENT_CONFIG.to_owned(), text)]);
        newcomer.accept(admission, &Settings::from([(Role::Operator, files)]))?;
        Ok(context)
    }

    /// Appends `entry` under a name that no other identity has. The rest of the file stays as it is.
    fn add_context(
        &self,
        mut entry: Table,
        network: &NetworkName,
    ) -> Result<Option<String>, Failure> {
        let (path, identity) = (default_config()?, self.identity());
        let identity = std::path::absolute(&identity).unwrap_or(identity);
        let mut text = if path.exists() { files::read_edited(&path)? } else { String::new() };
        let known = ClientFile::parse(&text).map_err(|why| Failure::file(&path, why))?;
        let names = [self.name.to_string(), format!("{}@{network}", self.name)];
        let is_own = |name: &String| {
            known.context.get(name).is_none_or(|it| it.identity.as_ref() == Some(&identity))
        };
        let name = names.into_iter().find(is_own).ok_or_else(|| {
            Failure::exists(&path, "has a context of this operator already")
                .help("rename or remove it")
        })?;
        if !known.context.contains_key(&name) {
            for (key, value) in
                [("identity", identity.clone()), ("charter", identity.join("charter.leaf"))]
            {
                entry.insert(key.to_owned(), value.to_string_lossy().as_ref().into());
            }
            if known.default.is_none() {
                text.insert_str(0, &single("default", name.as_str()).to_string());
            }
            text = format!("{text}\n{}", single("context", single(&name, entry)));
            file::replace(&path, text.as_bytes(), Replace::DURABLE)
                .map_err(|why| Failure::file(&path, why))?;
        }
        Ok(Some(name).filter(|name| known.default.as_ref().is_some_and(|other| other != name)))
    }
}

/// Lists the folders in which an operator's machine keeps what it has of a deployment.
pub fn folders(given: Option<&Path>, context: &Context) -> Vec<PathBuf> {
    let own = context
        .identity
        .as_ref()
        .and_then(|it| Some(it.canonicalize().ok()?.with_file_name(tls::AUTHORITY_FOLDER)));
    let all = [given.map(Path::to_owned), own, context.folder.clone(), context.identity.clone()];
    all.into_iter().flatten().collect()
}

/// Returns the `given` folder, or else one with the key of an authority that the caller trusts.
pub fn authority_folder(given: Option<&Path>, context: &Context) -> Option<PathBuf> {
    let digests =
        |folder: &Path| tls::key_digests(&folder.join(tls::AUTHORITIES)).unwrap_or_default();
    let trusted = context.identity.as_deref().map(digests).unwrap_or_default();
    // A founder may have made one that the deployment then did without.
    let is_usable = |folder: &PathBuf| {
        folder.join(tls::AUTHORITY_KEY).exists()
            && digests(folder).iter().any(|it| trusted.contains(it))
    };
    given.map(Path::to_owned).or_else(|| folders(None, context).into_iter().find(is_usable))
}
