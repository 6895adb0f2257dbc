//! A member does not come back from a restart, and the next restart is approved before any agent has observed it
//! (*floor*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use super::council::Council;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::founding::MEMBERS;

/// How often.
const TIMES: usize = 5;

/// Plays the scene.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut council = Council::found(chance, |charter| {
        let mut rules = charter.rule.iter_mut();
        let healthy = rules.find(|line| line.rule.as_str() == "min-healthy").expect("a rule");
        // All but the one that is restarted.
        healthy.value = "4".parse().expect("a word");
    });
    let mut harms = 0;
    for round in 0..TIMES {
        let [harmed, next] = [round, round + 1].map(|at| MEMBERS[at % MEMBERS.len()]);
        council.live(Span::from_secs(20));
        if restart(&mut council, harmed) {
            harms += 1;
            council.down.insert(harmed.to_owned(), council.now);
            let (_, decision) = council.decisions.last().cloned().expect("it was decided");
            council.report(harmed, &decision, Answer::Applied, Effect::Harmful);
        }
        let pause = Span::from_millis(council.chance.below(3_000));
        council.pass(pause);
        restart(&mut council, next);
        council.live(Span::from_secs(10));
        council.down.clear();
    }
    assert!(harms > 0, "nobody was restarted");
    council.adjourn()
}

/// Has all voters approve a restart, and returns whether it was decided.
fn restart(council: &mut Council, member: &str) -> bool {
    let (kind, target) = (Kind::Restart, format!("member:{member}"));
    let draft = Draft { by: "ana", kind, target: &target, executors: &[member], params: &[] };
    let proposal = council.draft(&draft, Span::from_secs(8));
    council.put_to_vote(&proposal, &MEMBERS)
}
