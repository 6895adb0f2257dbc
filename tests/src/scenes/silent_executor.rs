//! Executors fall silent before and after their claims, and the leader asks to
//! cancel every decision (*single-effect*, *dead-stays-dead*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_core::Body;

use super::replicas::Replicas;
use crate::invariants::Event;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, OPERATORS, cluster, set_rule};
use crate::sim::guarded::{Activity, ActivityKind};

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |charter| set_rule(charter, "grace", "30000"));
    let pause = Span::from_millis(8_000 + replicas.chance.below(4_000));
    replicas.live(pause);
    cut_off_at_work(&mut replicas);
    survivors(&mut replicas);
    replicas.into_violations()
}

/// An agent claims and starts, and is then cut off for longer than its decision lasts.
fn cut_off_at_work(replicas: &mut Replicas) -> Option<()> {
    let draft =
        Draft { by: "ana", kind: Kind::Drill, target: "lab", executors: &["n2"], params: &[] };
    let first = decide(replicas, &draft)?;
    replicas.claim("n2", &first).ok()?;
    let (number, proposal) = (first.number.get(), first.proposal.id().to_string());
    let activity =
        |what| Activity { agent: "n2".to_owned(), number, proposal: proposal.clone(), what };
    replicas.activities().send(activity(ActivityKind::Started)).ok()?;
    replicas.dark.insert("n2".to_owned());
    replicas.live(Span::from_secs(70));
    cancel(replicas, &first);
    drop(replicas.apply(Body::Continue { cluster: cluster(), number: first.number }));
    let second = replicas.decisions.last()?.1.clone();
    replicas.live(Span::from_secs(20));
    cancel(replicas, &second);
    replicas.dark.remove("n2");
    replicas.activities().send(activity(ActivityKind::Ended)).ok()?;
    replicas.report("n2", &second, Answer::Applied, Effect::Effective);
    Some(())
}

/// The first survivor is lost before it starts, the second one runs, and a readmission is cancelled.
fn survivors(replicas: &mut Replicas) -> Option<()> {
    only(replicas, &["n1"]);
    let first = declare(replicas, "n1")?;
    only(replicas, &["n2"]);
    cancel(replicas, &first);
    let second = declare(replicas, "n2")?;
    replicas.live(Span::from_secs(20));
    replicas.claim("n2", &second).ok()?;
    replicas.report("n2", &second, Answer::Applied, Effect::Effective);

    let readmit = readmit_n3(replicas)?;
    only(replicas, &["n2"]);
    cancel(replicas, &readmit);
    // A gate starts every member that the log does not list as dead.
    let dead = replicas.machine().state().ledger()?.tombstoned(&cluster());
    for member in MEMBERS.iter().filter(|member| dead.iter().all(|it| it.as_str() != **member)) {
        replicas.checkers.see(&Event::MemberStarted {
            member,
            alone: false,
            at_ms: replicas.now.get(),
        });
    }

    // n4 has missed everything that n2 wrote alone.
    only(replicas, &["n4"]);
    declare(replicas, "n4").map(drop)
}

/// Switches the host of n3 on, and has its readmission decided.
pub(super) fn readmit_n3(replicas: &mut Replicas) -> Option<Decision> {
    replicas.dark.remove("n3");
    let params = &["directory /data/n3", "host host-3", "member n3", "method join"];
    let draft =
        Draft { by: "ben", kind: Kind::Readmit, target: "member:n3", executors: &["n3"], params };
    decide(replicas, &draft)
}

/// Switches off every host but `running`, and waits until that is known.
pub(super) fn only(replicas: &mut Replicas, running: &[&str]) {
    for member in MEMBERS {
        if running.contains(&member) {
            replicas.dark.remove(member);
        } else {
            replicas.down.entry(member.to_owned()).or_insert(replicas.now);
            replicas.dark.insert(member.to_owned());
        }
    }
    replicas.live(Span::from_secs(40));
}

fn declare(replicas: &mut Replicas, survivor: &str) -> Option<Decision> {
    let others = MEMBERS.iter().filter(|member| **member != survivor);
    let listed =
        |member| [format!("dead {member} attest:power-off"), format!("identity {member} -")];
    let params: Vec<String> =
        others.flat_map(listed).chain([format!("survivor {survivor}")]).collect();
    let params: Vec<&str> = params.iter().map(String::as_str).collect();
    let (kind, target) = (Kind::DeclareDead, "cluster:east");
    decide(replicas, &Draft { by: "ana", kind, target, executors: &[survivor], params: &params })
}

/// Has the operators approve a proposal, and returns its decision if there is one.
pub(super) fn decide(replicas: &mut Replicas, draft: &Draft<'_>) -> Option<Decision> {
    let proposal = replicas.draft(draft, Span::from_secs(150));
    replicas.put_to_vote(&proposal, &[&OPERATORS[..], &MEMBERS[..]].concat());
    replicas.live(Span::from_secs(10));
    let (_, decision) = replicas.decisions.last()?;
    (decision.proposal == proposal).then(|| decision.clone())
}

fn cancel(replicas: &mut Replicas, decision: &Decision) {
    drop(replicas.apply(Body::Cancel { cluster: cluster(), number: decision.number }));
}
