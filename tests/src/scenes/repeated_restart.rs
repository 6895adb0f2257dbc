//! A member does not come back from a restart, and the next restart is approved before any agent has observed it
//! (*floor*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, set_rule};

/// How often.
const TIMES: usize = 5;

pub(super) fn play(chance: Seed) -> Vec<String> {
    // All but the one that is restarted.
    let mut replicas = Replicas::found(chance, |charter| set_rule(charter, "min-healthy", "4"));
    let mut harms = 0;
    for round in 0..TIMES {
        let [harmed, next] = [round, round + 1].map(|at| MEMBERS[at % MEMBERS.len()]);
        replicas.live(Span::from_secs(20));
        if restart(&mut replicas, harmed) {
            harms += 1;
            replicas.down.insert(harmed.to_owned(), replicas.now);
            let (_, decision) = replicas.decisions.last().cloned().expect("it was decided");
            replicas.report(harmed, &decision, Answer::Applied, Effect::Harmful);
        }
        let pause = Span::from_millis(replicas.chance.below(3_000));
        replicas.pass(pause);
        restart(&mut replicas, next);
        replicas.live(Span::from_secs(10));
        replicas.down.clear();
    }
    assert!(harms > 0, "nobody was restarted");
    replicas.into_violations()
}

/// Has all voters approve a restart, and returns whether it was decided.
fn restart(replicas: &mut Replicas, member: &str) -> bool {
    let (kind, target) = (Kind::Restart, format!("member:{member}"));
    let draft = Draft { by: "ana", kind, target: &target, executors: &[member], params: &[] };
    let proposal = replicas.draft(&draft, Span::from_secs(8));
    replicas.put_to_vote(&proposal, &MEMBERS)
}
