//! An agent returns after three bans: one is in force, one was lifted and one was rolled back
//! (*authority*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use super::replicas::Replicas;
use super::test_agent::TestAgent;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::MEMBERS;

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    execute(&mut replicas, Kind::BanPeer, "peer:kept", Effect::Effective);
    execute(&mut replicas, Kind::BanPeer, "peer:lifted", Effect::Effective);
    execute(&mut replicas, Kind::UnbanPeer, "peer:lifted", Effect::Effective);
    execute(&mut replicas, Kind::BanPeer, "peer:harmful", Effect::Harmful);
    report(&mut replicas, "n2", Effect::Effective);
    report(&mut replicas, "n3", Effect::Effective);
    replicas.live(Span::from_secs(10));
    let agent = TestAgent::enrol(replicas);
    agent.reapply_bans(3);
    agent.into_violations()
}

/// Decides an action of two other agents. It is effective at the first, and has `effect` at the second.
fn execute(replicas: &mut Replicas, kind: Kind, target: &str, effect: Effect) {
    replicas.live(Span::from_secs(10));
    let params: &[&str] = if kind == Kind::BanPeer { &["ttl-ms 600000"] } else { &[] };
    let draft = Draft { by: "ana", kind, target, executors: &["n2", "n3"], params };
    let proposal = replicas.draft(&draft, Span::from_secs(60));
    assert!(replicas.put_to_vote(&proposal, &MEMBERS), "{kind} {target} is not decided");
    report(replicas, "n2", Effect::Effective);
    report(replicas, "n3", effect);
}

/// Reports on the newest decision.
fn report(replicas: &mut Replicas, agent: &str, effect: Effect) {
    let (_, decision) = replicas.decisions.last().cloned().expect("a decision");
    replicas.report(agent, &decision, Answer::Applied, effect);
    replicas.pass(Span::from_secs(1));
}
