//! The fields of a certificate that an operator needs to see.

use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use quorate_attest::id::Digest;
use x509_parser::prelude::{ASN1Time, FromDer, GeneralName, X509Certificate};

use crate::identity::{Identity, IdentityError};

/// The domain of the names that tell coordinators apart in a handshake.
const RESERVED_DOMAIN: &str = ".quorate.internal";

/// A summary of a certificate, which is not verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The subject's distinguished name.
    pub subject: String,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// The Quorate identity; `None` for an authority or a foreign certificate.
    pub identity: Option<Identity>,
    /// The host names and IP addresses, without a coordinator's internal name.
    pub hosts: Vec<String>,
    /// The start of the validity.
    pub not_before: SystemTime,
    /// The end of the validity.
    pub not_after: SystemTime,
    /// Whether it may sign certificates.
    pub is_authority: bool,
    /// The SHA-256 of the DER encoding.
    pub fingerprint: Digest,
}

impl CertificateInfo {
    /// Reads a DER certificate.
    ///
    /// # Errors
    /// [`IdentityError::NotX509`].
    pub fn of(der: &[u8]) -> Result<Self, IdentityError> {
        let (_, parsed) = X509Certificate::from_der(der).map_err(|_| IdentityError::NotX509)?;
        let names = parsed.subject_alternative_name().map_err(|_| IdentityError::NotX509)?;
        let names = names.map(|names| names.value.general_names.as_slice()).unwrap_or_default();
        Ok(Self {
            subject: parsed.subject().to_string(),
            issuer: parsed.issuer().to_string(),
            identity: Identity::of_certificate(der).ok(),
            hosts: names.iter().filter_map(host).filter(|host| !is_reserved(host)).collect(),
            not_before: time(parsed.validity().not_before),
            not_after: time(parsed.validity().not_after),
            is_authority: parsed.is_ca(),
            fingerprint: Digest::of(der),
        })
    }
}

/// Returns the host name or IP address that `name` holds, if any.
pub(crate) fn host(name: &GeneralName<'_>) -> Option<String> {
    if let GeneralName::DNSName(name) = name {
        return Some((*name).to_owned());
    }
    let GeneralName::IPAddress(bytes) = name else { return None };
    let address = <[u8; 4]>::try_from(*bytes)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
    address.ok().map(|address| address.to_string())
}

/// Returns whether `host` could be taken for a coordinator's internal name.
pub(crate) fn is_reserved(host: &str) -> bool {
    host.trim_end_matches('.').to_ascii_lowercase().ends_with(RESERVED_DOMAIN)
}

/// Converts a time. One before 1970 becomes 1970.
fn time(time: ASN1Time) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(time.timestamp()).unwrap_or(0))
}
