//! The grant: the signed charter, certificates and configuration for one request. It holds no key.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_attest::charter::{Charter, CoordinatorAddress};
use quorate_attest::id::Digest;
use quorate_attest::key::VerifierKey;
use quorate_attest::redact;
use quorate_attest::signed::Signed;
use quorate_node::playbook::Playbook;
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::{Identity, Role};
use serde::{Deserialize, Serialize};

use super::cluster::{Describe, Query};
use super::draft::{id_of, listed};
use super::request::{AgentRole, Keys, Request};
use crate::deployment::config::{self, AgentAt, Coordinators};
use crate::failure::{Failure, chain};
use crate::tls::{self, Authority};

const FORMAT: &str = "quorate-join-grant/v3";
const WITH_SETTINGS: &str = "quorate-join-grant/v2";
/// The older versions only lack keys or have `files`, and so need no reader of their own.
const READABLE: [&str; 3] = ["quorate-join-grant/v1", WITH_SETTINGS, FORMAT];
const SIGNED_FORMAT: &str = "quorate-signed-grant/v1";
/// The largest grant: a charter, and the configuration of an agent with its playbooks.
const BYTES_MAX: u64 = 8 << 20;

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
    /// The text of each configuration file, by its path in the role's folder.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) files: BTreeMap<String, String>,
}

impl Grant {
    /// Answers `request` with settings for each role, and also returns warnings.
    ///
    /// # Errors
    /// As [`Grant::certify`].
    pub fn issue(issuer: &Issuer<'_>, request: &Request) -> Result<(Self, Vec<String>), Failure> {
        let (mut grant, mut warnings) = Self::certify(issuer, request)?;
        let charter = &issuer.charter.statement;
        let mut all = issuer.coordinators.clone();
        for (id, address) in charter.coordinator_addresses() {
            all.entry(id).or_insert(address);
        }
        let mut current = all.clone();
        current.retain(|id, _| charter.node_ids().any(|listed| listed == *id));
        for (part, (role, keys)) in grant.roles.iter_mut().zip(request.keys()) {
            let Some(key) = listed(charter, role, keys.signing.public()) else { continue };
            if let Some(own) = request.coordinator().filter(|_| role == Role::Coordinator) {
                let id = charter.node_id(key.name()).unwrap_or_default();
                let listen = [own.client.listen(), own.peer.listen()];
                let text = config::coordinator_among(id, listen, &all, None, None);
                part.files.insert("coordinator.toml".to_owned(), text);
            } else if let Some(own) = request.agent().filter(|_| role == Role::Agent) {
                part.files = issuer.agent_files(key, own, &current, &mut warnings)?;
            } else {
                let cluster = charter.cluster.first().filter(|_| charter.cluster.len() == 1);
                let context = [(id_of(key).to_owned(), ".".to_owned())];
                let text = config::contexts_of(&context, &current, cluster.map(|line| &line.name));
                part.files.insert("config.toml".to_owned(), text);
            }
        }
        let (format, coordinators) = (WITH_SETTINGS.to_owned(), BTreeMap::new());
        Ok((Self { format, coordinators, ..grant }, warnings))
    }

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

    /// Reads a grant.
    ///
    /// # Errors
    /// The file is no grant, or has another version.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let refused = |why: String| {
            Failure::unverified(format!("{}: is not a valid grant: {why}", path.display())).help(
                "copy the .grant file that `quorate join approve` or `quorate join grant` wrote",
            )
        };
        let text =
            file::read_edited(path, BYTES_MAX).map_err(|error| Failure::file(path, error))?;
        let parsed = |error| refused(redact::parser_message(&error));
        let value: serde_json::Value = serde_json::from_str(&text).map_err(parsed)?;
        if value["format"] == SIGNED_FORMAT {
            return Envelope::open(text.as_bytes()).map_err(refused);
        }
        if !READABLE.iter().any(|known| value["format"] == *known) {
            let formats = format!("{FORMAT} and {SIGNED_FORMAT}");
            return Err(refused(format!("this release reads only the formats up to {formats}")));
        }
        serde_json::from_value(value).map_err(parsed)
    }

    /// Writes the grant, replacing an earlier one.
    pub fn write(&self, path: &Path) -> Result<(), Failure> {
        let text = match &self.approval {
            Some(approval) => json(&Envelope::new(approval.clone(), self.clone())),
            None => json(self),
        };
        file::replace(path, text.as_bytes(), Replace::PRIVATE)
            .map_err(|error| Failure::file(path, error))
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

    /// Returns whether its charter lists the keys of `request`, unlike a grant for an earlier host.
    pub(crate) fn answers(&self, request: &Request) -> bool {
        Signed::<Charter>::parse(self.charter.as_bytes())
            .is_ok_and(|signed| request.is_listed_in(&signed.statement))
    }

    /// Returns the key names that the charter gives the newcomer.
    pub fn names(&self) -> Vec<String> {
        let name = |part: &Part| part.key.split('+').next().unwrap_or_default().to_owned();
        self.roles.iter().map(name).collect()
    }

    /// Returns the path and the settings of each file.
    pub(super) fn settings(&self, charter: &Charter) -> Vec<(String, String)> {
        let mut shown = Vec::new();
        for part in &self.roles {
            for (name, text) in &part.files {
                let path = format!("{}/{name}", part.role);
                shown.extend(displayed(name, text, charter).map(|text| (path, text)));
            }
        }
        shown
    }
}

impl Part {
    pub(super) fn is_coordinator(&self) -> bool {
        self.role == Role::Coordinator.as_str()
    }
}

/// Returns a file's settings for a review. Adapters take commands from many keys, so only comments and
/// the playbooks of `charter`, which hold no command, are left out.
pub(super) fn displayed(name: &str, text: &str, charter: &Charter) -> Option<String> {
    let is_pinned = |playbook: Playbook| playbook.check_pinned(charter).is_ok();
    if name.starts_with("playbooks/") && Playbook::parse(text).is_ok_and(is_pinned) {
        return None;
    }
    let table = text.parse::<toml::Table>().ok().filter(|_| name.ends_with(".toml"));
    Some(table.map_or_else(|| text.to_owned(), |table| table.to_string()))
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
            .help(
                "have the request approved first: `quorate join approve`, or `quorate join draft`",
            )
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
        let cluster = (self.describe)(&Query::of(charter, &line.cluster))?;
        let include = cluster.member(&line.member)?.include.as_ref();
        let Some(host) = include.and_then(|it| it.certified_host.clone()) else { return Ok(None) };
        let folder = tls::members::folder(&cluster.directory, &line.cluster);
        if self.authority.is_none() && !folder.exists() {
            warnings.push(format!(
                "the grant has no certificate for the member {}, which cannot start without one: {} \
                 is missing; copy that folder here and run `quorate join grant`, or put tls.key, \
                 tls.pem and ca.pem of the members' authority into {}/ in its agent's folder",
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

    /// Returns the files that `init` would write for this agent today.
    fn agent_files(
        &self,
        key: &VerifierKey,
        role: &AgentRole,
        coordinators: &Coordinators,
        warnings: &mut Vec<String>,
    ) -> Result<BTreeMap<String, String>, Failure> {
        let charter = &self.charter.statement;
        let line = charter.agent(key.name()).ok_or_else(|| Failure::usage("no such agent"))?;
        let query = Query { program: role.program.clone(), ..Query::of(charter, &line.cluster) };
        let cluster = (self.describe)(&query)?;
        let own = cluster.member(&line.member)?;
        let agents = cluster.members.iter().map(|member| {
            let agent = charter.agents(&line.cluster).find(|agent| agent.member == member.name);
            let id = agent.map_or(member.name.as_str(), |agent| id_of(&agent.key));
            AgentAt { id: id.to_owned(), address: cluster.agents.get(&member.name).cloned() }
        });
        let deployment = cluster.deployment(&charter.origin.network);
        let text = config::agent_among(&deployment, own, coordinators, &agents.collect::<Vec<_>>());
        let mut files = BTreeMap::from([("agent.toml".to_owned(), text)]);
        files.extend(own.include.iter().map(|it| (it.file.clone(), it.text.clone())));
        let setup = own.include.iter().filter_map(|it| it.setup.clone());
        files.extend(setup.map(|text| (crate::deployment::system::SETUP_FILE.to_owned(), text)));
        for pinned in &cluster.playbooks {
            files.insert(format!("playbooks/{}", pinned.file), pinned.text.clone());
            if !charter.playbook.contains(&pinned.playbook.pinned_by()) {
                warnings.push(format!(
                    "the charter does not pin this version of {}; copy playbooks/ from another \
                     agent to that of {}",
                    pinned.file, line.member
                ));
            }
        }
        for member in
            charter.members(&line.cluster).filter(|it| cluster.member(&it.member).is_err())
        {
            let (member, own) = (&member.member, &line.member);
            warnings.push(format!(
                "the address of {member} is unknown, so the agent of {own} does not probe it"
            ));
        }
        Ok(files)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_grants_of_both_versions_keep_their_fingerprints() {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
        for (folder, has_certificate) in [("join", false), ("grant-2", true)] {
            let folder = fixtures.join(folder);
            let grant = Grant::read(&folder.join("host1.grant")).unwrap();
            let frozen = crate::files::read_edited(&folder.join("grant.fingerprint")).unwrap();
            assert_eq!(grant.fingerprint().to_string(), frozen.trim());
            assert_eq!(grant.roles[1].member_certificate.is_some(), has_certificate);
        }
    }
}
