//! The grant: the signed charter and the certificates for one request. It holds no key and no setting.

use std::collections::BTreeMap;

use quorate_attest::charter::{Charter, CoordinatorAddress};
use quorate_attest::id::Digest;
use quorate_attest::key::VerifierKey;
use quorate_attest::signed::Signed;
use quorate_platform::identity::{Identity, Role};
use serde::{Deserialize, Serialize};

use super::cluster::Describe;
use super::draft::{id_of, listed};
use super::request::{Keys, Request};
use crate::failure::{Failure, chain};
use crate::tls::{self, Authority};

const FORMAT: &str = "quorate-join-grant/v3";
/// The older versions only lack keys or have `files`, and so need no reader of their own.
const READABLE: [&str; 3] = ["quorate-join-grant/v1", "quorate-join-grant/v2", FORMAT];
const SIGNED_FORMAT: &str = "quorate-signed-grant/v1";

/// The inputs that all grants of one charter share.
pub struct Issuer<'a> {
    /// The charter that lists the newcomers.
    pub charter: &'a Signed<Charter>,
    /// The addresses of coordinators that the charter does not record.
    pub coordinators: &'a BTreeMap<u64, CoordinatorAddress>,
    /// The authority, or `None` if the newcomers get their certificates elsewhere.
    pub authority: Option<&'a Authority>,
    /// Further authorities that the newcomers must trust, in PEM.
    pub trusted: &'a str,
    /// The description of clusters.
    pub describe: Describe<'a>,
}

/// `quorate-join-grant/v3`, or with an operator's signature `quorate-signed-grant/v1`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    format: String,
    /// The signed charter.
    pub(super) charter: String,
    /// The trusted authorities in PEM; empty if there are no certificates.
    pub(super) authorities: String,
    pub(super) roles: Vec<Part>,
    /// The client and the peer address of each coordinator that the charter does not record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    coordinators: BTreeMap<u64, [String; 2]>,
    /// An operator's note on the rest, which an [`Envelope`] carries.
    #[serde(skip)]
    pub(super) approval: Option<String>,
}

/// A signed grant, as it is stored and sent.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Envelope {
    format: String,
    pub(super) approval: String,
    pub(super) grant: Grant,
}

impl Envelope {
    pub(super) fn new(approval: String, grant: Grant) -> Self {
        Self { format: SIGNED_FORMAT.to_owned(), approval, grant }
    }

    /// Parses a signed grant. Its signature is not verified.
    pub(super) fn open(bytes: &[u8]) -> Result<Grant, String> {
        let bare = serde_json::from_slice::<Grant>(bytes);
        if bare.is_ok_and(|grant| READABLE.contains(&grant.format.as_str())) {
            return Err("it is not signed".to_owned());
        }
        let envelope = serde_json::from_slice::<Self>(bytes).ok();
        let Self { approval, grant, .. } = envelope
            .filter(|it| it.format == SIGNED_FORMAT && READABLE.contains(&it.grant.format.as_str()))
            .ok_or_else(|| format!("it is no {SIGNED_FORMAT} with a grant up to {FORMAT}"))?;
        Ok(Grant { approval: Some(approval), ..grant })
    }
}

/// One role's share of a grant.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Part {
    pub(super) role: String,
    /// The charter's verifier key.
    pub(super) key: String,
    /// The names that the certificate must have.
    pub(super) hosts: Vec<String>,
    pub(super) certificate: Option<String>,
    /// The certificate of an agent's member. Only a cluster whose certificates Quorate makes has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) member_certificate: Option<tls::members::Granted>,
    /// The instance of an agent's journal.
    pub(super) journal: Option<String>,
    /// The settings in a grant up to version 2. They count only for its fingerprint.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) files: BTreeMap<String, String>,
}

impl Grant {
    /// Answers `request`, and also returns warnings.
    ///
    /// # Errors
    /// The charter does not list one of its keys, or a certificate cannot be issued.
    pub fn certify(issuer: &Issuer<'_>, request: &Request) -> Result<(Self, Vec<String>), Failure> {
        let charter = &issuer.charter.statement;
        let (mut roles, mut warnings) = (Vec::new(), Vec::new());
        if let Some((role, keys)) = &request.coordinator {
            roles.push(issuer.part(Role::Coordinator, keys, vec![role.client.host.clone()])?.1);
        }
        if let Some((_, keys)) = &request.agent {
            let (key, mut part) = issuer.part(Role::Agent, keys, Vec::new())?;
            part.member_certificate = issuer.member_certificate(key, keys, &mut warnings)?;
            part.journal = Some(request.journal().to_string());
            roles.push(part);
        }
        if let Some((_, keys)) = &request.operator {
            roles.push(issuer.part(Role::Operator, keys, Vec::new())?.1);
        }
        let recorded = charter.coordinator_addresses();
        let others = issuer.coordinators.iter().filter(|(id, _)| !recorded.contains_key(id));
        let authorities = issuer.authority.map(|own| match own.certificate_pem() {
            own if issuer.trusted.contains(own.trim()) => issuer.trusted.to_owned(),
            own => [own, issuer.trusted].join("\n"),
        });
        let authorities = if tls::has_pins(charter) {
            Some(tls::pinned(charter, authorities.as_deref().unwrap_or(issuer.trusted)))
        } else {
            authorities
        };
        let grant = Self {
            format: FORMAT.to_owned(),
            charter: String::from_utf8_lossy(&issuer.charter.to_bytes()).into_owned(),
            authorities: authorities.unwrap_or_default(),
            roles,
            coordinators: others
                .map(|(id, it)| (*id, [it.client.clone(), it.peer.clone()]))
                .collect(),
            approval: None,
        };
        Ok((grant, warnings))
    }

    /// Returns the digest by which the newcomer and the operators compare the grant.
    ///
    /// It leaves out the charter's signatures, so that a grant can be signed before the last of them.
    pub fn fingerprint(&self) -> Digest {
        let text = self.charter.split_once("\n\n").filter(|_| self.format == FORMAT);
        let charter = text.map_or(self.charter.as_str(), |(text, _)| text).to_owned();
        Digest::of(json(&Self { charter, ..self.clone() }).as_bytes())
    }

    /// Returns the addresses of the coordinators that its charter does not record.
    pub fn coordinators(&self) -> BTreeMap<u64, CoordinatorAddress> {
        let all = self.coordinators.clone().into_iter();
        all.map(|(id, [client, peer])| (id, CoordinatorAddress { client, peer })).collect()
    }
}

fn json(value: &impl Serialize) -> String {
    // Strings, lists and maps with string keys always serialise.
    serde_json::to_string_pretty(value).unwrap_or_default() + "\n"
}

impl<'a> Issuer<'a> {
    /// Finds a requested key in the charter, and certifies its TLS key under the same name.
    fn part(
        &self,
        role: Role,
        keys: &Keys,
        hosts: Vec<String>,
    ) -> Result<(&'a VerifierKey, Part), Failure> {
        let charter = &self.charter.statement;
        let key = listed(charter, role, keys.signing.public()).ok_or_else(|| {
            let epoch = charter.epoch;
            Failure::unverified(format!(
                "the charter of epoch {epoch} does not list the requested {role} key"
            ))
            .help("run `quorate apply` first")
        })?;
        let identity = Identity::new(charter.origin.network.clone(), role, id_of(key))
            .map_err(|error| Failure::usage(chain(&error)))?;
        let request = tls::parse_request(&keys.pem())?.renamed(identity, &hosts);
        let request = request.map_err(|error| Failure::usage(chain(&error)))?;
        let issue = |authority| tls::issue(authority, &request, tls::VALIDITY_DEFAULT);
        let may_issue = |own: &&Authority| tls::may_issue(charter, own.certificate(), key.name());
        let part = Part {
            role: role.to_string(),
            key: key.to_string(),
            hosts,
            certificate: self.authority.filter(may_issue).map(issue).transpose()?,
            member_certificate: None,
            journal: None,
            files: BTreeMap::new(),
        };
        Ok((key, part))
    }

    /// Certifies the agent's TLS key for its member too, if that member's command uses a certificate.
    fn member_certificate(
        &self,
        key: &VerifierKey,
        keys: &Keys,
        warnings: &mut Vec<String>,
    ) -> Result<Option<tls::members::Granted>, Failure> {
        let charter = &self.charter.statement;
        let line = charter.agent(key.name()).ok_or_else(|| Failure::usage("no such agent"))?;
        let cluster = (self.describe)(&line.cluster)?;
        let include = cluster.member(&line.member)?.include.as_ref();
        let Some(host) = include.and_then(|it| it.certified_host.clone()) else { return Ok(None) };
        let folder = tls::members::folder(&cluster.directory, &line.cluster);
        if self.authority.is_none() && !folder.exists() {
            warnings.push(format!(
                "the grant has no certificate for the member {}, which cannot start without one: {} \
                 is missing; put tls.key, tls.pem and ca.pem of the members' authority into {}/ in its agent's folder",
                line.member,
                folder.display(),
                quorate_member::profile::MEMBER_TLS
            ));
            return Ok(None);
        }
        let identity = Identity::new(charter.origin.network.clone(), Role::Agent, id_of(key))
            .map_err(|error| Failure::usage(chain(&error)))?;
        let request = tls::parse_request(&keys.pem())?.renamed(identity, &[host]);
        let request = request.map_err(|error| Failure::usage(chain(&error)))?;
        tls::members::Granted::issue(&folder, &request).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_frozen_grants_of_older_versions_keep_their_fingerprints() {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
        for (folder, has_certificate) in [("join", false), ("grant-2", true)] {
            let folder = fixtures.join(folder);
            let stored = crate::files::read_bytes(&folder.join("host1.grant")).unwrap();
            let grant: Grant = serde_json::from_slice(&stored).unwrap();
            let frozen = crate::files::read_edited(&folder.join("grant.fingerprint")).unwrap();
            assert_eq!(grant.fingerprint().to_string(), frozen.trim());
            assert_eq!(grant.roles[1].member_certificate.is_some(), has_certificate);
        }
    }

    #[test]
    fn the_frozen_grant_of_version_3_keeps_its_fingerprint_without_the_charters_signatures() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/grant-3");
        let stored = crate::files::read_bytes(&folder.join("n1.grant")).unwrap();
        let mut grant = Envelope::open(&stored).unwrap();
        let frozen = crate::files::read_edited(&folder.join("grant.fingerprint")).unwrap();
        assert_eq!(grant.format, "quorate-join-grant/v3");
        assert_eq!(grant.fingerprint().to_string(), frozen.trim());
        assert!(grant.roles[1].member_certificate.is_some());
        let end = grant.charter.trim_end().rfind('\n').unwrap();
        grant.charter.truncate(end + 1);
        assert_eq!(grant.fingerprint().to_string(), frozen.trim());
    }
}
