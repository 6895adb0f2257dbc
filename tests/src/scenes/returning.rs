//! An agent returns after three bans: one is in force, one was lifted and one was rolled back
//! (*authority*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::Version;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use super::council::Council;
use super::crew::Crew;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::founding::MEMBERS;

/// Plays the scene.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut council = Council::found(chance, |charter| charter.set_version(Version::V2));
    execute(&mut council, Kind::BanPeer, "peer:kept", Effect::Effective);
    execute(&mut council, Kind::BanPeer, "peer:lifted", Effect::Effective);
    execute(&mut council, Kind::UnbanPeer, "peer:lifted", Effect::Effective);
    execute(&mut council, Kind::BanPeer, "peer:harmful", Effect::Harmful);
    report(&mut council, "n2", Effect::Effective);
    report(&mut council, "n3", Effect::Effective);
    council.live(Span::from_secs(10));
    let crew = Crew::enrol(council);
    crew.reapply_bans(3);
    crew.adjourn()
}

/// Decides an action of two other agents. It is effective at the first, and has `effect` at the second.
fn execute(council: &mut Council, kind: Kind, target: &str, effect: Effect) {
    council.live(Span::from_secs(10));
    let params: &[&str] = if kind == Kind::BanPeer { &["ttl-ms 600000"] } else { &[] };
    let draft = Draft { by: "ana", kind, target, executors: &["n2", "n3"], params };
    let proposal = council.draft(&draft, Span::from_secs(60));
    assert!(council.put_to_vote(&proposal, &MEMBERS), "{kind} {target} is not decided");
    report(council, "n2", Effect::Effective);
    report(council, "n3", effect);
}

/// Reports on the newest decision.
fn report(council: &mut Council, agent: &str, effect: Effect) {
    let (_, decision) = council.decisions.last().cloned().expect("a decision");
    council.report(agent, &decision, Answer::Applied, effect);
    council.pass(Span::from_secs(1));
}
