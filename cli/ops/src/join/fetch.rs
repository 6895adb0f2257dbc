//! The connection of a new host that has neither a certificate nor the deployment's authority.
//!
//! Its command pins the coordinator's TLS key, so that nobody else learns its ticket or its grant. The
//! coordinator vouches for nothing: the host verifies the operators' signatures on the grant.

use std::io;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_attest::id::{Digest, NetworkName};
use quorate_platform::identity::{Identity, Role};
use quorate_platform::tls::{CheckedServer, coordinator_server_name};
use quorate_platform::{blocking, key_file, pace};
use quorate_proto::client::{Client, ClientOptions, Endpoint, Transport};
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, ClientConnection, Error};
use zeroize::Zeroizing;

use super::keys::key_name;
use crate::deployment::HostPort;
use crate::door;
use crate::failure::{Failure, chain};
use crate::session::Session;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Asks each of `coordinators` for the letter of `ticket`. They vouch for nothing, so any may answer.
pub(super) async fn grants(
    coordinators: &[HostPort],
    network: &NetworkName,
    ticket: &Digest,
) -> Vec<Vec<u8>> {
    let ask = async |address: &HostPort| {
        let config = door::unauthenticated(b"h2").ok()?;
        // The file does not have the coordinators' ids.
        let stream = door::connect(address, Arc::clone(&config)).await.ok()?;
        let certificate = stream.get_ref().1.peer_certificates()?.first()?;
        let id = Identity::of_certificate(certificate).ok()?.node_id()?;
        let transport = Transport::Tls { config, network: network.clone() };
        let client = client(&[Endpoint { id, address: address.to_string() }], &transport).ok()?;
        client.fetch_grant(id, ticket.as_bytes().to_vec()).await.ok()?
    };
    join_all(coordinators.iter().map(ask)).await.into_iter().flatten().collect()
}

/// Derives the secret that fetches a grant from the agent's key in `directory`.
pub(crate) fn ticket(directory: &Path) -> Result<Vec<u8>, Failure> {
    let key = key_file::load(&directory.join(Role::Agent.as_str()).join(key_name(Role::Agent)))?;
    let text = Zeroizing::new(["quorate-join-ticket/v1\n", key.to_pem().as_str()].concat());
    Ok(Digest::of(text.as_bytes()).as_bytes().to_vec())
}

/// Returns the digest of the public key in a certificate. A renewal keeps it.
fn key_of(certificate: &CertificateDer<'_>) -> Result<Digest, Error> {
    Ok(Digest::of(ParsedCertificate::try_from(certificate)?.subject_public_key_info().as_ref()))
}

/// Returns the digest of a coordinator's TLS key, which the operator's authorities have certified.
pub(crate) async fn server_key(session: &Session, endpoint: &Endpoint) -> Result<Digest, Failure> {
    let failed = |why: String| {
        Failure::unverified(format!(
            "cannot read the TLS key of coordinator {}: {why}",
            endpoint.id
        ))
    };
    let material = session.material()?.ok_or_else(|| failed("it has none".to_owned()))?;
    let config = material.client_config().map_err(|why| failed(chain(&why)))?;
    let endpoint = endpoint.clone();
    let read = blocking::run(move || handshake(config, &endpoint)).await;
    read.unwrap_or_else(|why| Err(why.into())).map_err(|why| failed(chain(&why)))
}

/// Connects to `endpoint`, and returns the key of the certificate that `config` has accepted.
fn handshake(config: Arc<ClientConfig>, endpoint: &Endpoint) -> io::Result<Digest> {
    let limit = pace::extend(ANSWER_WITHIN);
    let mut connected = Err(io::Error::other("its name has no address"));
    for address in endpoint.address.to_socket_addrs()? {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&address, limit));
    }
    let mut stream = connected?;
    stream.set_read_timeout(Some(limit))?;
    let name = coordinator_server_name(endpoint.id);
    let mut connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
    while connection.is_handshaking() {
        connection.complete_io(&mut stream)?;
    }
    let certificate = connection.peer_certificates().and_then(<[_]>::first);
    certificate.map_or(Err(Error::NoCertificatesPresented), key_of).map_err(io::Error::other)
}

/// Returns a client of `endpoints` that shows no certificate, and trusts only the TLS keys `keys`.
pub(crate) fn anonymous(
    endpoints: &[Endpoint],
    keys: &[Digest],
    network: &NetworkName,
) -> Result<Client, Failure> {
    let keys = keys.to_vec();
    let verifier = CheckedServer(Box::new(move |certificate, _, _| {
        let other = || Error::General("its TLS key is not that of --server-key".to_owned());
        keys.contains(&key_of(certificate)?).ok_or_else(other)
    }));
    let mut config = ClientConfig::builder_with_provider(quorate_platform::tls::provider())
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
