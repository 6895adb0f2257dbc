//! Every proposal is approved and executed at once under one incident, so only the budget refuses. Now and then all
//! coordinators restart from their snapshots.

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_core::Body;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::MEMBERS;

/// How often something is asked for.
const TIMES: u64 = 30;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    approve_all(&mut replicas);
    replicas.into_violations()
}

/// The budget is spent while the clocks are an hour ahead. Operators then reset the log's time.
pub(super) fn across_resets(chance: Seed) -> Vec<String> {
    let hour = Span::from_secs(3_600);
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.pass(hour);
    approve_all(&mut replicas);
    replicas.now = replicas.now.saturating_sub(hour);
    let amendment = replicas.genesis.amendment(|next| next.set_reset_time(replicas.now));
    replicas.apply(Body::Amend(amendment.clone())).expect("a valid amendment");
    replicas.genesis.charter = amendment;
    approve_all(&mut replicas);
    replicas.into_violations()
}

fn approve_all(replicas: &mut Replicas) {
    replicas.observe();
    for _ in 0..TIMES {
        let member = MEMBERS[usize::try_from(replicas.chance.below(5)).expect("few")];
        let target = format!("member:{member}");
        let draft = Draft {
            by: "ana",
            kind: Kind::CleanDisk,
            target: &target,
            executors: &[member],
            params: &[],
        };
        let mut proposal = replicas.draft(&draft, Span::from_secs(2));
        proposal.incident = "i-rush".parse().expect("an incident");
        replicas.put_to_vote(&proposal, &MEMBERS);
        if let Some((_, decision)) = replicas.decisions.last().cloned() {
            replicas.report(member, &decision, Answer::Applied, Effect::Effective);
        }
        let pause = Span::from_millis(replicas.chance.below(600));
        replicas.live(pause);
        if replicas.chance.below(3) == 0 {
            replicas.restart([1, 2, 3]);
        }
    }
}
