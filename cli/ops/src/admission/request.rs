//! The join request: the public keys and addresses of one host, signed by each of its new keys.

use std::fmt;
use std::str::FromStr;

use base64ct::{Base64, Encoding as _};
use quorate_attest::id::{ClusterId, Digest, Domain, JournalInstance, MemberId, NetworkName};
use quorate_attest::key::VerifierKey;
use quorate_attest::note::SignatureLine;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::{Statement, TextError, TextReader, TextWriter};
use quorate_platform::identity::Role;

use super::legacy;
use crate::deployment::HostPort;
use crate::failure::{Failure, chain};
use crate::tls;

/// The bytes of a certificate in one `authority` line, as in PEM.
const AUTHORITY_LINE_BYTES: usize = 48;
const AUTHORITY_LINES_MAX: usize = 64;

/// A member, as `MEMBER` or `CLUSTER/MEMBER`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberName {
    /// Its cluster, unless its name leaves no doubt.
    pub cluster: Option<ClusterId>,
    /// Its name.
    pub member: MemberId,
}

impl MemberName {
    /// Returns its cluster. The file names it, even where a request does not.
    pub(super) fn cluster(&self) -> Result<ClusterId, Failure> {
        self.cluster.clone().ok_or_else(|| Failure::usage(format!("{self} names no cluster")))
    }
}

impl FromStr for MemberName {
    type Err = quorate_attest::id::IdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (cluster, member) = text.split_once('/').map_or((None, text), |(a, b)| (Some(a), b));
        Ok(Self { cluster: cluster.map(str::parse).transpose()?, member: member.parse()? })
    }
}

impl fmt::Display for MemberName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cluster {
            Some(cluster) => write!(out, "{cluster}/{}", self.member),
            None => self.member.fmt(out),
        }
    }
}

/// The addresses of a new coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoordinatorRole {
    /// Its address for clients.
    pub client: HostPort,
    /// Its address for the other coordinators.
    pub peer: HostPort,
    /// The member whose host it shares.
    pub beside: Option<MemberName>,
}

/// The member of a new agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentRole {
    /// The member.
    pub member: MemberName,
    /// The member's client address, if it is new or has changed.
    pub address: Option<HostPort>,
    /// The agent's port for peer statements, if it is not the default.
    pub port: Option<u16>,
    /// The path of `quorate` on this host, for the gate.
    pub program: Option<String>,
}

/// The public keys of one role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Keys {
    /// The signing key, as it signs the request. The charter may give it another name and type.
    pub(super) signing: VerifierKey,
    /// The PKCS#10 request of the TLS key, as base64 of its DER.
    pub(super) tls: String,
}

/// The party that owns a request's keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartyRole {
    pub(super) name: Domain,
    /// The certificate of its TLS authority, in DER.
    pub(super) authority: Vec<u8>,
}

/// `quorate-join-request/v2`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub(super) network: NetworkName,
    pub(super) coordinator: Option<(CoordinatorRole, Keys)>,
    pub(super) agent: Option<(AgentRole, Keys)>,
    pub(super) operator: Option<(MemberId, Keys)>,
    pub(super) party: Option<PartyRole>,
    /// Whether the operator's key may only vote.
    pub(super) only_votes: bool,
    /// The digest of the text that was signed, if that is not today's.
    pub(super) stored_digest: Option<Digest>,
}

/// Verifies that each key of `request` has signed `signed`.
pub(super) fn check_signers<S: Statement>(
    signed: &Signed<S>,
    request: &Request,
) -> Result<(), String> {
    let keys: Vec<_> = request.keys().map(|(_, keys)| &keys.signing).collect();
    let signers = signed.verify_strict(Signatures::Verify, |line: &SignatureLine| {
        let mut keys = keys.iter().copied();
        keys.find(|key| key.id() == line.key_id && key.name().as_str() == line.name)
    });
    if signers.map_err(|error| chain(&error))?.len() != keys.len() {
        return Err("one of its keys has not signed it".to_owned());
    }
    Ok(())
}

impl Request {
    /// Parses a note, and verifies that each of its keys signed it.
    pub(super) fn verified(note: &[u8]) -> Result<Self, String> {
        if let Some(read) = legacy::join_request(note) {
            return read;
        }
        let signed = Signed::<Self>::parse(note).map_err(|error| chain(&error))?;
        check_signers(&signed, &signed.statement).map(|()| signed.statement)
    }

    /// Returns the digest by which the newcomer and the operators compare the request.
    pub fn fingerprint(&self) -> Digest {
        self.stored_digest.unwrap_or_else(|| self.digest())
    }

    /// Returns the party that it names.
    pub(crate) fn party(&self) -> Option<&Domain> {
        self.party.as_ref().map(|role| &role.name)
    }

    /// Returns the certificate of its party's TLS authority, in DER.
    pub(crate) fn authority(&self) -> Option<Vec<u8>> {
        self.party.as_ref().map(|role| role.authority.clone()).filter(|der| !der.is_empty())
    }

    /// Returns the certificate of its party's TLS authority, in PEM.
    pub fn authority_pem(&self) -> Option<String> {
        self.party.as_ref().map(|role| tls::certificate_pem(&role.authority))
    }

    /// Returns the network that it asks to join.
    pub fn network(&self) -> &NetworkName {
        &self.network
    }

    /// Returns whether it asks for an agent.
    pub fn has_agent(&self) -> bool {
        self.agent.is_some()
    }

    /// Returns the coordinator that it asks for.
    pub fn coordinator(&self) -> Option<&CoordinatorRole> {
        self.coordinator.as_ref().map(|(role, _)| role)
    }

    /// Returns the agent that it asks for.
    pub fn agent(&self) -> Option<&AgentRole> {
        self.agent.as_ref().map(|(role, _)| role)
    }

    /// Describes each requested role in a few words.
    pub fn roles(&self) -> Vec<String> {
        let coordinator = self.coordinator.iter().map(|(role, _)| match &role.beside {
            Some(member) => format!("coordinator at {} beside {member}", role.client),
            None => format!("coordinator at {}", role.client),
        });
        let agent = self.agent.iter().map(|(role, _)| match &role.address {
            Some(address) => format!("agent of {} at {address}", role.member),
            None => format!("agent of {}", role.member),
        });
        let rights = if self.only_votes { ", who may only vote" } else { "" };
        let operator = self.operator.iter().map(|(name, _)| format!("operator {name}{rights}"));
        let party = self.party().map(|name| format!("party {name}"));
        coordinator.chain(agent).chain(operator).chain(party).collect()
    }

    /// Returns the instance of the new agent's journal, so that operators can enrol it in advance.
    pub(super) fn journal(&self) -> JournalInstance {
        let digest = self.fingerprint();
        JournalInstance::from_bytes(std::array::from_fn(|at| digest.as_bytes()[at]))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = (Role, &Keys)> {
        let coordinator = self.coordinator.iter().map(|(_, keys)| (Role::Coordinator, keys));
        let agent = self.agent.iter().map(|(_, keys)| (Role::Agent, keys));
        coordinator.chain(agent).chain(self.operator.iter().map(|(_, keys)| (Role::Operator, keys)))
    }

    pub(super) fn write_roles(&self, writer: &mut TextWriter) {
        writer.line("network", &self.network);
        if let Some((CoordinatorRole { client, peer, beside }, keys)) = &self.coordinator {
            writer.line("coordinator", format!("{client} {peer} {}", or_dash(beside.as_ref())));
            keys.write(writer);
        }
        if let Some((AgentRole { member, address, port, program }, keys)) = &self.agent {
            let program = program.as_ref().map(|path| Base64::encode_string(path.as_bytes()));
            let [address, port, program] =
                [or_dash(address.as_ref()), or_dash(port.as_ref()), or_dash(program.as_ref())];
            writer.line("agent", format!("{member} {address} {port} {program}"));
            keys.write(writer);
        }
        if let Some((name, keys)) = &self.operator {
            writer.line("operator", name);
            keys.write(writer);
        }
    }

    pub(super) fn read_roles(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        let network = reader.value("network")?;
        let coordinator = with_keys(reader, "coordinator", |line| {
            let [client, peer, beside] = words(line)?;
            let (client, peer) = (client.parse().ok()?, peer.parse().ok()?);
            Some(CoordinatorRole { client, peer, beside: unless_dash(beside)? })
        })?;
        let agent = with_keys(reader, "agent", |line| {
            let [member, address, port, program] = words(line)?;
            let program = match program {
                "-" => None,
                encoded => Some(String::from_utf8(Base64::decode_vec(encoded).ok()?).ok()?),
            };
            let (address, port) = (unless_dash(address)?, unless_dash(port)?);
            Some(AgentRole { member: member.parse().ok()?, address, port, program })
        })?;
        let operator = with_keys(reader, "operator", |line| line.parse().ok())?;
        Ok(Self {
            network,
            coordinator,
            agent,
            operator,
            party: None,
            only_votes: false,
            stored_digest: None,
        })
    }
}

impl Statement for Request {
    const FIRST_LINE: &'static str = "quorate-join-request/v2";

    fn write(&self, writer: &mut TextWriter) {
        self.write_roles(writer);
        if self.only_votes {
            writer.line("rights", "vote");
        }
        if let Some(PartyRole { name, authority }) = &self.party {
            writer.line("party", name);
            for line in authority.chunks(AUTHORITY_LINE_BYTES) {
                writer.line("authority", Base64::encode_string(line));
            }
        }
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        let mut request = Self::read_roles(reader)?;
        request.only_votes =
            reader.optional_with("rights", |word| (word == "vote").then_some(()))?.is_some();
        if let Some(name) = reader.optional_with("party", |word| word.parse().ok())? {
            let lines: Vec<String> = reader.ordered("authority", AUTHORITY_LINES_MAX)?;
            // Lines that are not base64 fail the comparison with the canonical text.
            let authority = Base64::decode_vec(&lines.concat()).unwrap_or_default();
            request.party = Some(PartyRole { name, authority });
        }
        Ok(request)
    }
}

impl Keys {
    /// Pairs a signing key with a certificate request in PEM.
    pub(super) fn new(signing: VerifierKey, pem: &str) -> Self {
        Self { signing, tls: pem.lines().filter(|line| !line.starts_with("-----")).collect() }
    }

    /// Returns the certificate request in PEM.
    pub(super) fn pem(&self) -> String {
        let lines: Vec<_> = self.tls.as_bytes().chunks(64).map(String::from_utf8_lossy).collect();
        let lines = lines.join("\n");
        format!("-----BEGIN CERTIFICATE REQUEST-----\n{lines}\n-----END CERTIFICATE REQUEST-----\n")
    }

    fn write(&self, writer: &mut TextWriter) {
        writer.line("key", &self.signing).line("tls", &self.tls);
    }
}

/// Reads the line `key` if it comes next, and then its keys.
fn with_keys<'a, R>(
    reader: &mut TextReader<'a>,
    key: &'static str,
    read: impl Fn(&'a str) -> Option<R>,
) -> Result<Option<(R, Keys)>, TextError> {
    let Some(role) = reader.optional_with(key, read)? else { return Ok(None) };
    Ok(Some((role, Keys { signing: reader.value("key")?, tls: reader.value("tls")? })))
}

fn words<const N: usize>(line: &str) -> Option<[&str; N]> {
    line.split(' ').collect::<Vec<_>>().try_into().ok()
}

fn or_dash(value: Option<&impl fmt::Display>) -> String {
    value.map_or_else(|| "-".to_owned(), ToString::to_string)
}

fn unless_dash<V: FromStr>(word: &str) -> Option<Option<V>> {
    if word == "-" { Some(None) } else { word.parse().ok().map(Some) }
}
