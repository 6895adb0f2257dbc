//! One party's TLS authority issues the name of another party's operator (*consent*). A proposal is not
//! signed, so such a certificate would open proposals in that operator's name.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_platform::authority::Authority;
use quorate_platform::identity::{Identity, Role};
use quorate_platform::tls::{self, ClientAuth};
use tokio::io::duplex;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::test_agent::runtime;
use crate::seed::Seed;
use crate::sim::parties::cast::{self, Cast};

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut charter = Cast::draw(4, &mut chance).found(&BTreeSet::new()).charter.statement;
    let network = charter.origin.network.clone();
    let [first, second, _, _] = [1, 2, 3, 4].map(|party| {
        let authority = Authority::new(&network).expect("an authority");
        let pem = authority.certificate_pem().as_bytes();
        let certificates = tls::parse_certificates(pem, Path::new("ca.pem")).expect("PEM");
        let digest = tls::authority_digest(&certificates[0]).expect("a certificate");
        charter.set_authority(&cast::name(party), digest).expect("a short name");
        authority
    });
    let issue = |authority: &Authority, role, label: &str| {
        let identity = Identity::new(network.clone(), role, label).expect("an identity");
        let material = authority.material(&identity).expect("TLS");
        material.follow_charter(&charter);
        material
    };
    let server = issue(&first, Role::Coordinator, "1").server_config(ClientAuth::Required);
    let acceptor = TlsAcceptor::from(server.expect("a server's TLS"));
    let is_accepted = |label: &str| {
        let client = issue(&second, Role::Operator, label).client_config().expect("a client's TLS");
        runtime().block_on(async {
            let (near, far) = duplex(1 << 16);
            let connecting =
                TlsConnector::from(client).connect(tls::coordinator_server_name(1), near);
            tokio::join!(acceptor.accept(far), connecting).0.is_ok()
        })
    };
    assert!(is_accepted("o2"), "a party's authority issues its own names");
    let violation = "consent: a coordinator accepts one party's operator from another's authority";
    Vec::from_iter(is_accepted("o3").then(|| violation.to_owned()))
}
