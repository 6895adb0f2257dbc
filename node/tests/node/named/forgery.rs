//! Evidence for a ban: an event that its own signature turns against its maker. The relay is a fake
//! that checks nothing, as one that lies would.

use std::sync::Arc;

use quorate_attest::id::Digest;
use quorate_attest::remediation::Kind;
use quorate_harness::nostr::{self, SharedRelay, event, key, sign, unhex};
use quorate_member::primitive::ConditionResult;
use quorate_node::action::Adapter;
use serde_json::{Value, json};

use crate::common::action;
use crate::common::adapter::{SOON, configured};

const LIAR: u8 = 3;
const HONEST: u8 = 4;
const ADMIN: u8 = 6;

fn public(seed: u8) -> String {
    let directory = tempfile::tempdir().expect("directory");
    key(directory.path(), seed).1
}

/// A delegation (NIP-26) by `delegator` to `delegatee`, signed by the key of `signer`.
fn delegation(delegator: u8, delegatee: u8, signer: u8) -> Value {
    let conditions = "kind=1&created_at<9";
    let said = format!("nostr:delegation:{}:{conditions}", public(delegatee));
    json!([["delegation", public(delegator), conditions, sign(signer, &said).1]])
}

/// The liar speaks in the honest one's name.
fn forged() -> Value {
    event(&public(LIAR), LIAR, &delegation(HONEST, LIAR, LIAR), "I am the honest one")
}

fn digest(event: &Value) -> Digest {
    let id = event["id"].as_str().expect("an id");
    Digest::from_bytes(unhex(id).try_into().expect("32 bytes"))
}

struct Site {
    adapter: Arc<dyn Adapter>,
    relay: SharedRelay,
    directory: tempfile::TempDir,
}

async fn site() -> Site {
    let directory = tempfile::tempdir().expect("directory");
    let relay = SharedRelay::default();
    let socket = nostr::serve(Arc::clone(&relay)).await;
    let (file, _) = key(directory.path(), ADMIN);
    let table = format!(
        "[adapter.nip86]\nurl = \"http://127.0.0.1:1/\"\nkey_file = {file:?}\n\
         [adapter.nip86.evidence]\ndirectory = {:?}\nrelay = {socket:?}",
        directory.path()
    );
    Site { adapter: configured(Kind::BanPeer, &table), relay, directory }
}

impl Site {
    async fn held(&self, accused: u8, named: &[Digest]) -> (ConditionResult, String) {
        let ban = action(Kind::BanPeer, &format!("pubkey:{}", public(accused)));
        let evidence =
            self.adapter.roles().bans.expect("a ban list").evidence(&ban, named, SOON).await;
        (evidence.held, evidence.fact)
    }

    /// What an event, which the relay has, proves against a key.
    async fn shows(&self, accused: u8, event: &Value) -> (ConditionResult, String) {
        self.relay.lock().await.keep(event);
        self.held(accused, &[digest(event)]).await
    }
}

#[tokio::test]
async fn a_forgery_that_the_key_itself_signed_is_evidence_wherever_it_is_found() {
    let site = site().await;
    assert_eq!(site.adapter.describe().judges, [Kind::BanPeer]);
    let (held, fact) = site.shows(LIAR, &forged()).await;
    assert_eq!(held, ConditionResult::Yes, "{fact}");
    assert!(fact.contains(&public(HONEST)), "it says in whose name: {fact}");
    let other = event(&public(LIAR), LIAR, &delegation(HONEST, LIAR, ADMIN), "once more");
    let (held, fact) = site.held(LIAR, &[digest(&other)]).await;
    assert_eq!(
        (held, fact.contains("not found")),
        (ConditionResult::No, true),
        "nobody has it: {fact}"
    );
    let file = site.directory.path().join(format!("{}.json", other["id"].as_str().expect("an id")));
    std::fs::write(file, other.to_string()).expect("write");
    let (held, fact) = site.held(LIAR, &[Digest::of(b"nobody has it"), digest(&other)]).await;
    assert_eq!(held, ConditionResult::Yes, "{fact}");
}

/// Anybody can write an event that claims a key, alter one, or point to an honest one.
#[tokio::test]
async fn a_forgery_in_the_name_of_an_honest_key_is_not_evidence_against_it() {
    let site = site().await;
    let claims = event(&public(HONEST), LIAR, &delegation(ADMIN, HONEST, LIAR), "I am a forger");
    let (held, fact) = site.shows(HONEST, &claims).await;
    assert_eq!(
        (held, fact.contains("proves nothing about its owner")),
        (ConditionResult::No, true),
        "{fact}"
    );
    assert_eq!(
        site.shows(LIAR, &claims).await.0,
        ConditionResult::No,
        "and it does not say who wrote it"
    );

    let honest = event(&public(HONEST), HONEST, &json!([]), "good morning");
    assert_eq!(site.shows(HONEST, &honest).await.0, ConditionResult::No, "an honest event");
    let delegated = event(&public(HONEST), HONEST, &delegation(ADMIN, HONEST, ADMIN), "as agreed");
    assert_eq!(site.shows(HONEST, &delegated).await.0, ConditionResult::No, "a true delegation");

    // The honest key's signature and id under another text.
    let mut altered = honest.clone();
    altered["tags"] = delegation(ADMIN, HONEST, LIAR);
    let (held, fact) = site.shows(HONEST, &altered).await;
    assert_eq!((held, fact.contains("that id")), (ConditionResult::No, true), "{fact}");

    assert_eq!(site.shows(HONEST, &forged()).await.0, ConditionResult::No, "another key's forgery");
    assert_eq!(site.held(HONEST, &[]).await.0, ConditionResult::No, "no evidence at all");
    for tags in [
        json!([["delegation"]]),
        json!([["delegation", "no key", "kind=1", "no signature"]]),
        json!(["delegation"]),
        json!("delegation"),
        Value::Null,
    ] {
        let strange = event(&public(HONEST), HONEST, &tags, "strange");
        let (held, fact) = site.shows(HONEST, &strange).await;
        assert_eq!(held, ConditionResult::No, "{tags}: {fact}");
    }
}

#[tokio::test]
async fn a_file_that_is_left_behind_is_not_found_again_but_stays_evidence() {
    let (directory, forged) = (tempfile::tempdir().expect("directory"), forged());
    let table = format!("evidence.directory = {:?}", directory.path());
    let (adapter, _list, _keys) = super::nostream::nip86(ADMIN, &table).await;
    let path = directory.path().join(format!("{}.json", forged["id"].as_str().expect("an id")));
    std::fs::write(&path, forged.to_string()).expect("write");
    let found = adapter.roles().detector.expect("a detector").find(Kind::BanPeer, SOON).await;
    assert_eq!(found.len(), 1);
    let yesterday = std::time::SystemTime::now() - std::time::Duration::from_secs(24 * 60 * 60);
    let file = std::fs::File::options().write(true).open(&path).expect("the file");
    file.set_modified(yesterday).expect("its time");
    assert!(
        adapter.roles().detector.expect("a detector").find(Kind::BanPeer, SOON).await.is_empty()
    );
    let ban = action(Kind::BanPeer, found[0].target.as_str());
    assert_eq!(
        adapter
            .roles()
            .bans
            .expect("a ban list")
            .evidence(&ban, &found[0].evidence, SOON)
            .await
            .held,
        ConditionResult::Yes
    );
}

#[tokio::test]
async fn a_forgery_is_still_found_and_verified_beside_flood_detection() {
    let directory = tempfile::tempdir().expect("directory");
    let socket = nostr::serve(SharedRelay::default()).await;
    let tables = format!("evidence.directory = {:?}\nflood.relay = {socket:?}", directory.path());
    let (adapter, _list, _keys) = super::nostream::nip86(ADMIN, &tables).await;
    let forged = forged();
    let file = directory.path().join(format!("{}.json", forged["id"].as_str().expect("an id")));
    std::fs::write(file, forged.to_string()).expect("write");

    let found = adapter.roles().detector.expect("a detector").find(Kind::BanPeer, SOON).await;
    assert_eq!(Vec::from_iter(found.iter().map(|it| it.signal.as_str())), ["forged-event"]);
    let ban = action(Kind::BanPeer, found[0].target.as_str());
    assert_eq!(
        adapter
            .roles()
            .bans
            .expect("a ban list")
            .evidence(&ban, &found[0].evidence, SOON)
            .await
            .held,
        ConditionResult::Yes
    );
}

#[tokio::test]
async fn without_configured_evidence_observers_leave_bans_to_operators() {
    let directory = tempfile::tempdir().expect("directory");
    let (file, _) = key(directory.path(), ADMIN);
    let table = format!("[adapter.nip86]\nurl = \"http://127.0.0.1:1/\"\nkey_file = {file:?}");
    let adapter = configured(Kind::BanPeer, &table);
    let described = adapter.describe();
    assert!(described.judges.is_empty());
    assert!(described.gaps.iter().any(|gap| gap.contains("operators ban")), "{described:?}");
}
