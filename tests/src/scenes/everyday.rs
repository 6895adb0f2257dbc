//! Ordinary days: automation restarts only what has crashed or hangs, and does so promptly (*never-worse*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::reading::health::MemberCondition::{
    Alive, CannotStart, Crashed, Hung, Participating, Stopped,
};
use quorate_attest::remediation::Kind;
use quorate_node::app::{ProcessState, Signs};
use quorate_node::execute::Settled;

use super::replicas::Replicas;
use super::test_agent::TestAgent;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, set_rule};

/// An agent classifies its member after each of many events.
pub(super) fn conditions(_: Seed) -> Vec<String> {
    let silent = Signs { is_overdue: true, ..Signs::default() };
    let well = Signs { passes_probe: true, participates: true, ..silent };
    let ended = Signs { process: ProcessState::Ended, ..silent };
    let events = [
        ("no event", well, Participating),
        ("a short silence", Signs::default(), Alive),
        ("a long silence", silent, Hung),
        ("an error", Signs { answers: true, ..silent }, Alive),
        ("a fatal error", Signs { has_fatal_trouble: true, ..well }, Hung),
        ("a defragmentation", Signs { is_busy: true, ..silent }, Alive),
        (
            "SIGSTOP beside busy children",
            Signs { process: ProcessState::Paused, is_busy: true, ..well },
            Hung,
        ),
        ("a slow start", Signs { process: ProcessState::Starting, ..silent }, Alive),
        ("a state transfer", Signs { listens_elsewhere: true, ..silent }, Alive),
        ("maintenance outside its unit", Signs { listens_elsewhere: true, ..ended }, Alive),
        ("a wait for space", Signs { has_disk_fault: true, ..silent }, Alive),
        ("an end on a full disk", Signs { has_disk_fault: true, ..ended }, CannotStart),
        ("a closed gate", Signs { process: ProcessState::AtGate, ..silent }, CannotStart),
        ("a removal", Signs { has_obstacle: true, is_stopped: true, ..ended }, CannotStart),
        ("a planned stop", Signs { is_stopped: true, ..ended }, Stopped),
        ("a slow shutdown", Signs { is_stopped: true, ..silent }, Stopped),
        ("a crash behind a proxy", Signs { answers: true, is_busy: true, ..ended }, Crashed),
    ];
    let wrong = events.into_iter().filter(|(_, signs, expected)| signs.condition() != *expected);
    wrong
        .map(|(event, signs, _)| format!("never-worse: {event} gives {}", signs.condition()))
        .collect()
}

/// Returns whether the restart that the agent of n2 proposes is decided. It then ends with `effect`.
fn restart(replicas: &mut Replicas, params: &[&str], effect: Effect) -> bool {
    let draft =
        Draft { by: "n2", kind: Kind::Restart, target: "member:n2", executors: &["n2"], params };
    let proposal = replicas.draft(&draft, Span::from_secs(2));
    let is_decided = replicas.put_to_vote(&proposal, &MEMBERS);
    if let Some((_, decision)) = replicas.decisions.last().cloned().filter(|_| is_decided) {
        replicas.report("n2", &decision, Answer::Applied, effect);
    }
    is_decided
}

/// A member is busy, crashes again and again, and ends in a crash loop. Another one no longer hangs.
pub(super) fn restarts(chance: Seed) -> Vec<String> {
    let mut replicas =
        Replicas::found(chance, |charter| set_rule(charter, "retry-cap", "2/2/3600000"));
    let mut broken = Vec::new();
    replicas.down.insert("n2".to_owned(), replicas.now);
    replicas.busy.insert("n2".to_owned());
    replicas.live(Span::from_secs(5));
    if restart(&mut replicas, &[], Effect::Effective) {
        broken.push("never-worse: a restart is decided against the member's own agent".to_owned());
    }
    replicas.busy.clear();
    replicas.live(Span::from_secs(5));
    let mut start = |after, effect| {
        replicas.live(Span::from_secs(after));
        restart(&mut replicas, &["crashed yes"], effect)
    };
    if ![1, 1, 35, 1].into_iter().all(|after| start(after, Effect::Effective)) {
        broken.push("never-worse: a cap keeps a crashed member down".to_owned());
    }
    if start(1, Effect::Effective) || (0..3).all(|_| start(35, Effect::Ineffective)) {
        broken.push("budget: a crash loop evades the retry cap".to_owned());
    }
    replicas.down.clear();
    replicas.live(Span::from_secs(30));
    let (kind, params) = (Kind::Restart, &["hung yes"]);
    let draft = Draft { by: "n1", kind, target: "member:n1", executors: &["n1"], params };
    let last = replicas.draft(&draft, Span::from_secs(60));
    let is_decided = replicas.put_to_vote(&last, &MEMBERS);
    replicas.pass(Span::from_secs(10));
    let agent = TestAgent::enrol(replicas);
    if !is_decided {
        broken.push("progress: the restart of a hung member is not decided".to_owned());
    } else if !matches!(agent.live(None), Some(Settled::Reported(it)) if it.answer == Answer::RefusedPrecondition)
    {
        broken
            .push("never-worse: an agent restarts a member that it does not find hung".to_owned());
    }
    [broken, agent.into_violations()].concat()
}
