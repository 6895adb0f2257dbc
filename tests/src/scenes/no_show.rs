//! Executors fall silent before and after their claims, under rules version 2, and the leader asks to
//! cancel every decision (*single-effect*, *dead-stays-dead*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::RuleLine;
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::operator_statement::Scope;
use quorate_attest::remediation::Kind;
use quorate_core::Body;

use super::council::Council;
use crate::invariants::Event;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::founding::{MEMBERS, OPERATORS, cluster};
use crate::sim::guarded::{Deed, What};

/// Plays the scene.
pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut council = Council::found(chance, |charter| {
        charter.rule.retain(|line| !["grace", "version"].contains(&line.rule.as_str()));
        charter.rule.extend([("grace", "30000"), ("version", "2")].map(|(rule, value)| RuleLine {
            scope: Scope::All,
            rule: rule.parse().expect("a rule"),
            value: value.parse().expect("a word"),
        }));
        charter.rule.sort_by_key(|line| line.rule.to_string());
    });
    let pause = Span::from_millis(8_000 + council.chance.below(4_000));
    council.live(pause);
    cut_off_at_work(&mut council);
    survivors(&mut council);
    council.adjourn()
}

/// An agent claims and starts, and is then cut off for longer than its decision lasts.
fn cut_off_at_work(council: &mut Council) -> Option<()> {
    let draft =
        Draft { by: "ana", kind: Kind::Drill, target: "lab", executors: &["n2"], params: &[] };
    let first = decide(council, &draft)?;
    council.claim("n2", &first).ok()?;
    let (number, proposal) = (first.number.get(), first.proposal.id().to_string());
    let deed = |what| Deed { agent: "n2".to_owned(), number, proposal: proposal.clone(), what };
    council.deeds().send(deed(What::Started)).ok()?;
    council.dark.insert("n2".to_owned());
    council.live(Span::from_secs(70));
    cancel(council, &first);
    drop(council.apply(Body::Continue { cluster: cluster(), number: first.number }));
    let second = council.decisions.last()?.1.clone();
    council.live(Span::from_secs(20));
    cancel(council, &second);
    council.dark.remove("n2");
    council.deeds().send(deed(What::Ended)).ok()?;
    council.report("n2", &second, Answer::Applied, Effect::Effective);
    Some(())
}

/// The first survivor is lost before it starts, the second one runs, and a readmission is cancelled.
fn survivors(council: &mut Council) -> Option<()> {
    only(council, &["n1"]);
    let first = declare(council, "n1")?;
    only(council, &["n2"]);
    cancel(council, &first);
    let second = declare(council, "n2")?;
    council.live(Span::from_secs(20));
    council.claim("n2", &second).ok()?;
    council.report("n2", &second, Answer::Applied, Effect::Effective);

    council.dark.remove("n3");
    let params = &["directory /data/n3", "host host-3", "member n3", "method join"];
    let draft =
        Draft { by: "ben", kind: Kind::Readmit, target: "member:n3", executors: &["n3"], params };
    let readmit = decide(council, &draft)?;
    only(council, &["n2"]);
    cancel(council, &readmit);
    // A gate starts every member that the log does not list as dead.
    let dead = council.machine().state().ledger()?.tombstoned(&cluster());
    for member in MEMBERS.iter().filter(|member| dead.iter().all(|it| it.as_str() != **member)) {
        council.court.see(&Event::MemberStarted { member, alone: false, at_ms: council.now.get() });
    }

    // n4 has missed everything that n2 wrote alone.
    only(council, &["n4"]);
    declare(council, "n4").map(drop)
}

/// Switches off every host but `running`, and waits until that is known.
pub(super) fn only(council: &mut Council, running: &[&str]) {
    for member in MEMBERS {
        if running.contains(&member) {
            council.dark.remove(member);
        } else {
            council.down.entry(member.to_owned()).or_insert(council.now);
            council.dark.insert(member.to_owned());
        }
    }
    council.live(Span::from_secs(40));
}

fn declare(council: &mut Council, survivor: &str) -> Option<Decision> {
    let others = MEMBERS.iter().filter(|member| **member != survivor);
    let listed =
        |member| [format!("dead {member} attest:power-off"), format!("identity {member} -")];
    let params: Vec<String> =
        others.flat_map(listed).chain([format!("survivor {survivor}")]).collect();
    let params: Vec<&str> = params.iter().map(String::as_str).collect();
    let (kind, target) = (Kind::DeclareDead, "cluster:east");
    decide(council, &Draft { by: "ana", kind, target, executors: &[survivor], params: &params })
}

/// Has the operators approve a proposal, and returns its decision if there is one.
pub(super) fn decide(council: &mut Council, draft: &Draft<'_>) -> Option<Decision> {
    let proposal = council.draft(draft, Span::from_secs(150));
    council.put_to_vote(&proposal, &[&OPERATORS[..], &MEMBERS[..]].concat());
    council.live(Span::from_secs(10));
    let (_, decision) = council.decisions.last()?;
    (decision.proposal == proposal).then(|| decision.clone())
}

fn cancel(council: &mut Council, decision: &Decision) {
    drop(council.apply(Body::Cancel { cluster: cluster(), number: decision.number }));
}
