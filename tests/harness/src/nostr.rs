//! Fake relay over WebSocket: it stores events of keys that are not on its list, and gives them
//! back. Its list takes effect some time after it was written, as measured on nostream at commit
//! fd7f56a, whose source its queries, notices and challenge follow.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::{SinkExt as _, StreamExt as _};
use k256::schnorr::{Signature, SigningKey, VerifyingKey};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{accept_async, connect_async};

/// What the relay knows.
#[derive(Debug, Default)]
pub struct Relay {
    /// The list that its workers use.
    pub blocked: BTreeSet<String>,
    /// Blocks everybody, whatever its list says.
    pub blocks_all: bool,
    /// Refuses every event with this message.
    pub refusal: Option<&'static str>,
    /// Cuts each answer to this many events without saying so, as some relays do.
    pub answer_max: Option<usize>,
    /// Answers every query with these events, as a relay that lies would.
    pub fixed_answer: Option<Vec<Value>>,
    /// Refuses every query with this notice, and does not end the answer.
    pub notice: Option<&'static str>,
    /// The number of connections so far.
    pub connections: u32,
    events: BTreeMap<String, Value>,
}

/// A relay that its connections and the test share.
pub type SharedRelay = Arc<Mutex<Relay>>;

impl Relay {
    /// Has an event stored, whatever it is worth: a relay need not check what it gives.
    pub fn keep(&mut self, event: &Value) {
        let id = event["id"].as_str().expect("an id").to_owned();
        self.events.insert(id, event.clone());
    }

    /// Returns the newest matches up to the filter's limit; without one, the oldest 500.
    fn query(&self, filter: &Value) -> Vec<Value> {
        if let Some(events) = &self.fixed_answer {
            return events.clone();
        }
        let date = |event: &Value| event["created_at"].as_u64();
        let has = |list: &Value, value: &Value| list.as_array().is_none_or(|it| it.contains(value));
        let matches = |event: &&Value| {
            has(&filter["ids"], &event["id"])
                && has(&filter["authors"], &event["pubkey"])
                && filter["since"].as_u64().is_none_or(|since| date(event) >= Some(since))
                && filter["until"].as_u64().is_none_or(|until| date(event) <= Some(until))
        };
        let mut found: Vec<Value> = self.events.values().filter(matches).cloned().collect();
        let limit = filter["limit"].as_u64().and_then(|limit| usize::try_from(limit).ok());
        match limit {
            Some(_) => found.sort_by_key(|event| Reverse(date(event))),
            None => found.sort_by_key(date),
        }
        found.truncate(limit.unwrap_or(500).min(self.answer_max.unwrap_or(usize::MAX)));
        found
    }
}

/// Serves until the test ends; returns `ws://host:port`.
pub async fn serve(relay: SharedRelay) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = format!("ws://{}", listener.local_addr().expect("address"));
    drop(tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            drop(tokio::spawn(talk(stream, Arc::clone(&relay))));
        }
    }));
    address
}

async fn talk(stream: TcpStream, relay: SharedRelay) -> Option<()> {
    let mut socket = accept_async(stream).await.ok()?;
    relay.lock().await.connections += 1;
    socket.send(Message::text(json!(["AUTH", "challenge"]).to_string())).await.ok()?;
    while let Some(Ok(message)) = socket.next().await {
        let Message::Text(text) = message else { continue };
        let asked: Value = serde_json::from_str(&text).ok()?;
        let answers = hear(&asked, &mut *relay.lock().await);
        for answer in answers {
            socket.send(Message::text(answer.to_string())).await.ok()?;
        }
    }
    Some(())
}

fn hear(asked: &Value, relay: &mut Relay) -> Vec<Value> {
    if asked[0] == "CLOSE" {
        return Vec::new();
    }
    if asked[0] == "REQ" {
        if let Some(notice) = relay.notice {
            return vec![json!(["NOTICE", notice])];
        }
        let found = relay.query(&asked[2]).into_iter();
        let found = found.map(|event| json!(["EVENT", asked[1], event]));
        return found.chain([json!(["EOSE", asked[1]])]).collect();
    }
    let event = &asked[1];
    let id = event["id"].as_str().unwrap_or("").to_owned();
    let key = event["pubkey"].as_str().unwrap_or("");
    let no = |why: &str| vec![json!(["OK", id, false, why])];
    if !is_signed(event) {
        return no("invalid: signature");
    }
    if relay.blocks_all || relay.blocked.contains(key) {
        return no("blocked: pubkey not allowed");
    }
    if let Some(why) = relay.refusal {
        return no(why);
    }
    // NIP-01 keeps one addressable event per address and second.
    let is_rival = |other: &Value| {
        let same = |field: &&str| other[*field] == event[*field];
        other["id"] != event["id"] && ["pubkey", "kind", "tags", "created_at"].iter().all(same)
    };
    if event["kind"] == 30_078 && relay.events.values().any(is_rival) {
        return no("invalid: superseded");
    }
    relay.events.insert(id.clone(), event.clone());
    vec![json!(["OK", id, true, ""])]
}

/// Decodes hexadecimal digits.
#[must_use]
pub fn unhex(text: &str) -> Vec<u8> {
    let digits = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).expect("hex");
    (0..text.len() / 2).map(|at| digits(at * 2)).collect()
}

/// Encodes bytes as hexadecimal digits.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Whether id and signature of an event are right.
#[must_use]
pub fn is_signed(event: &Value) -> bool {
    let text = |name: &str| event[name].as_str().unwrap_or("");
    let signed = json!([
        0,
        event["pubkey"],
        event["created_at"],
        event["kind"],
        event["tags"],
        event["content"]
    ]);
    let id = Sha256::digest(signed.to_string().as_bytes());
    let key = VerifyingKey::from_slice(&unhex(text("pubkey"))).expect("a key");
    let signature = Signature::try_from(unhex(text("sig")).as_slice()).expect("a signature");
    hex(&id) == text("id") && key.verify_raw(&id, &signature).is_ok()
}

/// A secret key in a file of mode 0600, and its public key.
#[must_use]
pub fn key(directory: &std::path::Path, seed: u8) -> (PathBuf, String) {
    use std::os::unix::fs::PermissionsExt as _;
    let path = directory.join(format!("key{seed}"));
    std::fs::write(&path, format!("{}\n", hex(&[seed; 32]))).expect("write");
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).expect("mode");
    let key = SigningKey::from_slice(&[seed; 32]).expect("a key");
    (path, hex(&key.verifying_key().to_bytes()))
}

/// The SHA-256 of a text, and the signature of the key of `seed` over it.
#[must_use]
pub fn sign(seed: u8, text: &str) -> (String, String) {
    let key = SigningKey::from_slice(&[seed; 32]).expect("a key");
    let hash: [u8; 32] = Sha256::digest(text.as_bytes()).into();
    (hex(&hash), hex(&key.sign_raw(&hash, &[0; 32]).expect("signed").to_bytes()))
}

/// An event of the key `public`, signed by the key of `seed`: its own, unless it is forged.
#[must_use]
pub fn event(public: &str, seed: u8, tags: &Value, content: &str) -> Value {
    dated_event(public, seed, 1, tags, content)
}

/// Returns an [`event`] whose `created_at` is `date`.
#[must_use]
pub fn dated_event(public: &str, seed: u8, date: u64, tags: &Value, content: &str) -> Value {
    let (id, sig) = sign(seed, &json!([0, public, date, 1, tags, content]).to_string());
    json!({
        "id": id, "pubkey": public, "created_at": date, "kind": 1, "tags": tags,
        "content": content, "sig": sig,
    })
}

/// What the relay says to an event that the key of `seed` publishes.
pub async fn publish(relay: &str, seed: u8, content: &str) -> bool {
    let key = SigningKey::from_slice(&[seed; 32]).expect("a key");
    let public = hex(&key.verifying_key().to_bytes());
    let event = event(&public, seed, &json!([]), content);
    let (mut socket, _) = connect_async(relay).await.expect("connect");
    socket.next().await.expect("a challenge").expect("a message");
    socket.send(Message::text(json!(["EVENT", event]).to_string())).await.expect("send");
    let answer = socket.next().await.expect("an answer").expect("a message");
    let answer: Value = serde_json::from_str(answer.to_text().expect("text")).expect("JSON");
    answer[2] == true
}

/// Some time after a list was written, the workers use it.
pub fn takes_effect(relay: &SharedRelay, list: BTreeSet<String>) {
    let relay = Arc::clone(relay);
    drop(tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(200)).await;
        relay.lock().await.blocked = list;
    }));
}
