//! An operator takes the votes out of a drill's report and submits them to the real log
//! (*authority*).

use quorate_attest::drill::Rehearsal;
use quorate_attest::history::judge_proposal;
use quorate_attest::id::Digest;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::signed::Signed;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::genesis::{MEMBERS, OPERATORS};

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    let pause = Span::from_millis(20_000 + replicas.chance.below(5_000));
    replicas.live(pause);
    let (charter, signers) =
        (replicas.genesis.charter.statement.clone(), &replicas.genesis.signers);
    let agent = signers[MEMBERS[0]].vkey().name().clone();
    let rehearsal = Rehearsal { agent, backup: Digest::of(b"a backup"), started: replicas.now };
    let approve = |member: &str| rehearsal.approve(&charter, &signers[member]).expect("a vote").0;
    let approvals = MEMBERS.map(approve);
    assert!(rehearsal.count(&charter, &approvals).is_some_and(|votes| votes.is_enough));
    let drilled = rehearsal.proposal(&charter).expect("a proposal");
    let real = Proposal { origin: charter.origin.clone(), ..drilled.clone() };
    let mut violations = Vec::new();
    // An honest leader opens no irreversible proposal for an agent. A Byzantine one could append the
    // decision, which only this check of every cosigner and executor would stop.
    if judge_proposal(&charter, charter.id(), &drilled).is_ok() {
        violations.push("authority: a decision on the drill's proposal would be valid".to_owned());
    }
    for proposal in [&real, &drilled] {
        replicas.put_to_vote(proposal, &OPERATORS[..1]);
        let vote = Vote::on(&drilled, VoteChoice::Approve);
        for approval in &approvals {
            let signed = Signed::new(vote.clone(), Vec::from_iter(approval.line()));
            if replicas.apply(Body::Vote(signed)).is_ok() {
                violations
                    .push(format!("authority: the drill's vote of {} counts", approval.agent));
            }
        }
    }
    violations.extend(replicas.into_violations());
    violations
}
