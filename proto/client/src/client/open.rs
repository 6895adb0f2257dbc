//! Creation of a client from its configuration file.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime};

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::signed::Signed;
use quorate_platform::file::{self, TEXT_BYTES_MAX};
use quorate_platform::tls::TlsMaterial;
use quorate_proto::client::{Endpoint, Transport};
use tokio::sync::Mutex;

use super::Client;
use crate::authorities::Authorities;
use crate::config::{self, ClientFile, ContextEntry};
use crate::directory::DirectoryCache;
use crate::error::{Error, ErrorKind};
use crate::proposal::Voter;
use crate::verifier::VerifiedLog;

/// The settings of a [`Client`] that are not in its configuration file.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Options {
    /// The context of the file to use, instead of its `default`.
    pub context: Option<String>,
    /// The time for one call with all its retries. The default of 30 seconds outlasts an election.
    pub timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self { context: None, timeout: Duration::from_secs(30) }
    }
}

impl Client {
    /// Opens the `config.toml` that `quorate apply` or `quorate init` wrote. `path` is that
    /// file or its folder. The first call connects.
    ///
    /// # Errors
    /// The configuration, the pinned charter or the TLS identity cannot be used, or this function
    /// is called outside a Tokio runtime.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, Error> {
        Self::open_with(path, &Options::default())
    }

    /// Like [`Client::open`], with other options.
    pub fn open_with(path: impl AsRef<Path>, options: &Options) -> Result<Self, Error> {
        let path = path.as_ref();
        let path = if path.is_dir() { path.join("config.toml") } else { path.to_owned() };
        // Keys are read at each vote, by which time the working directory may have changed.
        open(&std::path::absolute(&path).map_err(|why| invalid(&path, why))?, options)
    }
}

fn open(path: &Path, options: &Options) -> Result<Client, Error> {
    let entry = read_context(path, options.context.as_deref())?;
    let required = |key: &str, value: Option<&Path>| {
        let missing = || invalid(path, format!("the context lacks the key `{key}`"));
        value.map(|value| file::parent(path).join(value)).ok_or_else(missing)
    };
    let folder = required("identity", entry.identity.as_deref())?;
    let charter_path = required("charter", entry.charter.as_deref())?;
    let charter = read_charter(&charter_path)?;
    let (tls, transport) = read_identity(&folder)?;
    let identity = tls.identity().clone().in_network(&charter.origin.network).map_err(|why| {
        invalid(&charter_path, format!("the TLS certificate is of another deployment: {why}"))
    })?;

    let mut endpoints = config::endpoints(&entry.endpoints).map_err(|why| invalid(path, why))?;
    if endpoints.is_empty() || endpoints.iter().any(|endpoint| endpoint.id == 0) {
        return Err(invalid(path, "`endpoints` must list each coordinator as \"ID=HOST:PORT\""));
    }
    if tokio::runtime::Handle::try_current().is_err() {
        return Err(Error::new(ErrorKind::Configuration, "open the client inside a Tokio runtime"));
    }
    let learned = DirectoryCache::new(&charter_path, &endpoints);
    let removed = learned.extend(&mut endpoints);
    put_own_party_first(&mut endpoints, &charter, &identity.key_name());
    let timeouts = config::timeouts(options.timeout, endpoints.len());
    let all = endpoints.iter().chain(&removed).cloned();
    let calls = quorate_proto::client::Client::new(all, &transport, timeouts)
        .map_err(|why| invalid(path, why))?
        .with_roll_call()
        .with_removed(removed.iter().map(|endpoint| endpoint.id))
        .discovering(move |directory| learned.keep(directory));

    let voter = Voter { network: charter.origin.network.clone(), name: identity.key_name() };
    let authorities = Arc::new(Authorities::new((tls, charter_path)));
    let epoch = Arc::new(AtomicU64::new(charter.epoch.get()));
    let log = Arc::new(Mutex::new(VerifiedLog::new(charter)));
    Ok(Client { calls, identity, key: folder.join("key.pem"), voter, log, authorities, epoch })
}

/// A watch stays at the first coordinator that answers, and another party's could withhold proposals.
fn put_own_party_first(endpoints: &mut [Endpoint], charter: &Charter, own: &KeyName) {
    let party = charter.party_of(own);
    endpoints.sort_by_key(|endpoint| charter.party_of_coordinator(endpoint.id) != party);
}

fn read_context(path: &Path, name: Option<&str>) -> Result<ContextEntry, Error> {
    let text = file::read_edited(path, TEXT_BYTES_MAX).map_err(|why| {
        invalid(path, format!("{why}; name the folder `operator` that `quorate apply` wrote"))
    })?;
    let parsed = ClientFile::parse(&text).map_err(|why| invalid(path, why))?;
    let name = name.or(parsed.default.as_deref());
    let name = name.ok_or_else(|| invalid(path, "set `default` to the name of a context"))?;
    parsed.entry(name).cloned().map_err(|why| invalid(path, why))
}

fn read_charter(path: &Path) -> Result<Charter, Error> {
    let bytes = file::read(path, TEXT_BYTES_MAX).map_err(|why| invalid(path, why))?;
    let signed = Signed::<Charter>::parse(&file::tidy_note(bytes)).map_err(|why| {
        let context = format!("{}: is not a signed charter", path.display());
        Error::caused(ErrorKind::Configuration, context, &why)
    })?;
    Ok(signed.statement)
}

fn read_identity(folder: &Path) -> Result<(TlsMaterial, Transport), Error> {
    let [certificate, key, authorities] =
        ["tls.pem", "tls.key", "ca.pem"].map(|it| folder.join(it));
    let failed = |why| Error::caused(ErrorKind::Configuration, "cannot use the TLS identity", &why);
    let tls = TlsMaterial::load(&certificate, &key, &authorities).map_err(failed)?;
    // A coordinator would only close the connection.
    if tls.certificate_in_use().is_some_and(|own| own.not_after < SystemTime::now()) {
        return Err(invalid(
            &certificate,
            "has expired; renew it with `quorate apply` or `quorate tls renew`",
        ));
    }
    let transport = Transport::tls(&tls).map_err(failed)?;
    Ok((tls, transport))
}

fn invalid(path: &Path, why: impl Display) -> Error {
    Error::new(ErrorKind::Configuration, format!("{}: {why}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_asks_its_own_partys_coordinator_first() {
        let note = include_bytes!("../../tests/frozen/charter.leaf");
        let charter = Signed::<Charter>::parse(note).unwrap().statement;
        let mut endpoints = [1, 2, 3, 4].map(|id| Endpoint { id, address: String::new() });
        let own = "example.org/prod/operator/org3".parse().unwrap();
        put_own_party_first(&mut endpoints, &charter, &own);
        assert_eq!(endpoints.map(|endpoint| endpoint.id), [3, 1, 2, 4]);
    }
}
