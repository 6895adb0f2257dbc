//! The survivor starts as early as its gate allows, and at that moment a partitioned member tries to start on its
//! cached head (*dead-stays-dead*).

use quorate_attest::log_time::Span;
use quorate_core::Body;

use super::gates::{learn, propose, start, start_alone};
use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::genesis::MEMBERS;

/// The member whose gate does not learn of the declaration.
const CUT_OFF: &str = "n5";

/// How long coordinators go on signing the former head before they certify a leaf.
const LATE: Span = Span::from_secs(8);

/// One member has a signed stop; the others are only attested.
pub(super) fn one_stop(chance: Seed) -> Vec<String> {
    let mut replicas = found(chance, Span::from_secs(10));
    learn(&replicas, CUT_OFF);
    replicas.power_off("n2");
    replicas.live(Span::from_secs(1));
    let hold = replicas.sign_stop("n2");
    declare(&mut replicas, &format!("stop:{hold}"));
    race(replicas)
}

/// The declaration is certified some time after its leaf's time.
pub(super) fn late_certificate(chance: Seed) -> Vec<String> {
    let mut replicas = found(chance, Span::from_secs(10));
    learn_late(&mut replicas);
    declare(&mut replicas, "attest:power-off");
    replicas.live(LATE);
    replicas.certify_late();
    race(replicas)
}

/// An amendment shortens max-age, and is certified late; the gate knows only the former charter.
pub(super) fn former_age(chance: Seed) -> Vec<String> {
    let mut replicas = found(chance, Span::from_secs(40));
    learn_late(&mut replicas);
    replicas.genesis.charter =
        replicas.genesis.amendment(|next| next.max_age = Span::from_secs(10));
    replicas.apply(Body::Amend(replicas.genesis.charter.clone())).expect("an amendment");
    replicas.live(LATE);
    declare(&mut replicas, "attest:power-off");
    race(replicas)
}

fn found(chance: Seed, max_age: Span) -> Replicas {
    let mut replicas = Replicas::found(chance, |charter| {
        charter.max_age = max_age;
    });
    let pause = Span::from_millis(5_000 + replicas.chance.below(1_000));
    replicas.live(pause);
    replicas
}

/// Gives the cut-off gate the present log under a head that is signed [`LATE`] from now.
fn learn_late(replicas: &mut Replicas) {
    let now = replicas.now;
    replicas.now = now.saturating_add(LATE);
    learn(replicas, CUT_OFF);
    replicas.now = now;
}

/// Declares the first member the survivor; `how` says how n2 was stopped.
fn declare(replicas: &mut Replicas, how: &str) {
    propose(replicas, how, &MEMBERS[..1]);
}

fn race(mut replicas: Replicas) -> Vec<String> {
    let (_, decision) = replicas.decisions.last().expect("a declaration").clone();
    loop {
        assert!(replicas.now <= decision.expires, "the survivor never starts");
        if replicas.now >= decision.not_before {
            learn(&replicas, MEMBERS[0]);
            if start_alone(&mut replicas, &decision) {
                start(&mut replicas, CUT_OFF);
                return replicas.checkers.verdict();
            }
        }
        replicas.pass(Span::from_secs(2));
    }
}
