//! Replacement of a running daemon's certificate, key and trusted authorities.
//!
//! A replacement applies to later handshakes. Open connections stay open.

#![expect(clippy::disallowed_types, reason = "rustls asks for the certificate synchronously")]

use std::path::Path;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::SystemTime;

use rustls::client::danger::ServerCertVerifier as _;
use rustls::client::{ResolvesClientCert, WebPkiServerVerifier};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, SignatureScheme};
use thiserror::Error;

use super::pins::{self, Pins};
use super::{TlsError, TlsMaterial, coordinator_server_name, provider};

/// The credentials that have replaced the first ones, if any. Clones of a [`TlsMaterial`] share them.
pub(super) type RenewedCredentials = Arc<RwLock<Option<Arc<Credentials>>>>;

/// The pins of the newest charter. Clones of a [`TlsMaterial`] share them.
pub(super) type SharedPins = Arc<RwLock<Arc<Pins>>>;

/// Replaces the pins if they change, which makes every open connection check its peer again.
pub(super) fn update(pins: &SharedPins, next: impl FnOnce(&Pins) -> Pins) {
    let mut pins = pins.write().unwrap_or_else(PoisonError::into_inner);
    let next = next(&pins);
    if **pins != next {
        *pins = Arc::new(next);
    }
}

/// A certificate with its key, and webpki's verifiers for the trusted authorities.
#[derive(Debug)]
pub(super) struct Credentials {
    key: Arc<CertifiedKey>,
    /// The same, with the issuing authority's certificate at the end of the chain.
    with_authority: OnceLock<Arc<CertifiedKey>>,
    authorities: Arc<[CertificateDer<'static>]>,
    pub(super) roots: Arc<RootCertStore>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
    pub(super) servers: Arc<WebPkiServerVerifier>,
}

impl Credentials {
    /// Returns the chain for a peer that knows only the digest of the authority's key.
    fn key_with_authority(&self) -> Option<Arc<CertifiedKey>> {
        if let Some(known) = self.with_authority.get() {
            return Some(Arc::clone(known));
        }
        let (own, intermediates) = self.key.cert.split_first()?;
        let has_issued = |authority: &&CertificateDer<'static>| {
            let roots = RootCertStore { roots: Vec::from_iter(pins::anchor(authority)) };
            let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider());
            let verifier = verifier.build();
            verifier
                .is_ok_and(|it| it.verify_client_cert(own, intermediates, UnixTime::now()).is_ok())
        };
        let authority = self.authorities.iter().find(has_issued)?;
        let mut key = CertifiedKey::clone(&self.key);
        if !key.cert.contains(authority) {
            key.cert.push(authority.clone());
        }
        Some(Arc::clone(self.with_authority.get_or_init(|| Arc::new(key))))
    }
}

/// The reason why peers would refuse a certificate.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum CertificateRefused {
    #[error(transparent)]
    Files(#[from] TlsError),
    /// The certificate has expired, is not valid yet, or comes from another authority.
    #[error(
        "peers would refuse tls.certificate: {0}; check its dates and this host's clock, and that \
         tls.ca signed it. `quorate tls renew` replaces it"
    )]
    Untrusted(rustls::Error),
    /// The certificate names another identity than the running daemon's.
    #[error("tls.certificate names {found}, but this daemon is {expected}; install its own one")]
    OtherIdentity { found: String, expected: String },
}

/// A checked certificate, key and set of authorities that are not in use yet.
#[derive(Debug)]
#[must_use]
pub struct Renewal {
    credentials: Arc<Credentials>,
    target: RenewedCredentials,
    authority_removed: bool,
}

impl Renewal {
    /// Returns whether an authority that is trusted now is missing from the new ones.
    #[must_use]
    pub const fn authority_removed(&self) -> bool {
        self.authority_removed
    }

    /// Uses the new files in every later handshake. Open connections are kept.
    pub fn apply(self) {
        *self.target.write().unwrap_or_else(PoisonError::into_inner) = Some(self.credentials);
    }
}

impl TlsMaterial {
    /// Checks that the key fits the certificate, and that the authorities accept it now.
    pub fn verify(&self) -> Result<(), CertificateRefused> {
        self.verify_at(SystemTime::now())
    }

    /// Checks as [`Self::verify`] does, at another time.
    pub fn verify_at(&self, time: SystemTime) -> Result<(), CertificateRefused> {
        let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let now = UnixTime::since_unix_epoch(since);
        let Credentials { key, clients, servers, .. } = self.credentials()?;
        let own = key.end_entity_cert().map_err(TlsError::from)?;
        let intermediates = key.cert.get(1..).unwrap_or_default();
        clients
            .verify_client_cert(own, intermediates, now)
            .map_err(CertificateRefused::Untrusted)?;
        if let Some(name) = self.identity.node_id().map(coordinator_server_name) {
            servers
                .verify_server_cert(own, intermediates, &name, &[], now)
                .map_err(CertificateRefused::Untrusted)?;
        }
        Ok(())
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
        new.verify()?;
        let in_use = self.resolver()?.newest();
        Ok(Renewal {
            credentials: Arc::new(new.credentials()?),
            target: Arc::clone(&self.renewed),
            authority_removed: in_use.roots.roots.iter().any(|it| !new.roots.roots.contains(it)),
        })
    }

    /// Returns whether the charter that this material follows rules out its own certificate.
    pub fn is_unpinned(&self) -> bool {
        let (Ok(mut check), chain) = (self.peer_check(), self.chain_in_use()) else { return false };
        check.check(&chain).is_err()
    }

    /// Returns the certificate chain that the next handshake presents.
    pub fn chain_in_use(&self) -> Vec<CertificateDer<'static>> {
        let renewed = self.renewed.read().unwrap_or_else(PoisonError::into_inner);
        renewed.as_ref().map_or(&self.chain, |newest| &newest.key.cert).clone()
    }

    /// Like [`Self::chain_in_use`], and with the certificate of its authority while it is valid.
    pub fn chain_to_authority(&self) -> Vec<CertificateDer<'static>> {
        let extended = self.resolver().ok().and_then(|it| it.newest().key_with_authority());
        extended.map_or_else(|| self.chain_in_use(), |key| key.cert.clone())
    }

    fn credentials(&self) -> Result<Credentials, TlsError> {
        let key = CertifiedKey::from_der(self.chain.clone(), self.key.clone_key(), &provider())?;
        let roots = || Arc::clone(&self.roots);
        Ok(Credentials {
            key: Arc::new(key),
            with_authority: OnceLock::new(),
            authorities: Arc::clone(&self.authorities),
            roots: roots(),
            clients: WebPkiClientVerifier::builder_with_provider(roots(), provider()).build()?,
            servers: WebPkiServerVerifier::builder_with_provider(roots(), provider()).build()?,
        })
    }

    pub(super) fn resolver(&self) -> Result<Arc<Resolver>, TlsError> {
        let first = Arc::new(self.credentials()?);
        let (renewed, pins) = (Arc::clone(&self.renewed), Arc::clone(&self.pins));
        Ok(Arc::new(Resolver { first, renewed, pins }))
    }
}

/// The source of the newest credentials for each handshake.
#[derive(Debug)]
pub(super) struct Resolver {
    first: Arc<Credentials>,
    renewed: RenewedCredentials,
    pins: SharedPins,
}

impl Resolver {
    pub(super) fn pins(&self) -> Arc<Pins> {
        Arc::clone(&self.pins.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn key(&self) -> Arc<CertifiedKey> {
        let newest = self.newest();
        let extended = self.pins().apply().then(|| newest.key_with_authority());
        extended.flatten().unwrap_or_else(|| Arc::clone(&newest.key))
    }

    pub(super) fn newest(&self) -> Arc<Credentials> {
        let renewed = self.renewed.read().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(renewed.as_ref().unwrap_or(&self.first))
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.key())
    }
}

impl ResolvesClientCert for Resolver {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.key())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
