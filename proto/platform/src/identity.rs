//! TLS identities: the single URI name of a verified certificate.
//!
//! The form is `spiffe://<network>/quorate/<role>/<id>`; the common name is ignored. A certificate
//! only grants access to methods. Authority comes from signed statements.

use std::str::FromStr;

use quorate_attest::id::{IdError, KeyName, NetworkName};
use thiserror::Error;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

const SCHEME: &str = "spiffe://";
const PRODUCT: &str = "quorate";

/// The role of a TLS identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}", self.as_str())]
pub enum Role {
    /// A replica of the decision state: Raft and the exchange of cosignatures.
    Coordinator,
    /// The process beside a guarded member.
    Agent,
    /// A human operator.
    Operator,
    /// Reads only.
    Reader,
    /// The alert webhook only.
    Alertmanager,
}

impl Role {
    /// Every role.
    pub const ALL: [Self; 5] =
        [Self::Coordinator, Self::Agent, Self::Operator, Self::Reader, Self::Alertmanager];

    /// Returns the role as it appears in names.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Coordinator => "coordinator",
            Self::Agent => "agent",
            Self::Operator => "operator",
            Self::Reader => "reader",
            Self::Alertmanager => "alertmanager",
        }
    }
}

impl FromStr for Role {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        Self::ALL
            .into_iter()
            .find(|role| role.as_str() == text)
            .ok_or_else(|| IdentityError::UnknownRole { role: text.to_owned() })
    }
}

/// A certificate or URI without a valid Quorate identity.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum IdentityError {
    #[error("the certificate is not X.509")]
    NotX509,
    /// No URI among its names; the common name does not count.
    #[error("the certificate has no URI name")]
    NoUriName,
    #[error("the certificate has {count} URI names, exactly one is allowed")]
    SeveralUriNames { count: usize },
    /// Not of the form `spiffe://<network>/quorate/<role>/<id>`.
    #[error("`{uri}` is not spiffe://NETWORK/quorate/ROLE/ID")]
    Shape { uri: String },
    /// A role that this version does not know.
    #[error("`{role}` is not a role")]
    UnknownRole { role: String },
    #[error("`{id}` is not a Raft node id: expected a decimal number from 1")]
    NotANodeId { id: String },
    /// The network or id has characters that no key name may have.
    #[error("the name is not allowed: {0}")]
    Name(#[from] IdError),
    #[error("the certificate belongs to network `{have}`, not `{want}`")]
    ForeignNetwork { have: NetworkName, want: NetworkName },
}

/// A TLS identity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{network}/{role}/{id}")]
pub struct Identity {
    network: NetworkName,
    role: Role,
    id: String,
}

impl Identity {
    /// Creates an identity.
    ///
    /// # Errors
    /// The id is not a label, or a coordinator's id is not a Raft node id.
    pub fn new(
        network: NetworkName,
        role: Role,
        id: impl Into<String>,
    ) -> Result<Self, IdentityError> {
        let id = id.into();
        // Every id is a label, and the whole must fit a key name.
        quorate_attest::id::MemberId::new(id.as_str())?;
        KeyName::new(format!("{network}/{role}/{id}"))?;
        if role == Role::Coordinator && node_id(&id).is_none() {
            return Err(IdentityError::NotANodeId { id });
        }
        Ok(Self { network, role, id })
    }

    /// Creates a coordinator's identity.
    ///
    /// # Errors
    /// `node_id` is 0.
    pub fn coordinator(network: NetworkName, node_id: u64) -> Result<Self, IdentityError> {
        Self::new(network, Role::Coordinator, node_id.to_string())
    }

    /// Returns the deployment.
    #[must_use]
    pub const fn network(&self) -> &NetworkName {
        &self.network
    }

    /// Returns the role.
    #[must_use]
    pub const fn role(&self) -> Role {
        self.role
    }

    /// Its id within role and network.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the Raft node id; `None` for other roles than coordinator.
    #[must_use]
    pub fn node_id(&self) -> Option<u64> {
        match self.role {
            Role::Coordinator => node_id(&self.id),
            Role::Agent | Role::Operator | Role::Reader | Role::Alertmanager => None,
        }
    }

    /// Returns the name of its signing key in the charter.
    #[must_use]
    pub fn key_name(&self) -> KeyName {
        KeyName::new(format!("{}/{}/{}", self.network, self.role, self.id))
            .expect("checked when the identity was made")
    }

    /// Returns the URI name of its certificate.
    #[must_use]
    pub fn uri(&self) -> String {
        format!("{SCHEME}{}/{PRODUCT}/{}/{}", self.network, self.role, self.id)
    }

    /// Reads the identity of a DER certificate, which the caller must have verified.
    ///
    /// # Errors
    /// It does not have exactly one URI name, or that name is not a Quorate identity.
    pub fn of_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        let (rest, certificate) =
            X509Certificate::from_der(der).map_err(|_| IdentityError::NotX509)?;
        if !rest.is_empty() {
            return Err(IdentityError::NotX509);
        }
        let names = certificate
            .subject_alternative_name()
            .map_err(|_| IdentityError::NotX509)?
            .ok_or(IdentityError::NoUriName)?;
        let uris: Vec<&str> = names
            .value
            .general_names
            .iter()
            .filter_map(|name| if let GeneralName::URI(uri) = name { Some(*uri) } else { None })
            .collect();
        match uris.as_slice() {
            [] => Err(IdentityError::NoUriName),
            [uri] => uri.parse(),
            several => Err(IdentityError::SeveralUriNames { count: several.len() }),
        }
    }

    /// Refuses an identity of another deployment.
    ///
    /// # Errors
    /// [`IdentityError::ForeignNetwork`].
    pub fn in_network(self, network: &NetworkName) -> Result<Self, IdentityError> {
        if self.network == *network {
            Ok(self)
        } else {
            Err(IdentityError::ForeignNetwork { have: self.network, want: network.clone() })
        }
    }
}

impl FromStr for Identity {
    type Err = IdentityError;

    fn from_str(uri: &str) -> Result<Self, IdentityError> {
        let shape = || IdentityError::Shape { uri: uri.chars().take(256).collect() };
        let path = uri.strip_prefix(SCHEME).ok_or_else(shape)?;
        // From the right: a network may have several parts, role and id never.
        let mut parts = path.rsplitn(4, '/');
        let (Some(id), Some(role), Some(PRODUCT), Some(network)) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(shape());
        };
        Self::new(NetworkName::new(network)?, role.parse()?, id)
    }
}

/// A Raft node id: decimal, from 1, without leading zeros.
fn node_id(id: &str) -> Option<u64> {
    id.parse().ok().filter(|&node: &u64| node >= 1 && node.to_string() == id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_maps_to_its_uri_and_key_name() {
        let uri = "spiffe://quorate.example/testnet/quorate/coordinator/3";
        let identity: Identity = uri.parse().unwrap();
        assert_eq!(identity.uri(), uri);
        assert_eq!(identity.node_id(), Some(3));
        assert_eq!(identity.key_name().as_str(), "quorate.example/testnet/coordinator/3");
        let agent: Identity = "spiffe://q/quorate/agent/n4".parse().unwrap();
        assert_eq!((agent.role(), agent.id(), agent.node_id()), (Role::Agent, "n4", None));
    }

    #[test]
    fn a_malformed_identity_uri_is_refused() {
        for uri in [
            "",
            "https://q/quorate/agent/n4",
            "spiffe://q/agent/n4",
            "spiffe://quorate/agent/n4",
            "spiffe:///quorate/agent/n4",
            "spiffe://q/quorate/agent/",
            "spiffe://q/quorate/agent/N4",
            "spiffe://q/quorate/agent/n4/",
            "spiffe://q/quorate/root/n4",
            "spiffe://q/quorate/coordinator/0",
            "spiffe://q/quorate/coordinator/03",
            "spiffe://q/quorate/coordinator/n4",
            "spiffe://q q/quorate/agent/n4",
        ] {
            assert!(uri.parse::<Identity>().is_err(), "{uri}");
        }
    }
}
