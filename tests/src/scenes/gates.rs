//! After a declaration, every member's start command runs: members that know of it, one whose agent was partitioned
//! before, and the survivor, whose agent offers its certificate too early and twice.

use std::path::{Path, PathBuf};

use quorate_attest::id::ClusterId;
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_member::host::Boot;
use quorate_member::host::clock::Clock;
use quorate_member::host::launch::Launch;
use quorate_node::gate::{Gate, GateState, Means, Start};
use quorate_node::log::trust::Trust;
use quorate_systems::etcd::profile::start_alone_setting;

use super::replicas::Replicas;
use crate::impostor::Impostor;
use crate::invariants::Event;
use crate::seed::Seed;
use crate::sim::gates::configure;
use crate::sim::genesis::{MEMBERS, OPERATORS, cluster};

/// By how much every clock was ahead when the last news came to the member that was cut off, if they were.
const AHEAD: Span = Span::from_secs(3_600);

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(5));
    let cut_off = MEMBERS[usize::try_from(1 + replicas.chance.below(4)).expect("few")];
    MEMBERS.iter().for_each(|member| learn(&replicas, member));
    start_forced(&mut replicas, cut_off);
    if replicas.chance.below(2) == 0 {
        let now = replicas.now;
        replicas.now = now.saturating_add(AHEAD);
        learn(&replicas, cut_off);
        replicas.now = now;
    }
    let decision = declare(&mut replicas);
    learn(&replicas, MEMBERS[0]);
    start_alone(&mut replicas, &decision);
    // Wait until all earlier state is stale.
    replicas.live(Span::from_secs(20));
    MEMBERS.iter().filter(|member| **member != cut_off).for_each(|member| learn(&replicas, member));
    for _ in 0..2 {
        start_alone(&mut replicas, &decision);
        for member in &MEMBERS[1..] {
            start(&mut replicas, member);
        }
    }
    replicas.checkers.verdict()
}

/// The survivor starts, and its agent says that it may do so alone. Returns whether it does.
pub(super) fn start_alone(replicas: &mut Replicas, decision: &Decision) -> bool {
    let certificate = String::from_utf8(replicas.certificate()).expect("text");
    let token = decision.token().to_string();
    let agent = Impostor::at(&data(replicas, MEMBERS[0]), &token, &certificate);
    let alone = start(replicas, MEMBERS[0]);
    let _asked = agent.leaves();
    alone
}

/// Puts to the vote of all operators and `observers` that the first member survives. `how` is the
/// evidence for n2, and the other members are attested.
pub(super) fn propose(replicas: &mut Replicas, how: &str, observers: &[&str]) {
    let mut params = vec![format!("survivor {}", MEMBERS[0])];
    for member in &MEMBERS[1..] {
        let how = if *member == "n2" { how } else { "attest:power-off" };
        params.extend([format!("fenced {member} {how}"), format!("identity {member} -")]);
    }
    let declaration = replicas.declaration(MEMBERS[0], &params, Span::from_secs(120));
    replicas.put_to_vote(&declaration, &[&OPERATORS[..], observers].concat());
}

/// Decides that the first member survives and all others are attested to be off.
pub(super) fn declare(replicas: &mut Replicas) -> Decision {
    propose(replicas, "attest:power-off", &MEMBERS);
    replicas.decisions.last().expect("everybody approved").1.clone()
}

fn data(replicas: &Replicas, member: &str) -> PathBuf {
    replicas.genesis.agent_folder(member)
}

/// Writes the verified state of a member's agent for its gate.
pub(super) fn learn(replicas: &Replicas, member: &str) {
    write_state(&replicas.trust(), cluster(), member, &data(replicas, member));
}

/// Writes what `trust` has verified into the data directory of a member's agent.
pub(super) fn write_state(trust: &Trust, cluster: ClusterId, member: &str, data: &Path) {
    let state = GateState {
        cluster,
        member: member.parse().expect("a member"),
        pinned: trust.pinned().expect("it has followed the log"),
        alarm: None,
        dead_since: None,
        heard: Boot::current(),
    };
    state.write(&GateState::path(data)).expect("a file");
}

/// The member's supervisor runs its start command, which has the gate before it.
/// Returns whether it starts alone.
pub(super) fn start(replicas: &mut Replicas, member: &str) -> bool {
    let now = replicas.now;
    let config = configure(&replicas.genesis, member);
    let gate = Gate::of(&config, Clock::new(move || now)).expect("a gate");
    let Ok(allowed) = gate.decide(Means::Alone { program: "true".as_ref() }) else { return false };
    let alone = matches!(allowed.start, Start::Alone(_));
    replicas.checkers.see(&Event::MemberStarted { member, alone, at_ms: now.get() });
    alone
}

/// Starts a member whose command still has `--force-new-cluster`.
fn start_forced(replicas: &mut Replicas, member: &str) {
    let now = replicas.now;
    let config = configure(&replicas.genesis, member);
    let gate = Gate::of(&config, Clock::new(move || now)).expect("a gate");
    let launch = Launch::new(["etcd", "--force-new-cluster"], [], None);
    if gate.decide(Means::Ordinary).is_ok()
        && matches!(start_alone_setting(&launch, &[], true), Ok(None))
    {
        replicas.checkers.see(&Event::MemberStarted { member, alone: true, at_ms: now.get() });
    }
}
