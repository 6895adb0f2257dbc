//! The authority's side: creating and opening it, and issuing certificates.

use std::path::Path;
use std::time::{Duration, SystemTime};

use quorate_attest::id::NetworkName;
use quorate_platform::{file, key_file};

use super::{AUTHORITIES, Authority, REPLACE_AUTHORITY, Request, info};
use crate::failure::{Failure, LocalReason, chain};
use crate::files;

pub(crate) const AUTHORITY_KEY: &str = "ca.key";
/// The folder of an authority that an operator or a party keeps beside its identities.
pub(crate) const AUTHORITY_FOLDER: &str = "authority";
const DAY_SECONDS: u64 = 86_400;

/// Creates an authority in `directory`, which is created if it is missing.
///
/// # Errors
/// `ca.pem` or `ca.key` exists, or a write failed.
pub fn create_authority(directory: &Path, network: &NetworkName) -> Result<Authority, Failure> {
    let (certificate, key) = (directory.join(AUTHORITIES), directory.join(AUTHORITY_KEY));
    if let Some(existing) = [&certificate, &key].into_iter().find(|path| path.exists()) {
        return Err(Failure::exists(existing, "already exists and is not overwritten")
            .help("choose a new directory"));
    }
    let authority = Authority::new(network).map_err(|error| Failure::file(&key, chain(&error)))?;
    key_file::create_directory(directory)?;
    key_file::create_secret(&key, authority.key_pem().as_bytes())?;
    files::create(&certificate, authority.certificate_pem().as_bytes())?;
    Ok(authority)
}

/// Opens the authority in `directory`.
///
/// # Errors
/// A file is missing, the key is not private, or Quorate did not create the authority.
pub fn authority(directory: &Path) -> Result<Authority, Failure> {
    let path = directory.join(AUTHORITIES);
    let key = key_file::read_secret(&directory.join(AUTHORITY_KEY)).map_err(|error| {
        Failure::from(error).help(format!(
            "name the directory with ca.key that the founding wrote; if that key is lost, \
             {REPLACE_AUTHORITY}"
        ))
    })?;
    let certificate = file::tidy_pem(&files::read_bytes(&path)?);
    Authority::from_pem(&certificate, &file::tidy_pem(key.as_bytes())).map_err(|_| {
        Failure::file(&path, "it and ca.key are not an authority that Quorate created").help(
            "with your own authority, leave --authority out: sign the tls.csr of `quorate tls \
             renew DIR` with its tools, and run `quorate tls install`",
        )
    })
}

/// Issues the certificate for `request`, and returns it in PEM.
///
/// # Errors
/// The request is for another network, or the certificate would outlive the authority.
pub fn issue(
    authority: &Authority,
    request: &Request,
    validity: Duration,
) -> Result<String, Failure> {
    let identity = request.identity();
    if identity.network().as_str() != authority.network() {
        let message = format!(
            "cannot issue a certificate for {identity}: this is the authority of the network {}",
            authority.network()
        );
        return Err(Failure::usage(message).help("check the name, or use that network's authority"));
    }
    let ends = info(authority.certificate(), Path::new(AUTHORITIES))?.not_after;
    let left = ends.duration_since(SystemTime::now()).unwrap_or_default();
    if validity > left {
        let message = format!(
            "the authority has {} days left, so the certificate would outlive it",
            left.as_secs() / DAY_SECONDS
        );
        return Err(Failure::usage(message)
            .help(format!("choose a shorter --valid-for, or {REPLACE_AUTHORITY}")));
    }
    authority
        .sign(request, validity)
        .map_err(|error| Failure::local(LocalReason::FileFailed, chain(&error)))
}
