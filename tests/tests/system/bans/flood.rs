//! A flood of events is banned without operators, by the shipped playbook. Coordinators and agents are
//! real. Each agent has a FAKE relay with a FAKE NIP-86 API, because no such relay is packaged.

use std::path::Path;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use quorate_harness::nostr::{self, SharedRelay};
use quorate_proto::pb::v1::DecisionState;
use quorate_tests::client::now;
use quorate_tests::deployment::{Adapter, Deployment, Options};
use quorate_tests::scenario::WITHIN;
use quorate_tests::wait;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{approve, configure, propose};

/// The seeds of the keys.
const ADMIN: u8 = 1;
const CONTROL: u8 = 2;
const FLOODER: u8 = 3;
const HONEST: u8 = 4;
/// The events that are a flood.
const EVENTS: usize = 20;

/// Answers a call of NIP-86. The adapter's own tests check its signature.
async fn manage(State(relay): State<SharedRelay>, body: Bytes) -> Json<Value> {
    let call: Value = serde_json::from_slice(&body).expect("JSON");
    let key = call["params"][0].as_str().unwrap_or_default().to_owned();
    let mut relay = relay.lock().await;
    let result = match call["method"].as_str() {
        Some("supportedmethods") => json!(["banpubkey", "unbanpubkey", "listbannedpubkeys"]),
        Some("banpubkey") => Value::from(relay.blocked.insert(key)),
        Some("unbanpubkey") => Value::from(relay.blocked.remove(&key)),
        Some("listbannedpubkeys") => {
            Value::from_iter(relay.blocked.iter().map(|key| json!({ "pubkey": key })))
        }
        _ => return Json(json!({ "error": "unsupported" })),
    };
    Json(json!({ "result": result }))
}

/// Starts a relay, and adds the manual's tables to the agent of `member`. Returns it and its address.
async fn add_relay(deployment: &Deployment, member: &str) -> (SharedRelay, String) {
    let relay = SharedRelay::default();
    let socket = nostr::serve(Arc::clone(&relay)).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let api = listener.local_addr().expect("its address");
    let routes = Router::new().route("/", post(manage)).with_state(Arc::clone(&relay));
    drop(tokio::spawn(async move { axum::serve(listener, routes).await }));
    let [admin, control] = [ADMIN, CONTROL].map(|seed| nostr::key(&deployment.root, seed).0);
    let tables = format!(
        "[adapter.nip86]\nurl = 'http://{api}/'\nkey_file = {admin:?}\n\
         [adapter.nip86.control]\nrelay = '{socket}'\nkey_file = {control:?}\n\
         [adapter.nip86.flood]\nrelay = '{socket}'\nevents = {EVENTS}"
    );
    configure(deployment, member, &tables);
    (relay, socket)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flooding_key_is_banned_on_every_relay_without_operators_and_can_be_let_back() {
    let playbook = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/playbooks/s29-flood.toml");
    let (adapter, playbooks) = (Adapter::Nip86, vec![playbook]);
    let mut deployment = Options { adapter, playbooks, members: 4, ..Options::of(3) }.build();
    let mut relays = Vec::new();
    for member in ["n1", "n2", "n3", "n4"] {
        relays.push(add_relay(&deployment, member).await);
    }
    deployment.start().await;
    // An agent counts no event that is dated before its start.
    for (relay, _) in &relays {
        let is_asked = async || (relay.lock().await.connections > 0).then_some(());
        wait::until("the agent queries its relay", WITHIN, is_asked).await;
    }
    let (date, public) = (now().get() / 1_000, |seed| nostr::key(&deployment.root, seed).1);
    for (seed, count) in [(HONEST, EVENTS - 1), (FLOODER, EVENTS)] {
        let author = public(seed);
        for number in 0..count {
            let event = nostr::dated_event(&author, seed, date, &json!([]), &number.to_string());
            for (relay, _) in &relays {
                relay.lock().await.keep(&event);
            }
        }
    }

    let (operator, target) = (deployment.operator("o1"), format!("pubkey:{}", public(FLOODER)));
    let ban = operator.ends(&deployment.cluster, 1, DecisionState::Effective, WITHIN).await;
    assert_eq!((ban.kind.as_str(), &ban.target), ("ban-peer", &target));
    assert!(ban.approved_by.iter().all(|voter| voter.contains("/agent/")), "{ban:?}");
    wait::until_true("status shows the ban and its end", WITHIN, || {
        let page = deployment.quorate("o1", &["status", "-o", "json"]).stdout;
        let page: Value = serde_json::from_slice(&page).unwrap_or_default();
        let shown = &page["readings"][0]["bans"][0];
        shown["target"] == target.as_str() && shown["until"].is_string()
    })
    .await;
    for (_, socket) in &relays {
        assert!(!nostr::publish(socket, FLOODER, "more").await, "{socket} takes the flooder");
        assert!(nostr::publish(socket, HONEST, "more").await, "{socket} refuses another key");
    }

    approve(&deployment, &propose(&deployment, &["unban-peer", &target]));
    drop(operator.ends(&deployment.cluster, 2, DecisionState::Effective, WITHIN).await);
    for (_, socket) in &relays {
        assert!(nostr::publish(socket, FLOODER, "sorry").await, "{socket} keeps the ban");
    }
}
