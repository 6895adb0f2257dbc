//! One survivor after another fails or is lost (*progress*, *one-writer*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::Digest;
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_member::host::clock::Clock;
use quorate_node::gate::{Gate, Means};

use super::gates::learn;
use super::replicas::Replicas;
use super::silent_executor::{decide, only, readmit_n3};
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::gates::configure;
use crate::sim::genesis::{MEMBERS, cluster};

const LOSS: &[&str] = &["accept-loss unknown"];

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(10));
    let mut broken = Vec::new();
    if survivors(&mut replicas, &mut broken).is_none() {
        broken.push("progress: a declaration or readmission is not decided".to_owned());
    }
    broken.extend(replicas.into_violations());
    broken
}

/// Plays a shorter scene: the only member that has rejoined the survivor is lost again.
pub(super) fn same_survivor(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(10));
    let survive = |replicas: &mut Replicas| {
        only(replicas, &["n2"]);
        let decision = declare(replicas, "n2", &[])?;
        finish(replicas, "n2", &decision, (Answer::Applied, Effect::Effective))
    };
    let mut broken = Vec::new();
    if survive(&mut replicas).and_then(|()| rejoin(&mut replicas)).is_none() {
        broken.push("progress: the first declaration or the readmission is not decided".to_owned());
    } else if survive(&mut replicas).is_none() {
        broken.push("progress: the survivor cannot be named again".to_owned());
    }
    broken.extend(replicas.into_violations());
    broken
}

/// Plays a declaration whose survivor is lost during the vote, and boots after another has taken its place.
pub(super) fn stranded(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    replicas.live(Span::from_secs(10));
    only(&mut replicas, &["n2"]);
    let mut broken = Vec::new();
    if declare_with(&mut replicas, "n1", &MEMBERS, LOSS).is_some() {
        broken.push("floor: a declaration is decided without its survivor's agent".to_owned());
    }
    let second = declare(&mut replicas, "n2", &[]);
    let effective = (Answer::Applied, Effect::Effective);
    if second.and_then(|it| finish(&mut replicas, "n2", &it, effective)).is_none() {
        broken.push("progress: the second declaration is not decided".to_owned());
    }
    let decided = replicas.decisions.len();
    only(&mut replicas, &["n1", "n2"]);
    if replicas.decisions.len() > decided {
        broken.push("one-writer: n1 replaces n2 by a vote from before n2 took writes".to_owned());
    }
    broken.extend(replicas.into_violations());
    broken
}

fn survivors(replicas: &mut Replicas, broken: &mut Vec<String>) -> Option<()> {
    only(replicas, &["n1"]);
    let first = declare(replicas, "n1", &[])?;
    finish(replicas, "n1", &first, (Answer::Failed, Effect::Ineffective))?;

    only(replicas, &["n2"]);
    let second = declare(replicas, "n2", &[]).or_else(|| declare(replicas, "n2", LOSS))?;
    if is_open(replicas, "n2") {
        broken.push("one-writer: n2 starts before the other gates have closed".to_owned());
    }
    finish(replicas, "n2", &second, (Answer::Applied, Effect::Effective))?;
    if !is_open(replicas, "n2") {
        broken.push("progress: the gate of the second survivor stays closed".to_owned());
    }

    // This one waits for the host of n4, which boots after the rejoin. n3 is never seen up here.
    if declare_with(replicas, "n4", &["n2"], LOSS).is_some() {
        broken.push("floor: a declaration is decided without its survivor's agent".to_owned());
    }
    rejoin(replicas)?;
    only(replicas, &["n2", "n4"]);
    if replicas.decisions.last()?.1.proposal.kind != Kind::Readmit {
        broken.push("one-writer: n3 is declared dead on word from before it rejoined".to_owned());
    }
    only(replicas, &["n4"]);
    let third = declare(replicas, "n4", LOSS)?;
    finish(replicas, "n4", &third, (Answer::Applied, Effect::Effective))?;

    only(replicas, &["n3"]);
    declare(replicas, "n3", LOSS)?;
    let history = replicas.machine().state().ledger()?.history();
    let standing = &history.cluster(&cluster())?.standing;
    if !standing.readmitted.contains_key("n3") {
        broken.push("one-writer: n3 may start on its disk from before its readmission".to_owned());
    }
    let is_dead = |member| standing.dead_identities.contains_key(&disk(member));
    if is_dead("n3") || !is_dead("n1") {
        broken.push("progress: the tombstones of the disks do not follow the survivor".to_owned());
    }
    Some(())
}

fn rejoin(replicas: &mut Replicas) -> Option<()> {
    let readmit = readmit_n3(replicas)?;
    finish(replicas, "n3", &readmit, (Answer::Applied, Effect::Effective))
}

/// Returns whether the gate of `member` allows a normal start, once its agent knows the whole log.
fn is_open(replicas: &Replicas, member: &str) -> bool {
    learn(replicas, member);
    let (now, config) = (replicas.now, configure(&replicas.genesis, member));
    Gate::of(&config, Clock::new(move || now)).expect("a gate").decide(Means::Ordinary).is_ok()
}

fn disk(member: &str) -> Digest {
    Digest::of(member.as_bytes())
}

fn declare(replicas: &mut Replicas, survivor: &str, more: &[&str]) -> Option<Decision> {
    declare_with(replicas, survivor, &[], more)
}

/// Proposes a declaration after which the agents of the `stopped` members stop them. The others are dead.
fn declare_with(
    replicas: &mut Replicas,
    survivor: &str,
    stopped: &[&str],
    more: &[&str],
) -> Option<Decision> {
    let mut params = vec![format!("survivor {survivor}")];
    for member in MEMBERS.iter().filter(|member| **member != survivor) {
        params.push(if stopped.contains(member) {
            format!("fenced {member} stop:decided")
        } else {
            format!("dead {member} attest:power-off")
        });
        // The first disk of n3 stays dead after its readmission, so only the second is named.
        let is_named = *member != "n3" || survivor == "n4";
        let identity = if is_named { disk(member).to_string() } else { "-".to_owned() };
        params.push(format!("identity {member} {identity}"));
    }
    let params: Vec<&str> = params.iter().map(String::as_str).chain(more.iter().copied()).collect();
    let (kind, target) = (Kind::DeclareDead, "cluster:east");
    decide(replicas, &Draft { by: "ana", kind, target, executors: &[survivor], params: &params })
}

fn finish(
    replicas: &mut Replicas,
    by: &str,
    decision: &Decision,
    (answer, effect): (Answer, Effect),
) -> Option<()> {
    replicas.live(decision.not_before.since(replicas.now));
    replicas.claim(by, decision).ok()?;
    replicas.report(by, decision, answer, effect);
    Some(())
}
