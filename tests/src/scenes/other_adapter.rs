//! Operators decide an action of the charter's adapter, for an agent that has only another one
//! (*authority*).

use std::sync::mpsc;

use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use super::council::Council;
use super::crew::Crew;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::founding::OPERATORS;
use crate::sim::guarded::Guarded;

/// Plays the scene.
pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut council = Council::found(Seed::fixed(chance.number()), |charter| {
        charter.cluster[0].adapter = "etcd".parse().expect("an adapter");
    });
    council.live(Span::from_secs(10));
    let draft =
        Draft { by: "ana", kind: Kind::Halt, target: "member:n1", executors: &["n1"], params: &[] };
    let proposal = council.draft(&draft, Span::from_secs(60));
    assert!(council.put_to_vote(&proposal, &OPERATORS), "the halt is not decided");
    let (deeds, done) = mpsc::channel();
    let crew = Crew::enrol(council).with_table("exec", Guarded::new("n1", deeds, chance));
    drop(crew.live(None));
    let mut violations = Vec::new();
    if done.try_recv().is_ok() {
        violations.push("authority: [adapter.exec] executed a plan that names etcd".to_owned());
    }
    violations.extend(crew.adjourn());
    violations
}
