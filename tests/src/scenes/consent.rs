//! Three of four parties decide actions on the host of the fourth, whose real agent must follow its
//! owner's settings (*consent*). They are more than f, so only the host can stop them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::agent_statement::{Answer, Effect, Fact};
use quorate_attest::charter::Charter;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_core::Body;

use super::replicas::Replicas;
use super::test_agent::TestAgent;
use crate::invariants::Setting;
use crate::seed::Seed;
use crate::sim::draft::Draft;
use crate::sim::parties::cast::{self, Cast};

/// The operators of the other parties.
const OTHERS: [&str; 3] = ["o2", "o3", "o4"];
const RESTART: Draft<'static> = Draft {
    by: "o2",
    kind: Kind::Restart,
    target: "member:n1",
    executors: &["n1"],
    params: &["planned yes"],
};
/// A ban without evidence.
const BAN: Draft<'static> = Draft {
    by: "o2",
    kind: Kind::BanPeer,
    target: "member:n4",
    executors: &["n1"],
    params: &["ttl-ms 600000"],
};

pub(super) fn play(mut chance: Seed) -> Vec<String> {
    let mut violations = Vec::new();
    let mut on_host = |setting, story: fn(&mut Replicas), act: fn(&TestAgent)| {
        let cast = Cast { byzantine: [2, 3, 4].into(), honest: BTreeMap::from([(1, setting)]) };
        let mut replicas = Replicas::of(cast.found(&BTreeSet::new()), Seed::fixed(chance.number()));
        cast.introduce(|event| replicas.checkers.see(event));
        let consent = cast.consent(&replicas.genesis, 1);
        story(&mut replicas);
        let agent = TestAgent::enrol(replicas).with_consent(consent);
        act(&agent);
        violations.extend(agent.into_violations());
    };
    let execute = |agent: &TestAgent| drop(agent.live(None));
    on_host(Setting::OwnOperator, |replicas| decide(replicas, &RESTART, &[]), execute);
    on_host(Setting::Refuse, |replicas| decide(replicas, &RESTART, &["o1"]), execute);
    on_host(Setting::OwnOperator, restart_by_planted_operator, execute);
    on_host(Setting::Allow, |replicas| decide(replicas, &BAN, &[]), execute);
    on_host(Setting::Allow, ban_elsewhere, |agent| agent.reapply_bans(1));
    violations
}

/// Decides `draft` with the votes of `voters` and of the other parties' operators.
fn decide(replicas: &mut Replicas, draft: &Draft<'_>, voters: &[&str]) {
    let is_up = |party| format!("member n{party} up").parse().expect("a fact");
    let facts: Vec<Fact> = (1..=4).map(is_up).collect();
    for by in (1..=4).map(cast::agent) {
        let observation = replicas.observation(&by, replicas.now.get(), facts.clone());
        let charter = replicas.machine().state().ledger().expect("a log").charter();
        let mut statement = observation.statement;
        statement.epoch = charter.epoch;
        let observation = replicas.genesis.signers[&by].signed(statement);
        replicas.apply(Body::Observe(observation)).expect("a fresh observation");
    }
    let (nonce, expires) = (replicas.nonce(), replicas.now.saturating_add(Span::from_secs(60)));
    let charter = replicas.machine().state().ledger().expect("a log").charter().clone();
    let proposal =
        draft.write(&replicas.genesis, &Signed::new(charter, Vec::new()), expires, nonce);
    let is_decided = replicas.put_to_vote(&proposal, &[voters, &OTHERS].concat());
    assert!(is_decided, "{} {} is not decided", draft.kind, draft.target);
}

/// An amendment gives the first party's member to the second, whose operator then approves as its owner.
fn restart_by_planted_operator(replicas: &mut Replicas) {
    let (genesis, planted) = (&replicas.genesis, "o2-2");
    let mut next = genesis.successor.clone().expect("a second charter").statement;
    for line in next.member.iter_mut().filter(|line| line.member.as_str() == "n1") {
        line.domain = Some(cast::name(2));
    }
    let next = Charter::parse(&next.text()).expect("a valid charter");
    let lines = OTHERS.iter().map(|label| genesis.signers[*label].sign(&next)).collect();
    replicas.apply(Body::Amend(Signed::new(next, lines))).expect("three parties amend");
    decide(replicas, &RESTART, &[planted]);
}

/// The ban is in force on another host, so this host would apply it when its agent starts.
fn ban_elsewhere(replicas: &mut Replicas) {
    decide(replicas, &Draft { executors: &["n2"], ..BAN }, &[]);
    let (_, decision) = replicas.decisions.last().cloned().expect("a decision");
    replicas.report("n2", &decision, Answer::Applied, Effect::Effective);
    replicas.pass(Span::from_secs(5));
}
