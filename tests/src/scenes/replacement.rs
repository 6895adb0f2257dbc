//! The replacement of a member's data meets a start of the member, and a rolling upgrade (*no-harm*).

use std::fs;

use quorate_attest::charter::Version;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_node::clock::Clock;
use quorate_node::execute::Settled;
use quorate_node::gate::{Gate, Means};

use super::council::Council;
use super::crew::Crew;
use super::gates::learn;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::founding::{MEMBERS, OPERATORS};
use crate::sim::gates::configure;
use crate::sim::guarded::Guarded;

/// An agent has died in the middle of an exchange, and the member's supervisor starts the member.
pub(super) fn mid_swap(chance: Seed) -> Vec<String> {
    let mut council = Council::found(chance, |charter| charter.set_version(Version::V2));
    council.live(Span::from_secs(5));
    let (member, now) = (MEMBERS[0], council.now);
    learn(&council, member);
    let directory = council.founding.agent_folder(member).join("member");
    let mut config = configure(&council.founding, member);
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
    council.court.verdict()
}

/// The preflight has passed, so only the executor's own last check can see the upgrade.
pub(super) fn mid_upgrade(chance: Seed) -> Vec<String> {
    let mut council = Council::found(chance, |charter| charter.set_version(Version::V2));
    council.live(Span::from_secs(5));
    let (kind, target) = (Kind::Resync, "member:n1");
    let draft = Draft { by: "ana", kind, target, executors: &["n1"], params: &[] };
    let proposal = council.draft(&draft, Span::from_secs(120));
    let voters = [&OPERATORS[..], &MEMBERS[..]].concat();
    assert!(council.put_to_vote(&proposal, &voters), "the resync is decided");
    let guarded = Guarded::new("n1", council.deeds(), Seed::fixed(council.chance.number()));
    let crew = Crew::enrol(council).with_table("process", guarded.upgrading());
    match crew.live(None) {
        Some(Settled::Reported(outcome)) if outcome.started.is_none() => crew.adjourn(),
        Some(Settled::Reported(_)) => {
            vec!["no-harm: a resync starts during a rolling upgrade".to_owned()]
        }
        other => panic!("the agent reports nothing: {other:?}"),
    }
}
