//! Replacement of a running daemon's certificate and key.
//!
//! The trusted authorities are never replaced: open connections would outlive the removal of one.

#![expect(clippy::disallowed_types, reason = "rustls asks for the certificate synchronously")]

use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::UnixTime;
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use thiserror::Error;

use super::{TlsError, TlsMaterial, provider};

/// The certificate that has replaced the first one, if any. Clones of a [`TlsMaterial`] share it.
pub(super) type Renewed = Arc<RwLock<Option<Arc<CertifiedKey>>>>;

/// The reason why peers would refuse a certificate.
#[derive(Debug, Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum CertificateRefused {
    /// The files are unusable.
    #[error(transparent)]
    Files(#[from] TlsError),
    /// The certificate has expired, is not valid yet, or comes from another authority.
    #[error(
        "peers would refuse tls.certificate: {0}; check its dates and this host's clock, and that \
         tls.ca signed it. A running daemon trusts the tls.ca that it started with"
    )]
    Untrusted(rustls::Error),
    /// The certificate names another identity than the running daemon's.
    #[error("tls.certificate names {found}, but this daemon is {expected}; install its own one")]
    OtherIdentity { found: String, expected: String },
}

/// A checked certificate and key that are not in use yet.
#[derive(Debug)]
#[must_use]
pub struct Renewal {
    key: Arc<CertifiedKey>,
    target: Renewed,
    authority_changed: bool,
}

impl Renewal {
    /// Returns whether the authority file differs from the one in use, which needs a restart.
    #[must_use]
    pub const fn authority_changed(&self) -> bool {
        self.authority_changed
    }

    /// Presents the new certificate in every later handshake. Open connections are kept.
    pub fn apply(self) {
        *self.target.write().unwrap_or_else(PoisonError::into_inner) = Some(self.key);
    }
}

impl TlsMaterial {
    /// Checks that the key fits the certificate, and that the authority accepts it now.
    ///
    /// # Errors
    /// [`CertificateRefused`].
    pub fn verify(&self) -> Result<(), CertificateRefused> {
        self.accept(self).map(drop)
    }

    /// Reads the three files again and checks that they can replace the ones in use.
    ///
    /// # Errors
    /// [`CertificateRefused`]. Nothing has changed.
    pub fn renewal(
        &self,
        certificate: &Path,
        key: &Path,
        authority: &Path,
    ) -> Result<Renewal, CertificateRefused> {
        let new = Self::load(certificate, key, authority)?;
        if new.identity != self.identity {
            let (found, expected) = (new.identity.to_string(), self.identity.to_string());
            return Err(CertificateRefused::OtherIdentity { found, expected });
        }
        Ok(Renewal {
            key: self.accept(&new)?,
            target: Arc::clone(&self.renewed),
            authority_changed: new.roots.roots != self.roots.roots,
        })
    }

    /// Verifies the certificate of `other` against this material's authority.
    fn accept(&self, other: &Self) -> Result<Arc<CertifiedKey>, CertificateRefused> {
        let key = other.certified_key()?;
        let roots = Arc::clone(&self.roots);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
        let verifier = verifier.build().map_err(TlsError::from)?;
        let own = key.end_entity_cert().map_err(TlsError::from)?;
        verifier
            .verify_client_cert(own, key.cert.get(1..).unwrap_or_default(), UnixTime::now())
            .map_err(CertificateRefused::Untrusted)?;
        Ok(key)
    }

    fn certified_key(&self) -> Result<Arc<CertifiedKey>, TlsError> {
        Ok(Arc::new(CertifiedKey::from_der(self.chain.clone(), self.key.clone_key(), &provider())?))
    }

    pub(super) fn resolver(&self) -> Result<Arc<Resolver>, TlsError> {
        Ok(Arc::new(Resolver { first: self.certified_key()?, renewed: Arc::clone(&self.renewed) }))
    }
}

/// The source of the newest certificate for each handshake.
#[derive(Debug)]
pub(super) struct Resolver {
    first: Arc<CertifiedKey>,
    renewed: Renewed,
}

impl Resolver {
    fn newest(&self) -> Arc<CertifiedKey> {
        let renewed = self.renewed.read().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(renewed.as_ref().unwrap_or(&self.first))
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.newest())
    }
}

impl ResolvesClientCert for Resolver {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.newest())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
