//! Four parties share their hosts, and the fourth names a host that no charter has (*consent*). The wait is
//! the product's.

use std::collections::BTreeSet;

use quorate_attest::host_permit::HostPermit;
use quorate_proto::boot_wait::Wait;
use quorate_proto::pb::v1::HostReport;

use crate::invariants::Setting;
use crate::seed::Seed;
use crate::sim::genesis::cluster;
use crate::sim::parties::cast::{Cast, agent};

pub(super) fn play(_chance: Seed) -> Vec<String> {
    let honest = (1..=3).map(|party| (party, Setting::OwnOperator)).collect();
    let cast = Cast { byzantine: [4].into(), honest };
    let genesis = cast.found(&BTreeSet::new());
    let mut charter = genesis.charter.statement.clone();
    for id in cast.all() {
        charter.set_host(id, &cluster(), &agent(id).parse().expect("a member"));
    }
    let name = |id: usize| charter.coordinator[id - 1].name();
    let folder = tempfile::tempdir().expect("a directory");
    let wait = Wait::new(name(1).clone(), &charter, folder.path());
    let add_host = |from| {
        let own = wait.report();
        let (hosts, answers) = (vec![1, 2, 3, 4, 5], own.nonce.clone());
        wait.answer(name(from), &HostReport { epoch: 2, hosts, answers, ..own });
    };
    let mut violations = Vec::new();
    let mut expect = |is_open: bool, otherwise: &str| {
        if wait.status().is_open() != is_open {
            violations.push(format!("consent: {otherwise}"));
        }
    };

    let nonce = wait.report().nonce.parse().expect("a nonce");
    let permit = HostPermit::new(charter.origin.clone(), nonce, false);
    for operator in ["o1", "o2", "o3"] {
        let note = genesis.signers[operator].signed(permit.clone()).to_bytes();
        wait.permit(&note).expect("a valid permit");
    }
    expect(true, "the honest parties' permits do not end the wait");
    add_host(4);
    expect(true, "one party makes a permitted host wait again");
    add_host(2);
    expect(false, "a host that two parties know of is not awaited");
    violations
}
