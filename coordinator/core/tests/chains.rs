//! Bans in a BFT cluster: their floors, their budgets and their ends.

mod common;

use std::net::IpAddr;

use common::{CheckLevel, Draft, World, signer};
use quorate_attest::agent_statement::Fact;
use quorate_attest::chain_facts::{PeerMinimum, VotingPower};
use quorate_attest::id::{Digest, MemberId};
use quorate_attest::refusal::Cause;
use quorate_attest::vote::VoteChoice;
use quorate_core::{Body, Rejection, Running};

const FOUR: [&str; 4] = ["a", "b", "c", "d"];
const SEVEN: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];

fn id(member: &str) -> MemberId {
    member.parse().expect("a member")
}

/// Returns the charter's lines of one more member.
fn joining(member: &str, mode: &str) -> [String; 2] {
    [format!("member c {member} -"), format!("agent c {member} {mode} {}", signer(member).vkey())]
}

/// Founds the cluster `c` with the budgets that `init` writes. Every agent reports its member as up.
fn chain(members: &[&str], more: &[String]) -> World {
    let mut lines = vec![
        "rule * quorum bft",
        "rule * ban-cap f",
        "budget * cluster 2 600000 300000",
        "budget * global 4 600000 0",
        "budget * target 2 3600000 600000",
    ];
    let joined: Vec<String> = members.iter().flat_map(|it| joining(it, "observer")).collect();
    lines.extend(joined.iter().chain(more).map(String::as_str));
    let mut world = World::founded(CheckLevel::Everything, &lines);
    members.iter().for_each(|member| observe(&mut world, member, &[]));
    world
}

fn apply(world: &mut World, body: Body) {
    world.apply(body).outcome.expect("it is accepted");
}

/// Has an agent report its own member as up, and `facts`.
fn observe(world: &mut World, agent: &str, facts: &[Fact]) {
    let mut words = vec![format!("{agent}:up")];
    words.extend(facts.iter().map(|fact| fact.to_string().replace(' ', "=")));
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    world.now += 1;
    let body = world.observe("c", agent, world.now, 0, &words);
    apply(world, body);
}

/// Opens a proposal called `name`. A ban lasts a day, and has its rollback.
fn open(world: &mut World, name: &str, mut draft: Draft, executors: &[&str]) {
    draft.executors = executors.iter().map(ToString::to_string).collect();
    if draft.kind.as_str() == "ban-peer" {
        draft.params = vec!["ttl-ms 86400000".into(), format!("rollback {}", Digest::of(b"unban"))];
    }
    let proposal = world.draft(&draft, u8::try_from(world.proposals.len()).expect("few"));
    world.proposals.insert(name.to_owned(), proposal.clone());
    apply(world, Body::Open(proposal));
}

fn open_ban(world: &mut World, target: &str, executors: &[&str]) {
    open(world, target, Draft::new("ban-peer", target, "ana"), executors);
}

/// Has all operators approve, and returns whether the proposal then holds the slot.
fn approve(world: &mut World, name: &str) -> bool {
    let body = world.vote(name, VoteChoice::Approve, &["ana", "ben", "chen"]);
    apply(world, body);
    running(world).is_some_and(|it| it.proposal_id() == world.id(name))
}

fn running(world: &World) -> Option<&Running> {
    world.machine.state().ledger()?.running(&"c".parse().expect("a cluster"))
}

fn number(world: &World) -> Option<u64> {
    running(world).map(|it| it.newest().get())
}

/// Has `agents` report on the newest decision.
fn report(world: &mut World, name: &str, agents: &[&str], effect: &str) {
    for agent in agents {
        let body = world.report(name, agent, number(world).expect("a decision"), "applied", effect);
        apply(world, body);
    }
}

fn blockers(world: &World, name: &str) -> Vec<Rejection> {
    world.machine.standing(world.time(), &world.id(name)).expect("it is open").waiting_for
}

/// Returns the facts of the refusal by `rule`, or nothing if it does not refuse.
fn refusal(world: &World, name: &str, rule: &str) -> String {
    let facts = blockers(world, name).into_iter().find_map(|blocker| {
        let Rejection::Rule(refused) = blocker else { return None };
        (refused.rule.as_str() == rule).then(|| refused.readable_facts().join(" "))
    });
    facts.unwrap_or_default()
}

fn counted_bans(world: &World) -> usize {
    let ledger = world.machine.state().ledger().expect("a ledger");
    ledger.outages().of(&"c".parse().expect("a cluster"), world.time()).count()
}

/// Returns the facts of the members a to d and of validators outside the charter. A negative power does
/// not participate.
fn powers(members: [i64; 4], outside: &[i64]) -> Vec<Fact> {
    let mut set = VotingPower::new(FOUR.map(id));
    for (member, power) in FOUR.into_iter().zip(members) {
        set.add(Some(&id(member)), power.unsigned_abs(), power > 0);
    }
    outside.iter().for_each(|power| set.add(None, power.unsigned_abs(), *power > 0));
    set.facts()
}

#[test]
fn a_ban_must_leave_more_than_two_thirds_of_the_voting_power() {
    let mut world = chain(&FOUR, &[]);
    open_ban(&mut world, "member:d", &["a"]);
    open_ban(&mut world, "peer:192.0.2.9", &["a"]);
    let mut floor = |name: &str, facts: Vec<Fact>| {
        FOUR.iter().for_each(|agent| observe(&mut world, agent, &facts));
        refusal(&world, name, "quorum-floor")
    };
    assert_eq!(
        floor("member:d", powers([20, 20, 20, 40], &[])),
        "target=d power_after=60 total_power=100 quorum=67"
    );
    assert_ne!(floor("member:d", powers([1, 2, 3, 3], &[])), "", "two thirds are too few");
    assert_eq!(floor("member:d", powers([49, 49, -1, 1], &[])), "");
    assert!(floor("member:d", powers([1, 1, -1, 1], &[])).ends_with("not_signing=c"));
    assert_eq!(floor("member:d", powers([1, 1, 1, 20], &[30, 30, -10])), "");
    assert_ne!(floor("member:d", powers([1, 1, 1, 1], &[30, -30])), "");
    // An address may be that of the largest validator, inside the charter or not.
    assert_eq!(floor("peer:192.0.2.9", powers([1, 1, 1, 1], &[1, 1])), "");
    assert_ne!(floor("peer:192.0.2.9", powers([1, 1, 1, 1], &[3, 1])), "");
    assert_eq!(floor("member:d", Vec::new()), "", "without facts, three of four are enough");
}

#[test]
fn one_agent_can_neither_overrule_the_others_nor_hide_that_its_member_is_idle() {
    let mut world = chain(&FOUR, &[]);
    open_ban(&mut world, "member:d", &["a"]);
    for (honest, lie, waits) in [
        ([20, 20, 20, 40], [33, 33, 33, 1], true),
        ([33, 33, 33, 1], [20, 20, 20, 40], false),
        ([25, 25, -25, 25], [25, 25, 25, 25], true),
    ] {
        for liar in ["c", "d"] {
            for agent in FOUR {
                observe(&mut world, agent, &powers(if agent == liar { lie } else { honest }, &[]));
            }
            assert_eq!(!blockers(&world, "member:d").is_empty(), waits, "{honest:?} {liar}");
        }
    }
}

#[test]
fn a_ban_below_the_peer_minimum_names_the_setting_and_can_be_overridden() {
    let mut world = chain(&FOUR, &[]);
    for agent in FOUR {
        let others = (1..=4).zip(FOUR).filter(|(_, member)| *member != agent);
        let peers: Vec<_> =
            others.map(|(at, it): (u8, _)| (IpAddr::from([192, 0, 2, at]), Some(id(it)))).collect();
        let node = PeerMinimum::new("MinPeers", 3, &peers).expect("a setting");
        observe(&mut world, agent, &node.facts());
    }
    let targets = ["member:d", "peer:192.0.2.4", "peer:d.example", "peer:192.0.2.9"];
    for target in targets {
        open_ban(&mut world, target, &["a"]);
    }
    let waits = targets.map(|target| !refusal(&world, target, "peer-minimum").is_empty());
    assert_eq!(waits, [true, true, true, false]);
    assert_eq!(
        refusal(&world, "member:d", "peer-minimum"),
        "target=d setting=MinPeers minimum=3 peers_after=2 members=a,b,c"
    );
    let remedy = blockers(&world, "member:d")[0].remedy().expect("a next step");
    assert!(remedy.contains("MinPeers to 2") && remedy.contains("--rule peer-minimum"), "{remedy}");
    let body = world.override_of("peer-minimum", "member:d", 60_000, &["ana"]);
    apply(&mut world, body);
    assert!(approve(&mut world, "member:d"));
}

#[test]
fn the_ban_cap_follows_the_roster() {
    let mut world = chain(&SEVEN, &[]);
    open_ban(&mut world, "member:g", &["a"]);
    assert!(approve(&mut world, "member:g"));
    // Other nodes relay for it, but its address is blocked.
    report(&mut world, "member:g", &["a"], "ineffective");
    open_ban(&mut world, "member:f", &["a"]);
    assert_eq!(refusal(&world, "member:f", "ban-cap"), "");
    let changes = ["member c e remove", "agent c e remove"].map(String::from);
    let body = world.amendment(&changes, &["ana", "ben"]);
    apply(&mut world, body);
    open_ban(&mut world, "member:f", &["a"]);
    assert_eq!(refusal(&world, "member:f", "ban-cap"), "bans=1 cap=1");
}

#[test]
fn a_view_change_and_an_unban_follow_a_ban_at_once() {
    let mut world = chain(&SEVEN, &[]);
    open_ban(&mut world, "member:g", &["a"]);
    assert!(approve(&mut world, "member:g"));
    report(&mut world, "member:g", &["a"], "effective");
    let view_change = |height: u64| Draft {
        params: vec![format!("height {height}")],
        ..Draft::new("force-view-change", "member:a", "ana")
    };
    open(&mut world, "first", view_change(7), &["a"]);
    assert!(approve(&mut world, "first"));
    report(&mut world, "first", &["a"], "effective");
    open(&mut world, "unban", Draft::new("unban-peer", "member:g", "ana"), &["a"]);
    assert!(approve(&mut world, "unban"));
    report(&mut world, "unban", &["a"], "effective");
    assert_eq!(counted_bans(&world), 0);

    open(&mut world, "second", view_change(8), &["a"]);
    let waits = blockers(&world, "second");
    assert!(matches!(waits[..], [Rejection::Cooldown { .. }]), "{waits:?}");
    open(&mut world, "needless", Draft::new("unban-peer", "member:g", "ana"), &["a"]);
    assert!(!approve(&mut world, "needless"));
}

#[test]
fn one_report_of_harm_orders_the_rollback_and_a_refused_one_is_ordered_again() {
    let mut world = chain(&FOUR, &[]);
    open_ban(&mut world, "member:d", &["a", "b", "c"]);
    assert!(approve(&mut world, "member:d"));
    report(&mut world, "member:d", &["a"], "inconclusive");
    report(&mut world, "member:d", &["b"], "harmful");
    assert_eq!(number(&world), Some(2));
    let body = world.refusals("c", 2, Cause::Clock, &["1", "2", "3"]);
    apply(&mut world, body);
    assert_eq!(number(&world), Some(3));
    let body = world.refusals("c", 3, Cause::Clock, &["1", "2", "3"]);
    apply(&mut world, body);
    assert_eq!(number(&world), Some(1), "after a second refusal it waits");
    world.now = world.machine.next_deadline().expect("a deadline").get() - common::START;
    world.apply(Body::Tick);
    assert_eq!(number(&world), Some(4));
    report(&mut world, "member:d", &["a", "b", "c"], "effective");
    assert_eq!((number(&world), counted_bans(&world)), (None, 0));
}

#[test]
fn a_rolled_back_ban_frees_the_cap_unless_one_host_may_have_kept_it() {
    for (at_b, refused) in [("effective", ""), ("ineffective", "bans=1 cap=1")] {
        let mut world = chain(&FOUR, &[]);
        open_ban(&mut world, "member:d", &["a", "b"]);
        assert!(approve(&mut world, "member:d"));
        report(&mut world, "member:d", &["a"], "harmful");
        report(&mut world, "member:d", &["a"], "effective");
        report(&mut world, "member:d", &["b"], at_b);
        open_ban(&mut world, "member:c", &["a"]);
        assert_eq!(refusal(&world, "member:c", "ban-cap"), refused);
    }
}

#[test]
fn a_ban_that_is_harmful_after_an_amendment_frees_the_slot_for_its_unban() {
    let mut world = chain(&FOUR, &[]);
    open_ban(&mut world, "member:d", &["a"]);
    assert!(approve(&mut world, "member:d"));
    let body = world.amendment(&["rule * grace 1000".to_owned()], &["ana", "ben"]);
    apply(&mut world, body);
    report(&mut world, "member:d", &["a"], "harmful");
    assert_eq!((number(&world), counted_bans(&world)), (None, 1));
    open(&mut world, "unban", Draft::new("unban-peer", "member:d", "ana"), &["a"]);
    assert!(approve(&mut world, "unban"));
}

#[test]
fn a_lost_enforcer_holds_the_slot_only_for_the_start_window() {
    let more = [&joining("s", "mute")[..], &["rule c role-s enforcer".to_owned()]].concat();
    let mut world = chain(&FOUR, &more);
    open_ban(&mut world, "member:d", &["a", "s"]);
    assert!(approve(&mut world, "member:d"), "{:?}", blockers(&world, "member:d"));
    report(&mut world, "member:d", &["a"], "effective");
    world.now = world.machine.next_deadline().expect("a deadline").get() - common::START;
    let applied = world.apply(Body::Tick);
    assert_eq!((applied.effects.len(), number(&world)), (1, Some(2)), "a leaf, and no alarm");
    report(&mut world, "member:d", &["a"], "effective");
    assert_eq!((number(&world), counted_bans(&world)), (None, 1));
    // No member can be spared now, but the enforcer takes nothing from the quorum.
    open(&mut world, "restart", Draft::new("restart", "member:s", "ana"), &["s"]);
    assert_eq!(refusal(&world, "restart", "quorum-floor"), "");
}
