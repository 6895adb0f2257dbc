//! Agents try view changes on one validator after another, and the second one does harm (*budget*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::PlaybookLine;
use quorate_attest::id::Digest;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::MEMBERS;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let digest = Digest::of(b"a playbook");
    let mut replicas = Replicas::found(chance, |charter| {
        charter.playbook = vec![PlaybookLine { playbook: "stall".parse().expect("an id"), digest }];
    });
    let playbook = format!("playbook stall {digest}");
    let params =
        &["height 7", &playbook, "rung 1 1/1", "rung-pause 0 600000", "on-failure escalate p2"];
    let effects = [Effect::Ineffective, Effect::Harmful, Effect::Effective];
    for (member, effect) in MEMBERS.into_iter().zip(effects) {
        replicas.live(Span::from_secs(20));
        let (kind, target) = (Kind::ForceViewChange, &format!("member:{member}"));
        let draft = Draft { by: member, kind, target, executors: &[member], params };
        let proposal = replicas.draft(&draft, Span::from_secs(8));
        if replicas.put_to_vote(&proposal, &MEMBERS) {
            let (_, decision) = replicas.decisions.last().cloned().expect("it was decided");
            replicas.report(member, &decision, Answer::Applied, effect);
        } else {
            assert_eq!(effect, Effect::Effective, "the first two candidates are decided");
        }
    }
    replicas.into_violations()
}
