//! Certificate signing requests (PKCS#10), so that a private key never leaves its host.

use std::net::IpAddr;

use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType, SubjectPublicKeyInfo,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateSigningRequestDer, DnsName, PrivateKeyDer};
use thiserror::Error;
use x509_parser::prelude::{
    FromDer, GeneralName, ParsedExtension, X509Certificate, X509CertificationRequest,
};
use zeroize::Zeroizing;

use crate::file;
use crate::identity::{Identity, IdentityError, Role};
use crate::tls::{AGENT_DNS_NAME, coordinator_dns_name, info};

/// The longest common name that X.509 allows. Other authorities refuse a request with a longer one.
const COMMON_NAME_MAX: usize = 64;

/// A request that cannot be created or is not acceptable.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum RequestError {
    /// The text is not a PKCS#10 request.
    #[error("this is not a certificate request in PEM; create one with `quorate tls renew DIR`")]
    NotARequest,
    /// The request was not signed by the key that it names.
    #[error("the request's signature is wrong, so it was changed or damaged; send it again")]
    Signature,
    #[error(
        "the key is not an unencrypted PKCS#8 key for P-256, P-384, Ed25519 or RSA; create a new \
         one with --new-key"
    )]
    Key,
    /// The request has no single Quorate identity.
    #[error("the request names no usable identity: {0}")]
    Identity(#[from] IdentityError),
    /// A host is malformed, a wildcard, or another coordinator's internal name.
    #[error(
        "{host:?} cannot be a host in a certificate; use an IP address or a host name without a \
         port or wildcard, outside quorate.internal"
    )]
    Host { host: String },
    #[error("cannot create the request")]
    Rcgen(#[from] rcgen::Error),
}

/// A request for a certificate, whose signature and names have been checked.
#[derive(Debug)]
pub struct Request {
    identity: Identity,
    hosts: Vec<String>,
    public_key: SubjectPublicKeyInfo,
    pem: String,
}

/// Generates a TLS key (P-256) and returns it as PKCS#8 PEM.
pub fn generate_key() -> Result<Zeroizing<String>, RequestError> {
    Ok(Zeroizing::new(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?.serialize_pem()))
}

impl Request {
    /// Creates a request for `identity` on `hosts`, signed by `key`.
    ///
    /// # Errors
    /// The key or a host cannot be used.
    pub fn new(
        identity: &Identity,
        hosts: &[String],
        key: &PrivateKeyDer<'_>,
    ) -> Result<Self, RequestError> {
        let key = KeyPair::try_from(key).map_err(|_| RequestError::Key)?;
        let mut params = CertificateParams::default();
        (params.subject_alt_names, params.extended_key_usages) =
            extensions(identity, &checked(hosts.iter().cloned())?)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // The common name is only a label: the identity is the URI name.
        let label = identity.to_string();
        let label = if label.len() > COMMON_NAME_MAX { identity.role().as_str() } else { &label };
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, label);
        Self::parse(&params.serialize_request(&key)?.pem()?)
    }

    /// Parses a request in PEM, and checks its signature and names.
    pub fn parse(text: &str) -> Result<Self, RequestError> {
        let pem = file::tidy_pem(text.as_bytes());
        // Any other section could be a private key, which `pem` would pass on.
        if pem.matches("-----BEGIN").count() != 1 {
            return Err(RequestError::NotARequest);
        }
        let der = CertificateSigningRequestDer::from_pem_slice(pem.as_bytes())
            .map_err(|_| RequestError::NotARequest)?;
        let (_, parsed) =
            X509CertificationRequest::from_der(&der).map_err(|_| RequestError::NotARequest)?;
        let public_key =
            SubjectPublicKeyInfo::from_der(parsed.certification_request_info.subject_pki.raw)
                .map_err(|_| RequestError::Key)?;
        parsed.verify_signature().map_err(|_| RequestError::Signature)?;
        let (mut uris, mut hosts) = (Vec::new(), Vec::new());
        for extension in parsed.requested_extensions().into_iter().flatten() {
            let ParsedExtension::SubjectAlternativeName(names) = extension else { continue };
            for name in &names.general_names {
                if let GeneralName::URI(uri) = name {
                    uris.push(*uri);
                }
                hosts.extend(info::host(name));
            }
        }
        let identity: Identity = match uris.as_slice() {
            [] => Err(IdentityError::NoUriName),
            [uri] => uri.parse(),
            several => Err(IdentityError::SeveralUriNames { count: several.len() }),
        }?;
        let internal = internal_name(&identity);
        let hosts = checked(hosts.into_iter().filter(|host| Some(host) != internal.as_ref()))?;
        Ok(Self { identity, hosts, public_key, pem: pem.as_str().to_owned() })
    }

    /// Returns a request for the same key under names that the issuer has chosen. [`Self::pem`]
    /// stays the text that was received.
    pub fn renamed(self, identity: Identity, hosts: &[String]) -> Result<Self, RequestError> {
        Ok(Self { identity, hosts: checked(hosts.iter().cloned())?, ..self })
    }

    /// Returns the requested identity.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the requested host names and IP addresses.
    #[must_use]
    pub fn hosts(&self) -> &[String] {
        &self.hosts
    }

    /// Returns the request in PEM.
    #[must_use]
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Returns whether the DER `certificate` is for the requested key.
    #[must_use]
    pub fn has_key_of(&self, certificate: &[u8]) -> bool {
        X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| {
            parsed.public_key().raw
                == rcgen::PublicKeyData::subject_public_key_info(&self.public_key)
        })
    }

    pub(super) const fn public_key(&self) -> &SubjectPublicKeyInfo {
        &self.public_key
    }
}

/// Validates and normalises hosts, and drops repetitions.
fn checked(hosts: impl Iterator<Item = String>) -> Result<Vec<String>, RequestError> {
    let mut all = Vec::new();
    for host in hosts {
        let normal = match host.parse::<IpAddr>() {
            Ok(address) => address.to_string(),
            // A reserved name would let its holder answer in a coordinator's place.
            Err(_) if DnsName::try_from(host.as_str()).is_err() || info::is_reserved(&host) => {
                return Err(RequestError::Host { host });
            }
            Err(_) => host.trim_end_matches('.').to_ascii_lowercase(),
        };
        if !all.contains(&normal) {
            all.push(normal);
        }
    }
    Ok(all)
}

/// Returns the reserved DNS name of a coordinator or an agent. No other role runs a TLS server.
fn internal_name(identity: &Identity) -> Option<String> {
    let agent = || (identity.role() == Role::Agent).then(|| AGENT_DNS_NAME.to_owned());
    identity.node_id().map(coordinator_dns_name).or_else(agent)
}

/// Returns the names and usages of a certificate.
pub(super) fn extensions(
    identity: &Identity,
    hosts: &[String],
) -> Result<(Vec<SanType>, Vec<ExtendedKeyUsagePurpose>), rcgen::Error> {
    let mut names = vec![SanType::URI(identity.uri().try_into()?)];
    let mut usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if let Some(name) = internal_name(identity) {
        names.push(SanType::DnsName(name.try_into()?));
        usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    for host in hosts {
        names.push(match host.parse() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(host.as_str().try_into()?),
        });
    }
    Ok((names, usages))
}
