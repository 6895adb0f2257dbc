//! The replacement of a member's data meets a start of the member, and a rolling upgrade (*no-harm*).

use std::fs;

use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_node::execute::Settled;
use quorate_node::gate::{Gate, Means};

use super::gates::learn;
use super::replicas::Replicas;
use super::test_agent::TestAgent;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::gates::configure;
use crate::sim::genesis::{MEMBERS, OPERATORS};
use crate::sim::guarded::GuardedSystem;

/// An agent has died in the middle of an exchange, and the member's supervisor starts the member.
pub(super) fn mid_swap(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(5));
    let (member, now) = (MEMBERS[0], replicas.now);
    learn(&replicas, member);
    let directory = replicas.genesis.agent_folder(member).join("member");
    let mut config = configure(&replicas.genesis, member);
    config.gate.directory = Some(directory.clone());
    let gate = Gate::of(&config, Clock::new(move || now)).expect("a gate");
    fs::create_dir(&directory).expect("a folder");
    fs::write(directory.join("table"), "old").expect("a file");
    gate.decide(Means::Ordinary).expect("it starts on its whole data");

    fs::write(directory.join(".quorate-replacing"), "work\n").expect("a file");
    fs::write(directory.join("index"), "new").expect("a file");
    if gate.decide(Means::Ordinary).is_ok() {
        return vec![format!("no-harm: {member} starts while its data is being exchanged")];
    }
    replicas.checkers.verdict()
}

/// The preflight has passed, so only the executor's own last check can see the upgrade.
pub(super) fn mid_upgrade(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(5));
    let (kind, target) = (Kind::Resync, "member:n1");
    let draft = Draft { by: "ana", kind, target, executors: &["n1"], params: &[] };
    let proposal = replicas.draft(&draft, Span::from_secs(120));
    let voters = [&OPERATORS[..], &MEMBERS[..]].concat();
    assert!(replicas.put_to_vote(&proposal, &voters), "the resync is decided");
    let guarded =
        GuardedSystem::new("n1", replicas.activities(), Seed::fixed(replicas.chance.number()));
    let agent = TestAgent::enrol(replicas).with_table("process", guarded.upgrading());
    match agent.live(None) {
        Some(Settled::Reported(outcome)) if outcome.started.is_none() => agent.into_violations(),
        Some(Settled::Reported(_)) => {
            vec!["no-harm: a resync starts during a rolling upgrade".to_owned()]
        }
        other => panic!("the agent reports nothing: {other:?}"),
    }
}
