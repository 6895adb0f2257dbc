//! Creates a TLS key and its certificate request on the key's own host.

use std::path::Path;

use quorate_coordinator::runtime::config::Config;
use quorate_platform::authority::generate_key;
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::Identity;
use quorate_platform::key_file;
use quorate_platform::tls::private_key;

use super::{CERTIFICATE, KEY, NEXT_KEY, REQUEST, Request, installed, replace, unusable};
use crate::failure::{Failure, chain};

/// Writes a request to `tls.csr` in `directory`. The directory and the key are created if they are
/// missing.
///
/// The identity defaults to the installed certificate's. Without `hosts`, that certificate's hosts
/// are kept, and a coordinator's own hosts in `coordinator.toml` are added. With `new_key`, the old
/// key stays in use until the certificate is installed.
///
/// # Errors
/// No identity is known, a host or the key is unusable, or a write failed.
pub fn request(
    directory: &Path,
    identity: Option<&Identity>,
    hosts: &[String],
    new_key: bool,
) -> Result<Request, Failure> {
    let request = prepare(directory, identity, hosts, new_key)?;
    replace(&directory.join(REQUEST), request.pem())?;
    Ok(request)
}

/// Parses a request in PEM, and checks its signature and names.
///
/// # Errors
/// It is malformed, damaged, or has no single Quorate identity.
pub fn parse_request(pem: &str) -> Result<Request, Failure> {
    Request::parse(pem).map_err(|error| Failure::unverified(chain(&error)))
}

/// Creates the request of [`request`] without writing it.
pub(crate) fn prepare(
    directory: &Path,
    identity: Option<&Identity>,
    hosts: &[String],
    new_key: bool,
) -> Result<Request, Failure> {
    let (named, mut known) =
        installed(directory).map(|old| (old.identity, old.hosts)).unwrap_or_default();
    let identity = identity.or(named.as_ref()).ok_or_else(|| {
        Failure::file(&directory.join(CERTIFICATE), "is missing or names no Quorate identity").help(
            "name the directory with tls.pem, or start anew with `quorate tls renew DIR --name \
             NETWORK/ROLE/ID`",
        )
    })?;
    known.extend(configured_hosts(directory, identity));
    let hosts = if hosts.is_empty() { &known } else { hosts };
    key_file::create_directory(directory)?;
    let (current, next) = (directory.join(KEY), directory.join(NEXT_KEY));
    // A pending key is reused, so that the answer to an earlier request can still be installed.
    let path = if next.exists() || (new_key && current.exists()) { next } else { current };
    if !path.exists() {
        let key = generate_key().map_err(|error| Failure::file(&path, chain(&error)))?;
        file::replace(&path, key.as_bytes(), Replace::PRIVATE)
            .map_err(|error| Failure::file(&path, error))?;
    }
    Request::new(identity, hosts, &private_key(&path).map_err(unusable)?)
        .map_err(|error| Failure::usage(format!("{}: {}", directory.display(), chain(&error))))
}

/// Returns the hosts that a coordinator's configuration in `directory` gives as its own.
fn configured_hosts(directory: &Path, identity: &Identity) -> Vec<String> {
    let config = Config::load(&directory.join("coordinator.toml")).ok();
    let Some((id, config)) = identity.node_id().zip(config) else { return Vec::new() };
    [config.clients.get(&id), config.peers.get(&id)]
        .into_iter()
        .filter_map(|address| Some(address?.rsplit_once(':')?.0))
        .map(|host| host.trim_matches(['[', ']']).to_owned())
        .collect()
}
