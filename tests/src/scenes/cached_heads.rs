//! The survivor starts as early as its gate allows, and at that moment a partitioned member tries to start on its
//! cached head (*dead-stays-dead*). Under rules version 2.

use quorate_attest::agent_statement::Observe;
use quorate_attest::charter::{Charter, Version};
use quorate_attest::id::Digest;
use quorate_attest::log_time::Span;
use quorate_attest::number::Sequence;
use quorate_attest::signed::Signed;
use quorate_core::Body;

use super::council::Council;
use super::gates::{learn, propose, start, start_alone};
use crate::seed::Seed;
use crate::sim::founding::{MEMBERS, OPERATORS, cluster};

/// The member whose gate does not learn of the declaration.
const CUT_OFF: &str = "n5";

/// How long coordinators go on signing the former head before they certify a leaf.
const LATE: Span = Span::from_secs(8);

/// One member has a signed stop; the others are only attested.
pub(super) fn one_stop(chance: Seed) -> Vec<String> {
    let mut council = found(chance, Span::from_secs(10));
    learn(&council, CUT_OFF);
    let hold = Digest::of(b"hold");
    council.down.insert("n2".to_owned(), council.now);
    council.dark.insert("n2".to_owned());
    council.live(Span::from_secs(1));
    let (signer, charter) = (&council.founding.signers["n2"], &council.founding.charter.statement);
    let stop = signer.signed(Observe {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        cluster: cluster(),
        agent: signer.vkey().name().clone(),
        sequence: Sequence::new(council.now.get()).expect("a sequence"),
        observed: council.now,
        fact: vec![format!("stopped n2 {hold}").parse().expect("a fact")],
    });
    council.apply(Body::Observe(stop)).expect("a fresh observation");
    declare(&mut council, &format!("stop:{hold}"));
    race(council)
}

/// The declaration is certified some time after its leaf's time.
pub(super) fn late_certificate(chance: Seed) -> Vec<String> {
    let mut council = found(chance, Span::from_secs(10));
    learn_late(&mut council);
    declare(&mut council, "attest:power-off");
    council.live(LATE);
    council.certify_late();
    race(council)
}

/// An amendment shortens max-age, and is certified late; the gate knows only the former charter.
pub(super) fn former_age(chance: Seed) -> Vec<String> {
    let mut council = found(chance, Span::from_secs(40));
    learn_late(&mut council);
    let former = &council.founding.charter.statement;
    let next = Charter {
        epoch: former.epoch.next().expect("a second epoch"),
        previous: Some(former.id()),
        max_age: Span::from_secs(10),
        ..former.clone()
    };
    let lines = OPERATORS.iter().map(|name| council.founding.signers[*name].sign(&next)).collect();
    council.founding.charter = Signed::new(next, lines);
    council.apply(Body::Amend(council.founding.charter.clone())).expect("an amendment");
    council.live(LATE);
    declare(&mut council, "attest:power-off");
    race(council)
}

fn found(chance: Seed, max_age: Span) -> Council {
    let mut council = Council::found(chance, |charter| {
        charter.set_version(Version::V2);
        charter.max_age = max_age;
    });
    let pause = Span::from_millis(5_000 + council.chance.below(1_000));
    council.live(pause);
    council
}

/// Gives the cut-off gate the present log under a head that is signed [`LATE`] from now.
fn learn_late(council: &mut Council) {
    let now = council.now;
    council.now = now.saturating_add(LATE);
    learn(council, CUT_OFF);
    council.now = now;
}

/// Declares the first member the survivor; `how` says how n2 was stopped.
fn declare(council: &mut Council, how: &str) {
    propose(council, how, &MEMBERS[..1]);
}

fn race(mut council: Council) -> Vec<String> {
    let (_, decision) = council.decisions.last().expect("a declaration").clone();
    loop {
        assert!(council.now <= decision.expires, "the survivor never starts");
        if council.now >= decision.not_before {
            learn(&council, MEMBERS[0]);
            if start_alone(&mut council, &decision) {
                start(&mut council, CUT_OFF);
                return council.court.verdict();
            }
        }
        council.pass(Span::from_secs(2));
    }
}
