//! The TLS authority of a newcomer's party: the folder `authority`, or a link to it. Only one of the
//! party's machines needs its key.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::id::NetworkName;
use quorate_attest::key::VerifierKey;

use super::draft::listed;
use super::request::Request;
use crate::failure::Failure;
use crate::tls::{self, AUTHORITY_FOLDER, AUTHORITY_KEY, Authority};

/// The TLS authority of this host's party.
pub(super) struct OwnAuthority {
    /// Its certificate, in DER.
    pub(super) certificate: Vec<u8>,
    /// The authority, if its key is on this host.
    pub(super) issuer: Option<Authority>,
}

impl OwnAuthority {
    /// Opens the authority in `directory`, after it has created one or linked the `existing` one.
    pub(super) fn prepare(
        directory: &Path,
        existing: Option<&Path>,
        network: &NetworkName,
    ) -> Result<Self, Failure> {
        let folder = directory.join(AUTHORITY_FOLDER);
        let Some(existing) = existing else {
            if !folder.join(tls::AUTHORITIES).exists() {
                tls::create_authority(&folder, network)?;
            }
            return Self::open(&folder, network);
        };
        let given = Self::open(existing, network)?;
        if !folder.exists() {
            symlink(resolved(existing)?, &folder).map_err(|error| Failure::file(&folder, error))?;
        } else if tls::authority_certificate(&folder)? != given.certificate {
            return Err(Failure::exists(&folder, "holds another authority than --authority")
                .help("move it aside, or choose another directory"));
        }
        Ok(given)
    }

    /// Opens the authority in `directory`, if there is one.
    fn find(directory: &Path, network: &NetworkName) -> Result<Option<Self>, Failure> {
        let folder = directory.join(AUTHORITY_FOLDER);
        folder.exists().then(|| Self::open(&folder, network)).transpose()
    }

    /// Opens the authority in `directory` if `charter` pins authorities. It must be the pinned one.
    pub(super) fn pinned(
        directory: &Path,
        charter: &Charter,
        request: &Request,
    ) -> Result<Option<Self>, Failure> {
        let own = tls::has_pins(charter).then(|| Self::find(directory, &charter.origin.network));
        let Some(own) = own.transpose()?.flatten() else { return Ok(None) };
        let keys =
            request.keys().filter_map(|(role, it)| listed(charter, role, it.signing.public()));
        let mut names = keys.map(VerifierKey::name);
        match names.find(|name| !tls::may_issue(charter, &own.certificate, name)) {
            None => Ok(Some(own)),
            Some(name) => Err(Failure::unverified(format!(
                "the grant's charter pins another TLS authority for {name} than the one in {}",
                directory.display()
            ))
            .help("ask for a charter that was drafted from your request, and for its grant")),
        }
    }

    fn open(folder: &Path, network: &NetworkName) -> Result<Self, Failure> {
        let folder = resolved(folder)?;
        let certificate = tls::authority_certificate(&folder)?;
        let has_key = folder.join(AUTHORITY_KEY).exists();
        let issuer = has_key.then(|| tls::authority(&folder)).transpose()?;
        if let Some(other) = issuer.as_ref().filter(|it| it.network() != network.as_str()) {
            let why = format!("is the authority of {}, not of {network}", other.network());
            return Err(Failure::file(&folder, why).help("choose another directory"));
        }
        Ok(Self { certificate, issuer })
    }
}

fn resolved(folder: &Path) -> Result<PathBuf, Failure> {
    fs::canonicalize(folder).map_err(|error| Failure::file(folder, error))
}
