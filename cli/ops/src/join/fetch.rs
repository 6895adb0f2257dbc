//! The connection of a new host that has neither a certificate nor the deployment's authority.
//!
//! Anybody could answer on it. It therefore carries only the grant, which is signed and no secret.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{Digest, NetworkName};
use quorate_proto::client::{Client, ClientOptions, Endpoint, Transport};
use quorate_proto::identity::Role;
use quorate_proto::key_file;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use zeroize::Zeroizing;

use super::keys::key_name;
use crate::failure::{Failure, chain};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Derives the secret that fetches a grant from the agent's key in `directory`.
pub(crate) fn ticket(directory: &Path) -> Result<Vec<u8>, Failure> {
    let key = key_file::load(&directory.join(Role::Agent.as_str()).join(key_name(Role::Agent)))?;
    let text = Zeroizing::new(["quorate-join-ticket/v1\n", key.to_pem().as_str()].concat());
    Ok(Digest::of(text.as_bytes()).as_bytes().to_vec())
}

/// Returns a client of `endpoints` that shows no certificate and knows no authority.
pub(crate) fn anonymous(endpoints: &[Endpoint], network: &NetworkName) -> Result<Client, Failure> {
    let provider = Arc::new(ring::default_provider());
    let verifier = AnyAuthority(provider.signature_verification_algorithms);
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| Failure::usage(chain(&error)))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    client(endpoints, &Transport::Tls { config: Arc::new(config), network: network.clone() })
}

pub(super) fn client(endpoints: &[Endpoint], transport: &Transport) -> Result<Client, Failure> {
    let client = Client::new(endpoints.iter().cloned(), transport, ClientOptions::default());
    Ok(client
        .map_err(|error| Failure::usage(format!("--from: {error}")))?
        .with_deadline(ANSWER_WITHIN))
}

#[derive(Debug)]
struct AnyAuthority(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyAuthority {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("TLS 1.2 is not offered".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
