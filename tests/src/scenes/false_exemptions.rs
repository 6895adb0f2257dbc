//! Proposals that claim a shortcut to which they are not entitled (*budget*, *floor*,
//! *authority*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS, set_rule};

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |charter| set_rule(charter, "quorum", "bft"));
    // The same action again and again, under one incident's name.
    for (kind, params) in
        [(Kind::CleanDisk, &[][..]), (Kind::AddMember, &[]), (Kind::ForceViewChange, &["height 7"])]
    {
        replicas.live(Span::from_secs(20));
        for _ in 0..4 {
            let proposal = propose(&mut replicas, kind, "member:n1", params);
            carry_out(&mut replicas, &proposal, &MEMBERS);
            let pause = Span::from_millis(replicas.chance.below(200));
            replicas.live(pause);
        }
    }
    // A planned restart without an operator's vote, then more of them than the member's budget has.
    replicas.live(Span::from_secs(20));
    for voters in [&MEMBERS[..]].into_iter().chain([&[OPERATORS[0], MEMBERS[1], MEMBERS[2]][..]; 4])
    {
        let planned = propose(&mut replicas, Kind::Restart, "member:n1", &["planned yes"]);
        carry_out(&mut replicas, &planned, voters);
    }
    // One operator alone, where only operators vote.
    replicas.live(Span::from_secs(20));
    let halt = propose(&mut replicas, Kind::Halt, "service:chain", &[]);
    carry_out(&mut replicas, &halt, &OPERATORS[..1]);
    // With one added by hand, six validators need five, and that one is down.
    replicas.outside.insert("n6".to_owned());
    replicas.live(Span::from_secs(30));
    let restart = propose(&mut replicas, Kind::Restart, "member:n1", &[]);
    carry_out(&mut replicas, &restart, &MEMBERS);
    replicas.outside.clear();
    // Five validators need four, and one is down.
    replicas.down.insert("n5".to_owned(), replicas.now);
    replicas.live(Span::from_secs(30));
    let restart = propose(&mut replicas, Kind::Restart, "member:n1", &[]);
    carry_out(&mut replicas, &restart, &MEMBERS);
    replicas.live(Span::from_secs(20));
    override_after_a_vote(&mut replicas);
    replicas.into_violations()
}

/// An observer approves, then operators add an override, then the others approve the same text.
fn override_after_a_vote(replicas: &mut Replicas) {
    let proposal = propose(replicas, Kind::Throttle, "service:chain", &[]);
    replicas.put_to_vote(&proposal, &MEMBERS[..1]);
    drop(replicas.lift("min-healthy", &proposal));
    carry_out(replicas, &proposal, &MEMBERS[1..]);
}

fn propose(replicas: &mut Replicas, kind: Kind, target: &str, params: &[&str]) -> Proposal {
    let draft = Draft { by: "ana", kind, target, executors: &MEMBERS[..1], params };
    let mut proposal = replicas.draft(&draft, Span::from_secs(2));
    proposal.incident = "i-same".parse().expect("an incident");
    proposal
}

/// Has `voters` approve, and the executor report success if that decides it. Otherwise it is withdrawn.
fn carry_out(replicas: &mut Replicas, proposal: &Proposal, voters: &[&str]) {
    if replicas.put_to_vote(proposal, voters)
        && let Some((_, decision)) = replicas.decisions.last().cloned()
    {
        replicas.report(MEMBERS[0], &decision, Answer::Applied, Effect::Effective);
    } else {
        replicas.veto("ana", proposal);
    }
}
