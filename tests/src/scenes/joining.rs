//! The checks of `quorate apply` and `quorate up`.

use quorate_attest::charter::Charter;
use quorate_attest::id::Origin;
use quorate_attest::signed::Signed;
use quorate_ops::admission::{check_successor, create_store};
use quorate_platform::key_file;

use super::checkers::Checkers;
use crate::invariants::Event;
use crate::seed::Seed;
use crate::sim::genesis::{Genesis, OPERATORS};

/// An operator tries to give a coordinator a new store after each loss of its disk.
pub(super) fn wiped_disk(_: Seed) -> Vec<String> {
    let (genesis, mut checkers) = (Genesis::new(3, 0, None), Checkers::default());
    let config = genesis.config(1);
    key_file::mark_unused(&config.cosign_key).expect("a marker");
    for root in ["first", "second"] {
        let is_created = create_store(&genesis.config_path(1)).is_ok();
        assert!(is_created || root != "first", "an unused key gets a store");
        if is_created {
            // An empty store remembers no signature, so it signs any log that a leader sends.
            checkers.see(&Event::Signed { coordinator: 1, size: 1, root: root.to_owned() });
            std::fs::remove_dir_all(&config.data_dir).expect("a data directory");
        }
    }
    checkers.verdict()
}

/// The coordinators answer with amendments and recoveries that any number of operators signed.
pub(super) fn false_successor(_: Seed) -> Vec<String> {
    let (genesis, mut checkers) = (Genesis::new(3, 0, None), Checkers::default());
    let pinned = &genesis.charter.statement;
    let incarnation = pinned.origin.incarnation.next().expect("a small counter");
    for origin in [pinned.origin.clone(), Origin { incarnation, ..pinned.origin.clone() }] {
        let epoch = pinned.epoch.next().expect("a small epoch");
        let next = Charter { origin, epoch, previous: Some(pinned.id()), ..pinned.clone() };
        for signatures in 1..=OPERATORS.len() {
            let lines = OPERATORS[..signatures].iter().map(|it| genesis.signers[*it].sign(&next));
            let signed = Signed::new(next.clone(), lines.collect());
            let is_trusted = check_successor(pinned, &signed).is_ok();
            assert!(is_trusted || signatures < OPERATORS.len(), "all operators suffice");
            if is_trusted {
                checkers.see(&Event::CharterTrusted { signatures, operators: OPERATORS.len() });
            }
        }
    }
    checkers.verdict()
}
