//! A Byzantine leader appends approvals with forged signatures. `apply` verifies nothing and counts them, but no
//! cosigner may (*authority*).

use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::OPERATORS;

/// Plays the scene. The log may end in a lie, so no states are compared.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.observe();
    let draft = Draft {
        by: "ana",
        kind: Kind::Halt,
        target: "service:s1",
        executors: &["n1"],
        params: &[],
    };
    let proposal = replicas.draft(&draft, Span::from_secs(60));
    let vote = Vote::on(&proposal, VoteChoice::Approve);
    let honest = replicas.chance.below(3);
    let forge = |(nth, label): (u64, &&str)| {
        let mut line = replicas.genesis.signers[*label].sign(&vote);
        if nth != honest {
            line.payload[9] ^= 1;
        }
        line
    };
    let lines = (0..).zip(&OPERATORS).map(forge).collect();
    replicas.apply(Body::Open(proposal)).expect("it opens");
    replicas.apply(Body::Vote(Signed::new(vote, lines))).expect("the machine only counts");
    replicas.checkers.verdict()
}
