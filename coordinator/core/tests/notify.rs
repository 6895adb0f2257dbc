//! Drafts and the outbox in the state machine.

mod common;

use std::collections::BTreeMap;

use common::{CheckLevel, World, at, key_name};
use proptest::prelude::*;
use quorate_attest::id::Digest;
use quorate_attest::ladder::Severity;
use quorate_core::notify::{
    Alert, DRAFT_SILENCE_MAX, DRAFTS_MAX, DeliveryState, DraftSubject, Drafts, EVENT_BYTES_MAX,
    Event, Notify, OUTBOX_MAX, Outbox, OutboxChange, Queued, RESOLVED_KEPT,
};
use quorate_core::{Body, Command, LogId, Machine};

fn world() -> World {
    World::founded(CheckLevel::Everything, &[])
}

fn firing(name: &str, target: &str, starts: u64) -> Alert {
    let subject = DraftSubject {
        cluster: "c".parse().expect("valid"),
        target: target.parse().expect("valid"),
        playbook: Some("s35".parse().expect("valid")),
    };
    let key = Digest::of(name.as_bytes());
    Alert { key, starts: at(starts), firing: Some(subject), summary: name.to_owned() }
}

fn resolved(name: &str, starts: u64) -> Alert {
    Alert { firing: None, ..firing(name, "member:a", starts) }
}

fn post(world: &mut World, alerts: &[Alert]) -> Vec<Digest> {
    world.apply(Body::Notify(Notify::Alerts(alerts.to_vec()))).outcome.expect("valid");
    world.machine.state().drafts().open(world.time()).map(|draft| draft.id).collect()
}

fn enqueue(outbox: &Outbox, sinks: &[&str]) -> OutboxChange {
    let event = Event {
        id: format!("msg_{}", outbox.next()),
        kind: "quorate.vote.needed".to_owned(),
        topic: "proposal/1".to_owned(),
        time: at(2),
        since: at(1),
        severity: Severity::P2,
        cluster: "c".to_owned(),
        summary: "a summary".to_owned(),
        command: "quorate status".to_owned(),
        details: BTreeMap::from([("reason".to_owned(), "Jürgen".to_owned())]),
    };
    let sinks = sinks.iter().map(ToString::to_string).collect();
    let events = vec![Queued { event, sinks, is_open: true }];
    OutboxChange::Enqueue { next: outbox.next(), cursor: 1, events }
}

fn record(entry: u64, sink: &str, state: DeliveryState) -> OutboxChange {
    OutboxChange::Record { entry, sink: sink.to_owned(), state, error: String::new() }
}

#[test]
fn drafts_and_notifications_change_nothing_that_a_decision_depends_on() {
    let mut world = world();
    let proposal = world.draft(&common::Draft::new("restart", "member:a", "ana"), 1);
    world.apply(Body::Open(proposal.clone())).outcome.unwrap();
    let before = world.machine.clone();
    let draft = post(&mut world, &[firing("down", "member:a", 0), firing("b", "member:b", 0)])[0];
    let queued = enqueue(&Outbox::default(), &["hook"]);
    for change in
        [Notify::Outbox(queued), Notify::Dismiss { draft, by: key_name("operator", "ana") }]
    {
        let applied = world.apply(Body::Notify(change));
        assert!(applied.outcome.is_ok() && applied.effects.is_empty(), "{applied:?}");
    }
    assert_eq!(world.leaves.len(), 1);
    assert_eq!(world.machine.ledger_hash(), before.ledger_hash());
    let standing = |machine: &Machine| machine.standing(at(0), &proposal.id());
    assert_eq!(standing(&world.machine), standing(&before));
    // Apart from the index of the last entry, the earlier state is a prefix of this one.
    assert!(world.machine.snapshot()[17..].starts_with(&before.snapshot()[17..]));
}

#[test]
fn version_1_refuses_alerts_and_outbox_changes() {
    let mut world = World::founded(CheckLevel::Everything, &["rule * version remove"]);
    let alerts = Notify::Alerts(vec![firing("down", "member:a", 0)]);
    for change in [alerts, Notify::Outbox(enqueue(&Outbox::default(), &["hook"]))] {
        assert!(world.apply(Body::Notify(change)).outcome.is_err());
    }
    assert_eq!(world.machine.snapshot()[0], 1);
}

#[test]
fn a_draft_lasts_while_one_of_its_alerts_fires() {
    let mut world = world();
    let first = post(&mut world, &[firing("down", "member:a", 0)]);
    assert_eq!(post(&mut world, &[firing("slow", "member:a", 0), resolved("down", 0)]), first);
    assert_eq!(post(&mut world, &[resolved("slow", 0)]), []);
    world.now = 10;
    assert_eq!(post(&mut world, &[firing("down", "member:a", 0)]), [], "a late repetition");
    world.now += RESOLVED_KEPT.get();
    let again = post(&mut world, &[firing("down", "member:a", 0)]);
    assert!(again.len() == 1 && again != first, "it still fires");
    world.now += DRAFT_SILENCE_MAX.get() + 1;
    assert_eq!(post(&mut world, &[]), []);
}

#[test]
fn a_dismissal_lasts_until_another_alert() {
    let mut world = world();
    let draft = post(&mut world, &[firing("down", "member:a", 0)])[0];
    world.apply(Body::Notify(Notify::Dismiss { draft, by: key_name("operator", "ana") }));
    assert_eq!(post(&mut world, &[firing("down", "member:a", 0)]), []);
    assert_eq!(post(&mut world, &[firing("down", "member:a", 5)]), [draft]);
}

#[test]
fn drafts_beyond_the_limit_are_counted() {
    let alert = |n: usize| firing(&n.to_string(), &format!("peer:{n}"), 0);
    let (mut drafts, alerts) = (Drafts::default(), (0..DRAFTS_MAX + 3).map(alert));
    assert_eq!(drafts.take(&alerts.collect::<Vec<_>>(), at(0)).refused, 3);
    assert_eq!(drafts.open(at(0)).count(), DRAFTS_MAX);
}

proptest! {
    #[test]
    fn the_order_of_posts_does_not_matter(
        posts in prop::collection::vec((0_u64..3, any::<bool>()), 1..12),
    ) {
        let mut drafts = Drafts::default();
        for (starts, fires) in &posts {
            let alert = if *fires { firing("a", "member:a", *starts) } else { resolved("a", *starts) };
            drafts.take(&[alert], at(9));
        }
        let newest = |kind: bool| posts.iter().filter(|it| it.1 == kind).map(|it| it.0).max();
        prop_assert_eq!(drafts.open(at(9)).count(), usize::from(newest(true) > newest(false)));
    }
}

#[test]
fn a_full_outbox_drops_and_counts_only_the_events_of_the_dead_sink() {
    let mut outbox = Outbox::default();
    let first = enqueue(&outbox, &["dead", "slow"]);
    assert_eq!(outbox.apply(first.clone(), at(0)), Ok(true));
    assert_eq!(outbox.apply(first, at(0)), Ok(false), "a repetition");
    for _ in 0..OUTBOX_MAX + 9 {
        let number = outbox.next();
        outbox.apply(enqueue(&outbox, &["dead", "slow"]), at(0)).unwrap();
        outbox.apply(record(number, "slow", DeliveryState::Delivered), at(0)).unwrap();
    }
    assert_eq!(outbox.entries().count(), OUTBOX_MAX);
    assert_eq!(outbox.entries().next().unwrap().0, 0, "the slow sink still waits for it");
    let dropped = outbox.dropped().iter().map(|(sink, it)| (sink.as_str(), it.count));
    assert_eq!(dropped.collect::<Vec<_>>(), [("dead", 10)]);

    let OutboxChange::Enqueue { next, cursor, mut events } = enqueue(&outbox, &[]) else {
        panic!()
    };
    events[0].event.summary = "x".repeat(EVENT_BYTES_MAX);
    assert!(outbox.apply(OutboxChange::Enqueue { next, cursor, events }, at(0)).is_err());
}

/// The fixture's commands use every variant; each follows its length as four bytes.
#[test]
fn the_frozen_commands_replay_to_the_frozen_snapshot() {
    let mut rest = &include_bytes!("../../../tests/fixtures/notify-1/commands")[..];
    let snapshot = include_bytes!("../../../tests/fixtures/notify-1/snapshot");
    let (mut machine, mut index) = (Machine::new(), 0);
    while let Some((length, tail)) = rest.split_first_chunk::<4>() {
        let (bytes, tail) = tail.split_at(u32::from_le_bytes(*length) as usize);
        (rest, index) = (tail, index + 1);
        machine.apply(LogId { term: 1, index }, Command::decode(bytes).unwrap()).outcome.unwrap();
    }
    assert_eq!(machine.snapshot(), snapshot);
    let restored = Machine::restore(snapshot).unwrap();
    let (outbox, drafts) = (restored.state().outbox(), restored.state().drafts());
    assert_eq!(drafts.open(at(0)).map(|it| &*it.summary).collect::<Vec<_>>(), ["b"]);
    let (_, entry) = outbox.entries().next().unwrap();
    assert_eq!(entry.pending().map(|(sink, _)| sink).collect::<Vec<_>>(), ["pager"]);
    assert_eq!((&*entry.event.details["reason"], outbox.dropped()["chat"].count), ("Jürgen", 1));

    let unknown = Machine::restore(&[snapshot, &[200][..]].concat()).unwrap_err();
    assert!(unknown.to_string().contains("unknown section 200"), "{unknown}");
}
