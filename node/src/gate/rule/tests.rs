//! The rule on FAKE facts about the member n2: each answer, and which refusal wins.

use std::time::Duration;

use quorate_attest::agent_statement::Effect;
use quorate_attest::charter::Version;
use quorate_attest::id::{Digest, Nonce};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::Span;
use quorate_attest::reading::data::{DiskClass, Era, Start as DiskStart};
use quorate_attest::remediation::Kind;
use quorate_member::host::Contents;
use quorate_world::{CLUSTER, World, note_signer};

use super::*;
use crate::log::trust::{Anchor, Trust};

/// A change of the log, a change of the facts, and a part of the answer.
type Case = (fn(&mut World), fn(&mut Facts<'_>, &World), &'static str);

/// The world's own `Trust` is of another build of this crate, so its state crosses as bytes.
fn trust(world: &World) -> Trust {
    let pinned = borsh::to_vec(&world.trust().pinned().unwrap()).unwrap();
    Trust::resume(Anchor::of(&world.charter), &borsh::from_slice(&pinned).unwrap()).unwrap()
}

/// Returns the rule's answer in words, for a member that would start but for `cases`.
fn answer(cases: &[Case]) -> String {
    let mut world = World::new();
    cases.iter().for_each(|(log, ..)| log(&mut world));
    let agent = note_signer("agent", "n2").vkey().name().clone();
    let who = Who { cluster: CLUSTER.parse().unwrap(), member: "n2".parse().unwrap(), agent };
    let view = trust(&world).view();
    let mut facts = Facts {
        who: &who,
        pinned: &world.charter.statement,
        is_fenceable: false,
        now: world.now,
        planned: None,
        program: AloneProgram::Found,
        answer: Ok(Answer::Ordinary),
        known: Ok(Known { view, dead_since: None, is_heard: true, era: Era::default() }),
        place: Place { host: "host-b".into(), directory: None, contents: Contents::NotNamed },
        is_where_readmitted: false,
        marker_damage: None,
        key: Ok(KeyStanding::Listed),
        isolated_by: None,
        held: Ok(HeldFile::None),
        halted: Ok(HeldFile::None),
        used: Ok(None),
        asked: Asked {
            statements: Some(PeerReplies::Missing(vec!["no statement from n1".into()])),
            permit: Some(Ok(None)),
            testimonies: Some(Vec::new()),
            disk: Some(DiskFacts::fake(&who.member, DiskClass::Intact, DiskStart::Allowed)),
            loss: Some(Ok(())),
        },
    };
    cases.iter().for_each(|(_, change, _)| change(&mut facts, &world));
    match judge(&facts) {
        Ok(Opening { start: Start::Alone(token), .. }) => format!("starts alone under {token}"),
        Ok(Opening { grounds: None, warnings, .. }) => format!("starts with {warnings:?}"),
        Ok(Opening { grounds: Some((grounds, _)), .. }) => format!("starts on {grounds:?}"),
        Err(Closed::Ask(need)) => format!("asks for {need:?}"),
        Err(Closed::Wait) => "waits for the opening".to_owned(),
        Err(Closed::Refuse(refusal)) => format!("refuses: {refusal}"),
    }
}

fn assert_answer(cases: &[Case], expected: &str) {
    let found = answer(cases);
    assert!(found.contains(expected), "expected `{expected}`, but it {found}");
}

fn same(_: &mut World) {}

fn as_is(_: &mut Facts<'_>, _: &World) {}

fn dead(world: &mut World) {
    world.declare_dead("n1");
}

fn readmitted(world: &mut World) {
    dead(world);
    world.finish("n1", Effect::Effective);
    let params = ["directory /data", "host host-b", "member n2"];
    world.carry_out(Kind::Readmit, "member:n2", "n2", &params);
}

/// Declares n2 the survivor, and lets its wait pass.
fn survivor(world: &mut World) {
    world.declare_dead("n2");
    let Ok(Leaf::Decision(decision)) = Leaf::parse(&world.leaves[1]) else { panic!("a decision") };
    world.now = decision.not_before.saturating_add(Span::from_millis(2_001));
}

fn offer(facts: &mut Facts<'_>, world: &World) {
    let certificate = String::from_utf8(world.certificate("1".parse().unwrap())).unwrap();
    facts.answer = Ok(Answer::Alone { token: "1.1".into(), certificate });
}

fn stale(facts: &mut Facts<'_>, world: &World) {
    facts.now = world.now.saturating_add(Span::from_secs(86_400));
}

fn alarm(facts: &mut Facts<'_>, world: &World) {
    let heads = [world.head(2, world.now), world.head(3, world.now)];
    facts.known.as_mut().unwrap().view = trust(world).alarmed(heads).view();
}

fn disk(facts: &mut Facts<'_>, class: DiskClass, start: DiskStart) {
    facts.asked.disk = Some(DiskFacts::fake(&facts.who.member, class, start));
}

fn loss(facts: &mut Facts<'_>, _: &World) {
    let (check, cure) = Default::default();
    facts.asked.loss =
        Some(Err(HeldBack { check, fact: "it would lose".into(), cure, vote: None }));
}

/// Lets the agent of n3 remember a declaration that the log lacks.
fn remembered(facts: &mut Facts<'_>, _: &World) {
    let mut lost = World::new();
    dead(&mut lost);
    let testimony = Testimony::of(&trust(&lost).view()).unwrap();
    facts.asked.testimonies = Some(vec![("n3".parse().unwrap(), testimony)]);
}

const STATEMENTS: Case = (
    same,
    |facts, _| {
        let all = Authorization::Statements { drawn: Duration::ZERO, count: 3 };
        facts.asked.statements = Some(PeerReplies::All(all));
    },
    "starts on Statements",
);

const PERMIT: Case = (
    same,
    |facts, _| {
        let (nonce, operators) = (Nonce::from_bytes([0; 16]), Vec::new());
        facts.asked.permit = Some(Ok(Some(Authorization::Permit { nonce, operators })));
    },
    "starts on Permit",
);

const STALE: Case = (same, stale, "its gates fail closed; no statement from n1");
const UNLISTED: Case =
    (same, |it, _| it.key = Ok(KeyStanding::Unlisted), "does not list this host's key; until then");
const UNSETTLED: Case =
    (|it| it.restore(2), remembered, "says the agent of n3: the log was restored");
const HELD: Case = (same, |it, _| it.held = Ok(HeldFile::Unreadable), "is held stopped");
const DEAD: Case = (dead, as_is, "fenced by decision 1");
const ALONE: Case = (survivor, offer, "starts alone under 1.1");

/// Refusals that can hold together. An earlier one wins.
const PRECEDENCE: [Case; 13] = [
    (same, |it, _| it.key = Ok(KeyStanding::Replaced), "another host has replaced this one"),
    (same, |it, _| it.isolated_by = "7".parse().ok(), "fenced by decision 7"),
    DEAD,
    (same, alarm, "the log contradicts itself"),
    (same, |it, _| it.key = Err(io::Error::other("no key")), "data directory: no key"),
    (same, |it, _| it.halted = Ok(HeldFile::Unreadable), "is halted"),
    HELD,
    (
        same,
        |it, _| it.answer = Ok(Answer::Reserved { token: "1.5".into() }),
        "1.5 is being executed",
    ),
    STALE,
    UNLISTED,
    UNSETTLED,
    (same, |it, _| disk(it, DiskClass::Foreign, DiskStart::Refused), "no vote has adopted it"),
    (same, loss, "may not start: it would lose"),
];

#[test]
fn each_refusal_wins_over_all_later_ones() {
    assert_answer(&[], "starts with []");
    for (at, first) in PRECEDENCE.iter().enumerate() {
        assert_answer(&[*first], first.2);
        for later in &PRECEDENCE[at + 1..] {
            // A recovered log cannot also have the world's declaration.
            if (first.2, later.2) != (DEAD.2, UNSETTLED.2) {
                assert_answer(&[*later, *first], first.2);
            }
        }
    }
}

#[test]
fn statements_lift_only_an_old_head_and_a_permit_also_a_key_and_a_settlement() {
    for case in PRECEDENCE {
        let is_liftable = [STALE.2, UNLISTED.2, UNSETTLED.2].contains(&case.2);
        assert_answer(&[case, PERMIT], if is_liftable { PERMIT.2 } else { case.2 });
        assert_answer(&[case, STATEMENTS], if case.2 == STALE.2 { STATEMENTS.2 } else { case.2 });
    }
    let told = |facts: &mut Facts<'_>, _: &World| {
        let (member, peer) = (facts.who.member.clone(), "n1".parse().unwrap());
        facts.asked.statements = Some(PeerReplies::Dead { member, peer, why: "dead".into() });
    };
    assert_answer(&[STALE, PERMIT, (same, told, "")], "says the agent of n1: dead");
}

#[test]
fn a_fact_is_asked_for_only_when_no_earlier_rule_refuses() {
    let bare: Case = (same, |it, _| it.asked = Asked::default(), "asks for Disk");
    assert_answer(&[bare], bare.2);
    assert_answer(&[STALE, bare], "asks for Statements");
    assert_answer(&[UNLISTED, bare], "asks for Permit");
    assert_answer(&[UNSETTLED, bare], "asks for Testimonies");
    assert_answer(&[STALE, HELD, bare], HELD.2);
    assert_answer(&[ALONE, bare], ALONE.2);
}

#[test]
fn the_other_answers_each_have_their_cause() {
    fn marked(facts: &mut Facts<'_>, _: &World) {
        facts.place.contents = Contents::Unmarked { ids: Some(Digest::of(b"n3")) };
    }
    let cases: [Case; 13] = [
        (same, |it, _| it.known = Err(NotKnown::Missing { path: "x".into() }), "nothing is known"),
        (same, |it, _| it.known.as_mut().unwrap().view = View::default(), "has no member n2"),
        (same, |it, _| it.known.as_mut().unwrap().is_heard = false, "predates this host's boot"),
        (same, |it, _| it.now = it.now.saturating_sub(Span::from_secs(3_600)), "has not reached"),
        (
            |it| _ = it.declare("n2", "n2", &[("n3", Digest::of(b"n3"))]),
            marked,
            "no member may start",
        ),
        (readmitted, as_is, "re-admitted on directory /data"),
        (same, |it, _| it.answer = Ok(Answer::Failed { why: "full".into() }), "its state: full"),
        (same, |it, _| it.answer = Ok(Answer::Held { hold: String::new() }), "is held stopped"),
        (same, |it, _| it.answer = Ok(Answer::Taken), "starts with [\"the agent sent an unexp"),
        (
            same,
            |it, _| it.answer = Err(io::Error::other("off")),
            "starts with [\"no agent answered",
        ),
        (same, |it, _| disk(it, DiskClass::Unread, DiskStart::Allowed), "waits for its reading"),
        (same, |it, _| it.asked.disk.as_mut().unwrap().report.needs_opening = true, "the opening"),
        (same, |it, _| it.asked.loss = None, "asks for Loss"),
    ];
    cases.iter().for_each(|case| assert_answer(&[*case], case.2));
    let fenceable: Case = (same, |it, _| it.is_fenceable = true, "predates this host's boot");
    assert_answer(&[cases[9], fenceable], fenceable.2);
    let first_rules: Case = (|it| *it = World::under(Version::V1), as_is, "");
    assert_answer(&[first_rules, STALE, PERMIT], "refuses: the newest head known here");
}

#[test]
fn nothing_replaces_a_check_of_a_start_alone() {
    let cases: [Case; 7] = [
        HELD,
        (same, stale, "refuses: the newest head known here was cosigned"),
        (same, |it, _| it.program = AloneProgram::NotGiven, "without --alone-argument"),
        (same, |it, _| it.program = AloneProgram::Missing("x".into()), "there is no program x"),
        (same, |it, _| it.used = Err(io::Error::other("torn")), "last used fencing token: torn"),
        (same, |it, _| it.used = Ok("1.1".parse().ok()), "started alone before"),
        (same, loss, ALONE.2),
    ];
    cases.iter().for_each(|case| assert_answer(&[ALONE, PERMIT, STATEMENTS, *case], case.2));
    assert_answer(&[ALONE, UNLISTED], UNLISTED.2);
}

#[test]
fn a_forecast_leaves_out_what_will_have_ended() {
    let restart: Case = (same, |it, _| it.planned = Some(Planned::Restart), "");
    let rejoin: Case = (same, |it, _| it.planned = Some(Planned::Rejoin), "");
    assert_answer(&[restart, STALE], "starts with []");
    for barred in [DEAD, HELD] {
        assert_answer(&[restart, barred], barred.2);
        assert_answer(&[rejoin, barred], "starts with []");
    }
    assert_answer(&[rejoin, PRECEDENCE[0]], PRECEDENCE[0].2);
}
