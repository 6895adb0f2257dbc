//! The connection of a new host that has neither a certificate nor the deployment's authority.
//!
//! No coordinator vouches for anything: the host verifies the operators' signatures on the grant.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_attest::id::{Digest, NetworkName};
use quorate_platform::identity::Identity;
use quorate_proto::client::{Client, ClientOptions, Endpoint, Transport};

use crate::deployment::HostPort;
use crate::door;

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
        let endpoint = Endpoint { id, address: address.to_string() };
        let client = Client::new([endpoint], &transport, ClientOptions::default()).ok()?;
        client
            .with_deadline(ANSWER_WITHIN)
            .fetch_grant(id, ticket.as_bytes().to_vec())
            .await
            .ok()?
    };
    join_all(coordinators.iter().map(ask)).await.into_iter().flatten().collect()
}
