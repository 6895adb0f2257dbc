//! With parties, an authority issues only its own party's names. Real handshakes over a pipe.

use std::io;
use std::time::{Duration, SystemTime};

use quorate_attest::charter::Charter;
use quorate_attest::id::Digest;
use quorate_platform::authority::Authority;
use quorate_platform::identity::{Identity, Role};
use quorate_platform::tls::{
    ClientAuth, TlsMaterial, authority_digest, coordinator_dns_name, coordinator_server_name,
};
use rcgen::{ExtendedKeyUsagePurpose, PublicKeyData as _, SanType};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::common::world::{NETWORK, World};
use crate::consent::name_parties;

/// The parties a, b and c. Each host has only its own authority in `ca.pem`.
struct Parties {
    charter: Charter,
    authorities: [Authority; 3],
}

fn authority() -> Authority {
    Authority::new(&NETWORK.parse().expect("a network")).expect("an authority")
}

fn identity(role: Role, id: &str) -> Identity {
    Identity::new(NETWORK.parse().expect("a network"), role, id).expect("an identity")
}

fn pin(charter: &mut Charter, party: &str, authority: &Authority) {
    let digest = authority_digest(authority.certificate()).expect("a certificate");
    charter.set_authority(&party.parse().expect("a party"), digest).expect("a short name");
}

impl Parties {
    fn new() -> Self {
        let mut charter = World::new().charter.statement;
        name_parties(&mut charter);
        let authorities = [(); 3].map(|()| authority());
        for (party, authority) in ["a", "b", "c"].into_iter().zip(&authorities) {
            pin(&mut charter, party, authority);
        }
        Self { charter, authorities }
    }

    fn issued_by(&self, party: usize, role: Role, id: &str) -> TlsMaterial {
        let material =
            self.authorities[party].material(&identity(role, id)).expect("a certificate");
        material.follow_charter(&self.charter);
        material
    }

    fn amended(&self, change: impl FnOnce(&mut Charter)) -> Charter {
        let mut next = self.charter.clone();
        next.epoch = next.epoch.next().expect("an epoch");
        change(&mut next);
        next
    }
}

/// Connects to coordinator 1, and returns the chain that the server has accepted.
async fn connect(
    client: &TlsMaterial,
    server: &TlsMaterial,
) -> io::Result<Vec<CertificateDer<'static>>> {
    let (near, far) = tokio::io::duplex(64 * 1024);
    let accept = async {
        let config = server.server_config(ClientAuth::Required).expect("a configuration");
        let mut stream = TlsAcceptor::from(config).accept(far).await?;
        stream.write_all(b"s").await?;
        stream.flush().await?;
        Ok(stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec())
    };
    let dial = async {
        let connector = TlsConnector::from(client.client_config().expect("a configuration"));
        connector.connect(coordinator_server_name(1), near).await?.read_u8().await
    };
    let (accepted, dialed) = tokio::join!(accept, dial);
    dialed.and(accepted)
}

#[test]
fn the_digest_is_that_of_the_der_encoded_public_key() {
    for algorithm in [&rcgen::PKCS_ED25519, &rcgen::PKCS_ECDSA_P384_SHA384] {
        let key = rcgen::KeyPair::generate_for(algorithm).expect("a key");
        let certificate = rcgen::CertificateParams::default().self_signed(&key).expect("signed");
        let expected = Digest::of(&key.subject_public_key_info());
        assert_eq!(authority_digest(certificate.der()), Ok(expected));
    }
    assert!(authority_digest(b"no certificate").is_err());
}

#[tokio::test]
async fn a_server_accepts_a_listed_name_only_from_its_owners_authority() {
    let parties = Parties::new();
    let server = parties.issued_by(0, Role::Coordinator, "1");
    for (role, id) in [(Role::Operator, "ben"), (Role::Agent, "n4"), (Role::Coordinator, "2")] {
        for issuer in 0..3 {
            let accepted = connect(&parties.issued_by(issuer, role, id), &server).await;
            assert_eq!(accepted.is_ok(), issuer == 1, "{role} {id} from {issuer}: {accepted:?}");
        }
    }
    connect(&parties.issued_by(2, Role::Reader, "eve"), &server).await.expect("any party's reader");
    let stranger = authority().material(&identity(Role::Reader, "eve")).expect("a certificate");
    stranger.follow_charter(&parties.charter);
    assert!(connect(&stranger, &server).await.is_err());
}

#[tokio::test]
async fn a_client_refuses_a_coordinator_that_another_party_impersonates() {
    let parties = Parties::new();
    let client = parties.issued_by(1, Role::Agent, "n2");
    let refused = connect(&client, &parties.issued_by(1, Role::Coordinator, "1")).await;
    assert!(refused.expect_err("refused").to_string().contains("the charter pins"));

    // The URI is the party's own or of another network, and only the DNS name is coordinator 1's.
    for uri in [identity(Role::Coordinator, "2").uri(), "spiffe://x/quorate/coordinator/1".into()] {
        let names = vec![
            SanType::URI(uri.as_str().try_into().expect("ASCII")),
            SanType::DnsName(coordinator_dns_name(1).try_into().expect("ASCII")),
        ];
        let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let (issuer, until) =
            (&parties.authorities[1], SystemTime::now() + Duration::from_secs(600));
        let issued = issuer.issue_names("posing", names, usages, until).expect("a certificate");
        let server = issued.material(issuer.certificate()).expect("an identity");
        assert!(connect(&client, &server).await.is_err(), "{uri}");
    }
}

#[tokio::test]
async fn an_expelled_authority_admits_nobody_even_if_it_stays_in_the_file() {
    let parties = Parties::new();
    let own = identity(Role::Coordinator, "1");
    let issued = parties.authorities[0].issue(&own, Duration::from_secs(600)).expect("issued");
    let server = TlsMaterial::new(
        vec![CertificateDer::from_pem_slice(issued.certificate_pem().as_bytes()).expect("PEM")],
        PrivateKeyDer::from_pem_slice(issued.key_pem().as_bytes()).expect("PEM"),
        &parties.authorities.each_ref().map(|it| it.certificate().clone()),
    );
    let server = server.expect("an identity");
    server.follow_charter(&parties.charter);
    let clients = [(Role::Operator, "chen"), (Role::Reader, "eve"), (Role::Coordinator, "3")]
        .map(|(role, id)| parties.issued_by(2, role, id));
    let mut check = server.peer_check().expect("a check");
    let open = connect(&clients[0], &server).await.expect("a party");
    check.check(&open).expect("it is still a party");

    server.follow_charter(&parties.amended(|next| {
        drop((next.operator.pop(), next.coordinator.pop()));
        next.drop_unused_party_rules();
    }));
    server.follow_charter(&parties.charter);
    assert!(check.check(&open).is_err(), "an open connection ends");
    for client in &clients {
        assert!(connect(client, &server).await.is_err(), "{}", client.identity());
    }
    let heir = parties.issued_by(1, Role::Coordinator, "3");
    assert!(connect(&heir, &server).await.is_err(), "the leaving coordinator's name is nobody's");
    connect(&parties.issued_by(1, Role::Operator, "ben"), &server).await.expect("a party");
}

#[tokio::test]
async fn a_new_authority_counts_once_its_pin_is_known_or_presented() {
    let (parties, new) = (Parties::new(), authority());
    let next = parties.amended(|next| pin(next, "c", &new));
    let newcomer = new.material(&identity(Role::Coordinator, "3")).expect("a certificate");
    newcomer.follow_charter(&next);
    let former = parties.issued_by(2, Role::Coordinator, "3");
    let server = parties.issued_by(0, Role::Coordinator, "1");
    let accepted = async || {
        [connect(&former, &server).await.is_ok(), connect(&newcomer, &server).await.is_ok()]
    };
    assert_eq!(accepted().await, [true, false]);
    server.follow_charters(&parties.charter, Some(&next));
    assert_eq!(accepted().await, [true, true]);
    server.follow_charter(&next);
    assert_eq!(accepted().await, [false, true]);
}
