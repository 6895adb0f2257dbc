//! An agent bans a peer for five seconds and is then partitioned. When the ban expires, another agent is in the middle
//! of an action (*single-effect*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;

use super::replicas::Replicas;
use super::test_agent::TestAgent;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::genesis::{MEMBERS, cluster};
use crate::sim::guarded::{Activity, ActivityKind};

pub(super) fn play(chance: Seed) -> Vec<String> {
    let mut agent = TestAgent::enrol(Replicas::found(chance, |_| {}));
    let (target, params): (_, &[&str]) = ("peer:7", &["ttl-ms 5000"]);
    let ban = Draft { by: "ana", kind: Kind::BanPeer, target, executors: &["n1"], params };
    decide(&mut agent.api.replicas.blocking_lock(), &ban);
    drop(agent.live(None));
    agent.known = Some(agent.api.replicas.blocking_lock().trust().view());
    let target = "member:n2";
    let other = Draft { by: "ana", kind: Kind::CleanDisk, target, executors: &["n2"], params: &[] };
    if others_go_on(&mut agent.api.replicas.blocking_lock(), &other) {
        agent.undo_what_is_due();
    }
    agent.into_violations()
}

/// A member is isolated for a while, and meanwhile its disk is cleaned (*progress*).
pub(super) fn other_action(chance: Seed) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |_| {});
    let (target, executors) = ("member:n5", &["n5"]);
    for (kind, params) in [(Kind::IsolateMember, &["ttl-ms 60000"][..]), (Kind::CleanDisk, &[])] {
        replicas.live(Span::from_secs(6));
        let draft = Draft { by: "ana", kind, target, executors, params };
        assert!(decide(&mut replicas, &draft), "nothing holds {kind} back");
        let decision = replicas.decisions.last().expect("a decision").1.clone();
        replicas.report("n5", &decision, Answer::Applied, Effect::Effective);
    }
    let isolation = &replicas.decisions[0].1.proposal;
    let history = replicas.machine().state().ledger().expect("a log").history();
    let last = history.last_on(&cluster(), &isolation.target);
    if last.is_none_or(|last| last.proposal != isolation.id()) {
        return vec!["progress: an isolation outlasts its time to live".to_owned()];
    }
    replicas.into_violations()
}

/// Has all voters approve it, and returns whether it was decided.
fn decide(replicas: &mut Replicas, draft: &Draft<'_>) -> bool {
    replicas.observe();
    let proposal = replicas.draft(draft, Span::from_secs(60));
    replicas.put_to_vote(&proposal, &MEMBERS)
}

/// The other agent begins, and takes its time. It does not if the ban has come to no clear end.
fn others_go_on(replicas: &mut Replicas, draft: &Draft<'_>) -> bool {
    replicas.pass(Span::from_secs(1));
    if !decide(replicas, draft) {
        return false;
    }
    let decision = &replicas.decisions.last().expect("a decision").1;
    let (number, proposal) = (decision.number.get(), decision.proposal.id().to_string());
    let activity =
        Activity { agent: "n2".to_owned(), number, proposal, what: ActivityKind::Started };
    replicas.activities().send(activity).expect("the replicas listen");
    replicas.look();
    replicas.pass(Span::from_secs(5));
    true
}
