//! Each operator is a party of its own, and orders the first party's host to suspend. The host file is the
//! product's.

use quorate_attest::host_order::{HostAction, HostOrder};
use quorate_attest::id::{Domain, Nonce};
use quorate_proto::boot_wait::HostFile;

use crate::seed::Seed;
use crate::sim::genesis::{Genesis, OPERATORS};

pub(super) fn play(_chance: Seed) -> Vec<String> {
    let genesis = Genesis::new(3, 0, None);
    let party = |operator: &str| operator.parse::<Domain>().expect("a party");
    let mut charter = genesis.charter.statement.clone();
    charter.set_parties();
    for (line, operator) in charter.operator.iter_mut().zip(OPERATORS) {
        line.domain = Some(party(operator));
    }
    let [owner, others @ ..] = OPERATORS;
    charter.set_party_of_coordinator(1, &party(owner));
    let obeys = |operator: &str| {
        let (origin, nonce) = (charter.origin.clone(), Nonce::from_bytes([1; 16]));
        let order = HostOrder { origin, coordinator: 1, action: HostAction::Suspend, nonce };
        let (note, folder) =
            (genesis.signers[operator].signed(order), tempfile::tempdir().expect("a directory"));
        HostFile::new(folder.path()).take_order(&note.to_bytes(), &charter, 1).is_ok()
    };
    assert!(obeys(owner), "a host obeys its owner");
    let obeyed = others.into_iter().filter(|operator| obeys(operator));
    obeyed
        .map(|operator| format!("consent: {operator} has suspended the host of {owner}"))
        .collect()
}
