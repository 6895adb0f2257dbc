//! Bans for a flood of events, against the FAKE relay of `nostr.rs` and the FAKE NIP-86 list.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_attest::agent_statement::Answer;
use quorate_attest::id::{ClusterId, Digest};
use quorate_attest::remediation::Kind;
use quorate_harness::nostr::{self, SharedRelay, dated_event, hex};
use quorate_harness::wait;
use quorate_member::primitive::{ConditionResult, Finding};
use quorate_node::action::Adapter;
use quorate_node::config::Config;
use quorate_node::playbook::{Playbook, Registry};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::nostream::{ADMIN, Nip86, nip86, public, target};
use crate::common::action;
use crate::common::adapter::{SOON, order, prepare};
use crate::common::world::{CLUSTER, World};

const FLOODER: u8 = 3;
const HONEST: u8 = 4;
/// A second flooder. Once it is found, the adapter has measured all that was stored before.
const MARKER: u8 = 7;
const EVENTS: u64 = 20;
const WITHIN: Duration = Duration::from_secs(25);

pub(super) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs()
}

/// Returns `count` events that the key of `seed` has signed with one date.
pub(super) fn burst(seed: u8, date: u64, count: u64) -> Vec<Value> {
    let author = public(seed);
    (0..count).map(|n| dated_event(&author, seed, date, &json!([]), &n.to_string())).collect()
}

pub(super) async fn store(relay: &SharedRelay, events: &[Value]) {
    let mut relay = relay.lock().await;
    for event in events {
        relay.keep(event);
    }
}

/// Waits until the adapter finds anything, and returns its only finding.
pub(super) async fn await_finding(adapter: &dyn Adapter) -> Finding {
    let look = async || {
        Some(adapter.roles().detector.expect("a detector").find(Kind::BanPeer, SOON).await)
            .filter(|it| !it.is_empty())
    };
    let mut found = wait::until("a finding", WITHIN, look).await;
    assert_eq!(found.len(), 1, "{found:?}");
    found.remove(0)
}

/// An agent's adapter with a relay of its own.
struct Observer {
    adapter: Arc<dyn Adapter>,
    relay: SharedRelay,
    list: Arc<Mutex<Nip86>>,
    _keys: tempfile::TempDir,
}

impl Observer {
    async fn new(settings: &str) -> Self {
        let relay = SharedRelay::default();
        let socket = nostr::serve(Arc::clone(&relay)).await;
        let table =
            format!("[adapter.nip86.flood]\nrelay = {socket:?}\nevents = {EVENTS}\n{settings}");
        let (adapter, list, keys) = nip86(ADMIN, &table).await;
        Self { adapter, relay, list, _keys: keys }
    }

    /// Returns the verdict on a proposal to ban the key of `seed`.
    async fn verdict(&self, seed: u8) -> (ConditionResult, String) {
        let ban = action(Kind::BanPeer, &target(seed));
        let evidence = self
            .adapter
            .roles()
            .bans
            .expect("a ban list")
            .evidence(&ban, &[Digest::of(b"elsewhere")], SOON)
            .await;
        (evidence.held, evidence.fact)
    }

    /// Asserts that a measurement of the present events neither finds nor confirms `seed`.
    async fn assert_innocent(&self, seed: u8) {
        store(&self.relay, &burst(MARKER, now(), EVENTS)).await;
        assert_eq!(await_finding(&*self.adapter).await.target.as_str(), target(MARKER));
        let (held, fact) = self.verdict(seed).await;
        assert_eq!(held, ConditionResult::No, "{fact}");
    }
}

#[tokio::test]
async fn a_flood_selects_the_shipped_playbook_and_cites_one_of_its_events() {
    let observer = Observer::new("").await;
    let events = burst(FLOODER, now(), EVENTS);
    store(&observer.relay, &events).await;
    store(&observer.relay, &burst(HONEST, now(), EVENTS - 1)).await;
    let found = await_finding(&*observer.adapter).await;
    assert_eq!(found.target.as_str(), target(FLOODER));
    assert!(events.iter().any(|event| event["id"] == hex(found.evidence[0].as_bytes())));
    let described = observer.adapter.describe();
    assert_eq!(described.judges, [Kind::BanPeer]);
    assert!(described.gaps.iter().all(|gap| !gap.contains("operators ban")), "{described:?}");

    let cluster: ClusterId = CLUSTER.parse().expect("a cluster");
    let answers = |text: &str| {
        let playbook = Playbook::parse(text).expect("it ships");
        let world = World::following(&[&playbook]);
        let (shelf, finding) = (Registry::new(vec![playbook]), (Kind::BanPeer, &found));
        shelf.for_finding(world.history.charter(), &cluster, finding, world.now).is_some()
    };
    assert!(answers(include_str!("../../../../deploy/playbooks/s29-flood.toml")));
    let forgeries = include_str!("../../../../deploy/playbooks/s29-malicious-peer.toml");
    assert!(!answers(&forgeries.replace("\"nostream\"", "\"any\"")), "a flood is not a forgery");
}

#[tokio::test]
async fn each_observer_confirms_only_a_flood_on_its_own_relay() {
    let (flooded, spared) = (Observer::new("").await, Observer::new("").await);
    store(&flooded.relay, &burst(FLOODER, now(), EVENTS)).await;
    store(&spared.relay, &burst(FLOODER, now(), EVENTS - 1)).await;
    let confirms =
        async || (flooded.verdict(FLOODER).await.0 == ConditionResult::Yes).then_some(());
    wait::until("the flood is confirmed", WITHIN, confirms).await;
    assert_eq!(flooded.verdict(HONEST).await.0, ConditionResult::No);
    spared.assert_innocent(FLOODER).await;
}

#[tokio::test]
async fn republished_old_events_and_future_dates_neither_count_nor_hide_a_flood() {
    let observer = Observer::new("").await;
    observer.relay.lock().await.answer_max = Some(30);
    store(&observer.relay, &burst(HONEST, now() - 3_600, 30)).await;
    store(&observer.relay, &burst(HONEST, now() + 600, 30)).await;
    observer.assert_innocent(HONEST).await;
}

#[tokio::test]
async fn a_relay_that_invents_repeats_or_redates_events_frames_nobody() {
    let observer = Observer::new("").await;
    let (now, author) = (now(), public(HONEST));
    let (true_events, old) = (burst(HONEST, now, EVENTS - 1), burst(HONEST, 1, EVENTS));
    let with = |event: &Value, field: &str, value: Value| {
        let mut event = event.clone();
        event[field] = value;
        event
    };
    let mut answer = burst(MARKER, now, EVENTS);
    answer.extend([
        dated_event(&author, FLOODER, now, &json!([]), "signed by another key"),
        with(&true_events[0], "id", json!("0".repeat(64))),
        with(&true_events[0], "content", json!("altered")),
        with(&old[0], "created_at", json!(now)),
        with(&true_events[0], "sig", Value::Null),
        json!("no event"),
    ]);
    answer.extend(burst(HONEST, now + 600, 1));
    answer.extend([true_events.clone(), true_events, old].concat());
    observer.relay.lock().await.fixed_answer = Some(answer);
    observer.assert_innocent(HONEST).await;
}

#[tokio::test]
async fn a_flood_is_counted_across_answers_that_are_shorter_than_the_limit() {
    let observer = Observer::new("").await;
    observer.relay.lock().await.answer_max = Some(8);
    let start = now();
    for date in start..start + 3 {
        store(&observer.relay, &burst(FLOODER, date, 7)).await;
    }
    assert_eq!(await_finding(&*observer.adapter).await.target.as_str(), target(FLOODER));
}

#[tokio::test]
async fn an_exempt_key_is_not_counted() {
    let observer = Observer::new(&format!("exempt = [{:?}]", public(FLOODER))).await;
    store(&observer.relay, &burst(FLOODER, now(), EVENTS)).await;
    observer.assert_innocent(FLOODER).await;
}

/// An agent proposes only a finding that has stayed the same until its turn.
#[tokio::test]
async fn a_finding_stays_the_same_while_the_flood_goes_on() {
    let observer = Observer::new("").await;
    let start = now();
    store(&observer.relay, &burst(FLOODER, start, EVENTS)).await;
    let first = await_finding(&*observer.adapter).await;
    let later = now() + 1;
    let events = [burst(FLOODER, later, EVENTS), burst(MARKER, later, EVENTS)].concat();
    observer.relay.lock().await.fixed_answer = Some(events);
    let look = async || {
        Some(observer.adapter.roles().detector.expect("a detector").find(Kind::BanPeer, SOON).await)
            .filter(|found| found.len() == 2)
    };
    let found = wait::until("the next measurement", WITHIN, look).await;
    assert!(found.contains(&first), "{first:?} is not in {found:?}");
}

#[tokio::test]
async fn a_flood_bans_once_and_only_new_events_ban_again() {
    let observer = Observer::new("").await;
    let adapter = &*observer.adapter;
    store(&observer.relay, &burst(FLOODER, now(), EVENTS)).await;
    await_finding(adapter).await;
    let prepared = prepare(adapter, Kind::BanPeer, &target(FLOODER)).await;
    assert_eq!(adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    assert_eq!(adapter.rollback(&prepared, &order(SOON)).await.answer, Answer::Applied);
    assert_eq!(observer.verdict(FLOODER).await.0, ConditionResult::No, "at once");
    observer.assert_innocent(FLOODER).await;

    store(&observer.relay, &burst(FLOODER, now() + 1, EVENTS)).await;
    let confirms =
        async || (observer.verdict(FLOODER).await.0 == ConditionResult::Yes).then_some(());
    wait::until("the second flood is confirmed", WITHIN, confirms).await;
}

#[tokio::test]
async fn a_flood_that_another_agent_has_banned_does_not_count_after_the_unban() {
    let observer = Observer::new("").await;
    store(&observer.relay, &burst(FLOODER, now(), EVENTS)).await;
    observer.list.lock().await.banned.insert(public(FLOODER));
    observer.assert_innocent(FLOODER).await;
    observer.list.lock().await.banned.clear();
    assert_eq!(await_finding(&*observer.adapter).await.target.as_str(), target(MARKER));
}

#[tokio::test]
async fn a_restarted_agent_does_not_count_events_from_before_its_start() {
    let before = now() - 1;
    let observer = Observer::new("").await;
    store(&observer.relay, &burst(FLOODER, before, EVENTS)).await;
    observer.assert_innocent(FLOODER).await;
}

#[tokio::test]
async fn repeated_votes_share_a_measurement() {
    let observer = Observer::new("").await;
    for _ in 0..50 {
        assert_eq!(observer.verdict(HONEST).await.0, ConditionResult::No);
    }
    let connections = observer.relay.lock().await.connections;
    assert!((1..10).contains(&connections), "{connections} connections");
}

#[tokio::test]
async fn a_relay_that_refuses_queries_confirms_nothing_and_its_notice_is_shown() {
    let observer = Observer::new("").await;
    store(&observer.relay, &burst(FLOODER, now(), EVENTS)).await;
    observer.relay.lock().await.notice = Some("rate limited");
    let (held, fact) = observer.verdict(FLOODER).await;
    assert_eq!(held, ConditionResult::Unknown, "{fact}");
    assert!(fact.contains("\"rate limited\"") && fact.contains("check flood.relay"), "{fact}");
    let bans = observer.adapter.roles().bans.expect("it bans");
    assert_eq!(bans.obstacles(SOON).await, [fact]);
}

#[tokio::test]
async fn a_key_that_the_relay_does_not_accept_is_an_obstacle_before_any_ban() {
    for (key, expected) in [(ADMIN, 0), (HONEST, 1)] {
        let (adapter, _list, _keys) = nip86(key, "").await;
        let found = adapter.roles().bans.expect("it bans").obstacles(SOON).await;
        assert_eq!(found.len(), expected, "{found:?}");
    }
}

#[test]
fn an_invalid_flood_setting_is_refused_at_load_with_the_valid_values() {
    let relay = "relay = \"ws://127.0.0.1:1\"";
    for (settings, words) in [
        (format!("{relay}\nevents = 9"), ["flood.events", "from 10 to 2000"]),
        (format!("{relay}\nevents = 2001"), ["flood.events", "from 10 to 2000"]),
        (format!("{relay}\nwindow_seconds = 0"), ["flood.window_seconds", "from 30 to 3600"]),
        (format!("{relay}\nexempt = [\"nsec1private\"]"), ["flood.exempt", "entry 1"]),
        ("relay = \"ftp://127.0.0.1:1\"".to_owned(), ["flood.relay", "ftp://"]),
    ] {
        let folder = tempfile::tempdir().expect("directory");
        let file = World::new().configure_agent(folder.path(), "n1");
        let (key_file, _) = nostr::key(folder.path(), ADMIN);
        let agent = std::fs::read_to_string(&file).expect("agent.toml");
        let text = format!(
            "{agent}[adapter.nip86]\nurl = \"http://127.0.0.1:1/\"\nkey_file = {key_file:?}\n\
             [adapter.nip86.flood]\n{settings}"
        );
        std::fs::write(&file, text).expect("agent.toml");
        let refused = Config::load(&file).expect_err(&settings).to_string();
        assert!(words.iter().all(|word| refused.contains(word)), "{refused}");
        assert!(!refused.contains("nsec1private"), "{refused}");
    }
}
