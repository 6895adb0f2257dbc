//! The certificate authority that `init` and `tls create-authority` create for a deployment.
//!
//! A deployment may use any other authority whose certificates carry the same names.

mod request;

use std::time::{Duration, SystemTime};

use quorate_attest::id::NetworkName;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroizing;

pub use self::request::{Request, RequestError, generate_key};
use crate::identity::Identity;
use crate::tls::{TlsError, TlsMaterial};

/// The clock skew tolerated when a new certificate is first used.
const BACKDATED: Duration = Duration::from_hours(1);

const AUTHORITY_VALIDITY: Duration = Duration::from_hours(3650 * 24);

/// The default validity of a certificate. The metric
/// `quorate_tls_certificate_not_after_timestamp_seconds` shows when a coordinator's expires.
pub const VALIDITY_DEFAULT: Duration = Duration::from_hours(365 * 24);

const COMMON_NAME: &str = "Quorate authority of ";

/// A failure to create a certificate.
#[derive(Debug, Error)]
pub enum AuthorityError {
    /// rcgen failed.
    #[error("cannot create the certificate")]
    Rcgen(#[from] rcgen::Error),
    /// The stored certificate is not a Quorate authority's.
    #[error("this is not the certificate of a Quorate authority")]
    NotAnAuthority,
}

/// A certificate authority with its key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
    certificate_pem: String,
    network: String,
}

/// A certificate with its key.
pub struct Issued {
    certificate_pem: String,
    key_pem: Zeroizing<String>,
    certificate: CertificateDer<'static>,
}

impl Authority {
    /// Creates an authority with a subject of its own, because OpenSSL and curl reject a chain
    /// whose authority and leaf have the same name.
    pub fn new(network: &NetworkName) -> Result<Self, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let params = authority_params(&format!("{COMMON_NAME}{network}"));
        let certificate = params.self_signed(&key)?;
        Ok(Self {
            certificate_pem: certificate.pem(),
            certificate: certificate.into(),
            issuer: Issuer::new(params, key),
            network: network.to_string(),
        })
    }

    /// Loads a stored authority.
    ///
    /// # Errors
    /// The texts are not a Quorate authority's certificate and key.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self, AuthorityError> {
        // The parser's own error may quote the key.
        let key = KeyPair::from_pem(key).map_err(|_| rcgen::Error::CouldNotParseKeyPair)?;
        let der = CertificateDer::from_pem_slice(certificate.as_bytes())
            .map_err(|_| AuthorityError::NotAnAuthority)?;
        let name = {
            let (_, parsed) =
                X509Certificate::from_der(&der).map_err(|_| AuthorityError::NotAnAuthority)?;
            if parsed.public_key().raw != rcgen::PublicKeyData::subject_public_key_info(&key) {
                return Err(AuthorityError::NotAnAuthority);
            }
            let subject = parsed.subject().iter_common_name().next();
            let name = subject.and_then(|name| name.as_str().ok());
            name.ok_or(AuthorityError::NotAnAuthority)?.to_owned()
        };
        let network = name.strip_prefix(COMMON_NAME).ok_or(AuthorityError::NotAnAuthority)?;
        Ok(Self {
            issuer: Issuer::new(authority_params(&name), key),
            certificate: der,
            certificate_pem: certificate.to_owned(),
            network: network.to_owned(),
        })
    }

    /// Returns the name of the network for which it was created.
    #[must_use]
    pub fn network(&self) -> &str {
        &self.network
    }

    /// Returns the authority's certificate in PEM, the content of `ca.pem`.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Returns the authority's key, PEM.
    #[must_use]
    pub fn key_pem(&self) -> Zeroizing<String> {
        Zeroizing::new(self.issuer.key().serialize_pem())
    }

    /// Returns the authority's certificate, DER.
    #[must_use]
    pub const fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// Issues a key and a certificate for `identity`, valid from now for `validity`.
    pub fn issue(&self, identity: &Identity, validity: Duration) -> Result<Issued, AuthorityError> {
        let (names, usages) = request::extensions(identity, &[])?;
        let until = SystemTime::now() + validity;
        self.issue_names(&identity.to_string(), names, usages, until)
    }

    /// Issues the certificate for a request, valid from now for `validity`, and returns it in PEM.
    ///
    /// Only the key, the identity and the hosts come from the request.
    pub fn sign(&self, request: &Request, validity: Duration) -> Result<String, AuthorityError> {
        let (names, usages) = request::extensions(request.identity(), request.hosts())?;
        let until = SystemTime::now() + validity;
        let params = leaf_params(&request.identity().to_string(), names, usages, until);
        Ok(params.signed_by(request.public_key(), &self.issuer)?.pem())
    }

    /// Issues a certificate with arbitrary names and expiry, for tests of rejection.
    pub fn issue_names(
        &self,
        common_name: &str,
        names: Vec<SanType>,
        usages: Vec<ExtendedKeyUsagePurpose>,
        until: SystemTime,
    ) -> Result<Issued, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let params = leaf_params(common_name, names, usages, until);
        let certificate = params.signed_by(&key, &self.issuer)?;
        Ok(Issued {
            certificate_pem: certificate.pem(),
            key_pem: Zeroizing::new(key.serialize_pem()),
            certificate: certificate.into(),
        })
    }

    /// Issues a certificate and returns it as TLS material, for the demo and tests.
    pub fn material(&self, identity: &Identity) -> Result<TlsMaterial, TlsError> {
        let issued = self
            .issue(identity, VALIDITY_DEFAULT)
            .map_err(|_| TlsError::Rustls(rustls::Error::General("rcgen refused".to_owned())))?;
        issued.material(self.certificate())
    }
}

impl Issued {
    /// Returns the certificate, PEM.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Returns the key, PKCS#8 PEM.
    #[must_use]
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// Converts it to TLS material that trusts `authority`.
    ///
    /// # Errors
    /// The certificate names no identity.
    pub fn material(&self, authority: &CertificateDer<'static>) -> Result<TlsMaterial, TlsError> {
        let key = PrivateKeyDer::from_pem_slice(self.key_pem.as_bytes())
            .map_err(|_| TlsError::NoKey { path: "memory".into() })?;
        TlsMaterial::new(vec![self.certificate.clone()], key, std::slice::from_ref(authority))
    }
}

fn authority_params(common_name: &str) -> CertificateParams {
    let mut params = named_params(common_name, SystemTime::now() + AUTHORITY_VALIDITY);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn leaf_params(
    common_name: &str,
    names: Vec<SanType>,
    usages: Vec<ExtendedKeyUsagePurpose>,
    until: SystemTime,
) -> CertificateParams {
    let mut params = named_params(common_name, until);
    params.subject_alt_names = names;
    params.extended_key_usages = usages;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    // The default is derived from the key, which a renewal keeps.
    params.serial_number = Some(uuid::Uuid::new_v4().as_bytes().to_vec().into());
    params
}

fn named_params(common_name: &str, until: SystemTime) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.not_before = (SystemTime::now() - BACKDATED).into();
    params.not_after = until.into();
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, common_name);
    params.distinguished_name = subject;
    params
}
