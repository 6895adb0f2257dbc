//! The certificates of the members themselves, for a system whose command `init` generates.
//!
//! They have an authority of their own, because every certificate that a member trusts opens its data,
//! and Quorate's authority also certifies monitoring and the coordinators. Each folder here is an ordinary
//! authority or identity directory, so `quorate tls` issues further certificates and renews them.

use std::path::{Path, PathBuf};

use quorate_attest::id::{ClusterId, NetworkName};
use quorate_member::profile::MEMBER_TLS;
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::{Identity, Role};
use quorate_platform::key_file;
use serde::{Deserialize, Serialize};

use super::{Authority, KEY, Request, VALIDITY_DEFAULT, certify, create_authority, install, issue};
use crate::failure::{Failure, chain};

/// The identity directory, inside the authority's, for the members' first clients.
const CLIENT: &str = "client";

/// Returns the authority directory for the members of `cluster`, in a deployment's `directory`.
pub fn folder(directory: &Path, cluster: &ClusterId) -> PathBuf {
    directory.join(format!("members-{cluster}"))
}

/// Creates an authority in `folder`, and a certificate for clients.
///
/// # Errors
/// The authority exists, or a write failed.
pub fn create(folder: &Path, network: &NetworkName) -> Result<Authority, Failure> {
    let authority = create_authority(folder, network)?;
    let client = Identity::new(network.clone(), Role::Reader, CLIENT);
    let client = client.map_err(|error| Failure::usage(chain(&error)))?;
    certify(&authority, &folder.join(CLIENT), &client, &[])?;
    Ok(authority)
}

/// The certificate of a member on a new host, as a grant carries it. It is for the agent's TLS key, which
/// is the only one that the host's request names.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Granted {
    certificate: String,
    authority: String,
}

impl Granted {
    /// Answers `request` with the authority in `folder`.
    pub(crate) fn issue(folder: &Path, request: &Request) -> Result<Self, Failure> {
        let authority = super::authority(folder).map_err(|failure| {
            failure.help(format!(
                "the member needs a certificate: copy {0} from the directory that `quorate init` \
                 wrote; only for a cluster without members, run `quorate tls create-authority {0} \
                 --network {1}`",
                folder.display(),
                request.identity().network()
            ))
        })?;
        let certificate = issue(&authority, request, VALIDITY_DEFAULT)?;
        Ok(Self { certificate, authority: authority.certificate_pem().to_owned() })
    }

    /// Installs it in the folder of an `agent`, with a copy of the key, which the agent may later replace.
    pub(crate) fn install(&self, agent: &Path) -> Result<(), Failure> {
        let directory = agent.join(MEMBER_TLS);
        key_file::create_directory(&directory)?;
        let (key, copy) = (key_file::read_secret(&agent.join(KEY))?, directory.join(KEY));
        file::replace(&copy, key.as_bytes(), Replace::PRIVATE)
            .map_err(|error| Failure::file(&copy, error))?;
        install(&directory, &self.certificate, Some(&self.authority)).map(drop)
    }
}
