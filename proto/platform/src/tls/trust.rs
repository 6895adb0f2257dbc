//! Verification of peers against the authorities that are trusted at the time of the handshake.

use std::io;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::pins::Pins;
use super::renewal::Resolver;
use super::{coordinator_server_name, provider};
use crate::identity::Identity;

/// The check of an open connection's client, which is repeated whenever the charter has changed.
#[derive(Debug, Clone)]
pub struct PeerCheck {
    verifier: Arc<Verifier>,
    /// The pins under which the client was last accepted.
    passed: Option<Arc<Pins>>,
}

impl PeerCheck {
    pub(super) fn new(resolver: Arc<Resolver>) -> Self {
        Self { verifier: Arc::new(Verifier { resolver, is_mandatory: true }), passed: None }
    }

    /// Checks the certificates that the client has sent in its handshake.
    ///
    /// # Errors
    /// The charter no longer pins their authority for the client's name.
    pub fn check(&mut self, chain: &[CertificateDer<'_>]) -> io::Result<()> {
        let pins = self.verifier.resolver.pins();
        if !pins.apply() || self.passed.as_ref().is_some_and(|it| Arc::ptr_eq(it, &pins)) {
            return Ok(());
        }
        if let Some((own, intermediates)) = chain.split_first() {
            let verified = self.verifier.verify_client_cert(own, intermediates, UnixTime::now());
            verified.map_err(|why| io::Error::new(io::ErrorKind::PermissionDenied, why))?;
        }
        self.passed = Some(pins);
        Ok(())
    }
}

fn identity_of(certificate: &CertificateDer<'_>) -> Result<Identity, Error> {
    Identity::of_certificate(certificate).map_err(|why| Error::General(why.to_string()))
}

fn is_other_issuer(error: &Error) -> bool {
    use CertificateError::{BadSignature, UnknownIssuer};
    matches!(error, Error::InvalidCertificate(UnknownIssuer | BadSignature))
}

/// Passes every check to webpki, with the newest authorities that may issue the peer's name.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) resolver: Arc<Resolver>,
    /// Whether a server refuses clients without a certificate.
    pub(super) is_mandatory: bool,
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    /// Sends no hints, because rustls borrows them and the authorities may change.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let (credentials, pins) = (self.resolver.newest(), self.resolver.pins());
        if !pins.apply() {
            return credentials.clients.verify_client_cert(own, intermediates, now);
        }
        let roots = pins.roots(&identity_of(own)?, &credentials.roots, intermediates);
        // The builder refuses an empty set.
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider()).build();
        let verifier = verifier.map_err(|_| CertificateError::UnknownIssuer)?;
        verifier.verify_client_cert(own, intermediates, now).map_err(|why| {
            // The authorities of one network share a name, so a wrong one shows as a bad signature.
            if is_other_issuer(&why) { CertificateError::UnknownIssuer.into() } else { why }
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.resolver.newest().clients.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.resolver.newest().clients.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.resolver.newest().clients.supported_verify_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (credentials, pins) = (self.resolver.newest(), self.resolver.pins());
        if !pins.apply() {
            return credentials.servers.verify_server_cert(own, intermediates, name, ocsp, now);
        }
        let identity = identity_of(own)?;
        // A party could add another coordinator's DNS name to a certificate of its own.
        if identity.node_id().map(coordinator_server_name).is_none_or(|own| own != name.to_owned())
        {
            return Err(Error::General(format!("the server is {identity}")));
        }
        let not_pinned = || {
            Error::General(format!(
                "the certificate of {identity} is not from the authority that the charter pins for \
                 its party; if an amendment has changed that, pin the newer charter here"
            ))
        };
        let roots = pins.roots(&identity, &credentials.roots, intermediates);
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
        let verifier = verifier.map_err(|_| not_pinned())?;
        let verified = verifier.verify_server_cert(own, intermediates, name, ocsp, now);
        verified.map_err(|why| if is_other_issuer(&why) { not_pinned() } else { why })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.resolver.newest().servers.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.resolver.newest().servers.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.resolver.newest().servers.supported_verify_schemes()
    }
}
