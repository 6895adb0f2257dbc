//! `nostream` and `nip86` against a fake relay with the behaviours measured on nostream at commit
//! fd7f56a: the admin API hangs without Redis while `/healthz` is green, a PATCH takes effect late, of
//! two writers one loses. Its refusals follow that commit's source.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::remediation::Kind;
use quorate_harness::nostr::{self, SharedRelay, hex, is_signed, key, publish, takes_effect};
use quorate_member::primitive::PrepareRefused;
use quorate_member::primitive::witness::Measure;
use quorate_member::probe::{Probe, Reading};
use quorate_node::action::Adapter;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::sync::Mutex;

use super::flood;
use super::web::{WebReply, WebRequest, json as said, serve};
use crate::common::action;
use crate::common::adapter::{SOON, configured, order, prepare, try_prepare};

const BANNED: u8 = 3;
const OTHER: u8 = 4;
const CONTROL: u8 = 5;
pub(super) const ADMIN: u8 = 6;

/// Fake nostream.
#[derive(Default)]
struct Nostream {
    list: BTreeSet<String>,
    redis_is_down: bool,
    /// After a PATCH was written it hangs (true); or it breaks off before (false).
    hangs_at_patch: Option<bool>,
    /// A person's write that replaces the next one of ours.
    other_writes: Option<BTreeSet<String>>,
    /// It takes no session, as one that lost them and whose clock is wrong.
    refuses_sessions: bool,
    /// The answer to all of `/admin`: 404 from release 3.0.0 or without `admin.enabled`, or 429.
    refusal: Option<u16>,
    /// `settings.yaml` has a key that this version does not know, so no change passes validation.
    has_unknown_setting: bool,
    logins: u32,
    patches: u32,
}

struct Site {
    nostream: Arc<Mutex<Nostream>>,
    relay: SharedRelay,
    socket: String,
    url: String,
    adapter: Arc<dyn Adapter>,
    directory: tempfile::TempDir,
}

pub(super) fn public(seed: u8) -> String {
    let directory = tempfile::tempdir().expect("directory");
    key(directory.path(), seed).1
}

pub(super) fn target(seed: u8) -> String {
    format!("pubkey:{}", public(seed))
}

async fn site() -> Site {
    let directory = tempfile::tempdir().expect("directory");
    let (relay, nostream) = (SharedRelay::default(), Arc::new(Mutex::new(Nostream::default())));
    let socket = nostr::serve(Arc::clone(&relay)).await;
    let (served, workers) = (Arc::clone(&nostream), Arc::clone(&relay));
    let address = serve(move |asked| {
        let (nostream, workers) = (Arc::clone(&served), Arc::clone(&workers));
        async move { admin(&asked, &mut *nostream.lock().await, &workers) }
    })
    .await;
    let url = format!("http://{address}");
    let password = directory.path().join("password");
    std::fs::write(&password, "secret\n").expect("write");
    std::fs::set_permissions(&password, std::fs::Permissions::from_mode(0o600)).expect("mode");
    let (control, _) = key(directory.path(), CONTROL);
    let table = format!(
        "[adapter.nostream]\nurl = {url:?}\npassword_file = {password:?}\npatience_ms = 800\n\
         [adapter.nostream.control]\nrelay = {socket:?}\nkey_file = {control:?}"
    );
    let adapter = configured(Kind::BanPeer, &table);
    Site { nostream, relay, socket, url, adapter, directory }
}

fn admin(asked: &WebRequest, site: &mut Nostream, relay: &SharedRelay) -> WebReply {
    if asked.path == "/healthz" {
        return WebReply::Answer(200, "OK".into());
    }
    if site.redis_is_down {
        return WebReply::Hangs;
    }
    if let Some(status) = site.refusal {
        return WebReply::Answer(status, String::new());
    }
    if asked.path == "/admin/login" {
        site.logins += 1;
        let good = asked.json()["password"] == "secret";
        let cookie = "set-cookie: admin_session=s1; HttpOnly; SameSite=Strict\r\n";
        return if good {
            WebReply::With(200, cookie, "{}".into())
        } else {
            WebReply::Answer(401, "".into())
        };
    }
    let cookie = asked.headers.get("cookie").map(String::as_str);
    if site.refuses_sessions || cookie != Some("admin_session=s1") {
        return WebReply::Answer(401, String::new());
    }
    let is_json = asked.headers.get("content-type").is_some_and(|it| it == "application/json");
    match (asked.method.as_str(), asked.path.as_str()) {
        ("GET", "/admin/health") => said(
            &json!({ "status": "degraded", "database": { "ok": false }, "redis": { "ok": true } }),
        ),
        ("GET", "/admin/settings") => said(&json!({
            "settings": { "limits": { "event": { "pubkey": { "blacklist": site.list } } } }
        })),
        ("PATCH", "/admin/settings") if !is_json => WebReply::Answer(415, String::new()),
        ("PATCH", "/admin/settings") => patch(&asked.json(), site, relay),
        _ => WebReply::Answer(404, String::new()),
    }
}

fn patch(change: &Value, site: &mut Nostream, relay: &SharedRelay) -> WebReply {
    assert_eq!(change["path"], "limits.event.pubkey.blacklist");
    site.patches += 1;
    if site.has_unknown_setting {
        let issues = json!([{ "path": "limits.outdated", "message": "Unknown setting key" }]);
        let body = json!({ "error": "Validation failed", "issues": issues });
        return WebReply::Answer(400, body.to_string());
    }
    if site.hangs_at_patch == Some(false) {
        return WebReply::Breaks;
    }
    let list: BTreeSet<String> = serde_json::from_value(change["value"].clone()).expect("a list");
    site.list = site.other_writes.take().unwrap_or(list);
    takes_effect(relay, site.list.clone());
    if site.hangs_at_patch == Some(true) { WebReply::Hangs } else { said(&json!({ "ok": true })) }
}

#[tokio::test]
async fn a_banned_key_is_refused_others_get_through_and_the_undo_restores() {
    let site = site().await;
    site.nostream.lock().await.list = BTreeSet::from([public(OTHER)]);
    assert!(publish(&site.socket, BANNED, "before").await);
    let prepared = prepare(&*site.adapter, Kind::BanPeer, &target(BANNED)).await;
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Effective, "{verdict:?}");
    assert!(verdict.difference.contains("came back 3 times"), "{verdict:?}");
    let end = std::time::Instant::now() + SOON;
    while publish(&site.socket, BANNED, "after").await {
        assert!(std::time::Instant::now() < end, "the ban never took effect");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let again = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(again.answer, Answer::AlreadyApplied, "{again:?}");
    assert_eq!(site.nostream.lock().await.patches, 1, "not written twice");
    assert_eq!(site.adapter.rollback(&prepared, &order(SOON)).await.answer, Answer::Applied);
    let after = site.nostream.lock().await;
    assert_eq!(after.list, BTreeSet::from([public(OTHER)]), "whom somebody else banned stays");
    assert_eq!(after.logins, 1, "logins are rationed");
}

#[tokio::test]
async fn the_admin_api_and_the_relay_are_reached_over_tls() {
    let (site, pki) = (site().await, super::tls::Pki::new());
    let (admin, relay) = (pki.front(&site.url).await, pki.front(&site.socket).await);
    let password = site.directory.path().join("password");
    std::fs::write(&password, "outdated").expect("write");
    let (control, _) = key(site.directory.path(), CONTROL);
    let table = format!(
        "[adapter.nostream]\nurl = \"https://{admin}\"\npassword_file = {password:?}\n{}\
         control = {{ relay = \"wss://{relay}\", key_file = {control:?} }}",
        pki.tls()
    );
    let adapter = configured(Kind::BanPeer, &table);
    std::fs::write(&password, "secret").expect("rotated after the load");
    let prepared = prepare(&*adapter, Kind::BanPeer, &target(BANNED)).await;
    assert_eq!(adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    let verdict = adapter.verify(&prepared, SOON).await;
    assert!(verdict.difference.contains("came back 3 times"), "{verdict:?}");
}

#[tokio::test]
async fn nostream_bans_a_flooder_by_the_default_limit_and_others_get_through() {
    let site = site().await;
    let Site { url, socket, .. } = &site;
    let password = site.directory.path().join("password");
    let table = format!(
        "[adapter.nostream]\nurl = {url:?}\npassword_file = {password:?}\n\
         flood = {{ relay = {socket:?} }}"
    );
    let adapter = configured(Kind::BanPeer, &table);
    let now = flood::now();
    flood::store(&site.relay, &flood::burst(BANNED, now, 200)).await;
    flood::store(&site.relay, &flood::burst(OTHER, now, 199)).await;
    assert_eq!(flood::await_finding(&*adapter).await.target.as_str(), target(BANNED));

    let prepared = prepare(&*adapter, Kind::BanPeer, &target(BANNED)).await;
    assert_eq!(adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    assert_eq!(adapter.verify(&prepared, SOON).await.effect, Effect::Effective);
    let refused = async || (!publish(socket, BANNED, "more").await).then_some(());
    quorate_harness::wait::until("the relay refuses the key", SOON, refused).await;
    assert!(publish(socket, OTHER, "more").await);
}

/// A naive adapter that believes the PATCH's `ok` would say success with the ban lost.
#[tokio::test]
async fn a_concurrent_write_to_the_ban_list_loses_neither_entry() {
    let site = site().await;
    let prepared = prepare(&*site.adapter, Kind::BanPeer, &target(BANNED)).await;
    site.nostream.lock().await.other_writes = Some(BTreeSet::from([public(OTHER)]));
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Applied, "{executed:?}");
    let both = BTreeSet::from([public(BANNED), public(OTHER)]);
    assert_eq!(site.nostream.lock().await.list, both);
    assert_eq!(site.adapter.verify(&prepared, SOON).await.effect, Effect::Effective);
}

/// A naive probe of `/healthz` would say that all is well.
#[tokio::test]
async fn a_cache_outage_makes_the_list_unreachable_despite_a_healthy_page() {
    let site = site().await;
    site.nostream.lock().await.redis_is_down = true;
    let page: Probe = format!("{}/healthz", site.url).parse().expect("a probe");
    assert_eq!(page.read(SOON).await, Reading::Up, "the naive answer");
    let ban = action(Kind::BanPeer, &target(BANNED));
    let seen = site.adapter.probe(&ban, Duration::from_millis(300)).await;
    assert_eq!(seen.signals["banned"], Measure::Unreachable);
    let prepared = prepare_within(&site, Duration::from_millis(300)).await;
    assert!(matches!(prepared, Err(PrepareRefused::NoWitness { .. })), "{prepared:?}");
}

async fn prepare_within(
    site: &Site,
    deadline: Duration,
) -> Result<quorate_node::action::Prepared, PrepareRefused> {
    let ban = action(Kind::BanPeer, &target(BANNED));
    let plan = quorate_node::action::plan::plan_of(&"nostream".parse().expect("a name"), &ban);
    site.adapter.prepare(&ban, &plan, deadline).await
}

#[tokio::test]
async fn a_relay_that_refuses_sessions_gets_only_one_login() {
    let site = site().await;
    site.nostream.lock().await.refuses_sessions = true;
    for _ in 0..5 {
        let refused = prepare_within(&site, SOON).await;
        assert!(matches!(refused, Err(PrepareRefused::NoWitness { .. })), "{refused:?}");
    }
    assert_eq!(site.nostream.lock().await.logins, 1, "ten in a quarter of an hour are all");
}

#[tokio::test]
async fn a_refusal_of_the_admin_api_names_its_cause_and_the_next_step() {
    for (refusal, advice) in [
        (Some(404), "admin.enabled: true and a build from commit f70adf2 or later"),
        (Some(429), "limits.admin.ipWhitelist"),
        (None, "password_file matches"),
    ] {
        let site = site().await;
        site.nostream.lock().await.refusal = refusal;
        std::fs::write(site.directory.path().join("password"), "wrong").expect("write");
        let refused = prepare_within(&site, SOON).await.expect_err(advice).to_string();
        assert!(refused.contains(advice), "{refused}");
    }
}

#[tokio::test]
async fn a_ban_that_another_invalid_setting_blocks_fails_and_names_that_setting() {
    let site = site().await;
    site.nostream.lock().await.has_unknown_setting = true;
    let prepared = prepare(&*site.adapter, Kind::BanPeer, &target(BANNED)).await;
    let executed = site.adapter.execute(&prepared, &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Failed, "{executed:?}");
    assert!(format!("{executed:?}").contains("limits.outdated"), "{executed:?}");
}

/// The status is read, and a database that is down is told from a number that is zero.
#[tokio::test]
async fn the_probe_says_that_the_database_is_down() {
    let site = site().await;
    let seen = site.adapter.probe(&action(Kind::BanPeer, &target(BANNED)), SOON).await;
    assert_eq!(seen.signals["status"], Measure::Value("degraded".into()));
    assert_eq!(seen.signals["database"], Measure::Value("false".into()));
    assert_eq!(seen.signals["banned"], Measure::Value("[]".into()));
}

#[tokio::test]
async fn an_interrupted_ban_is_unknown_until_it_is_verified() {
    for (written, wanted) in [(true, Effect::Effective), (false, Effect::Ineffective)] {
        let site = site().await;
        let prepared = prepare(&*site.adapter, Kind::BanPeer, &target(BANNED)).await;
        site.nostream.lock().await.hangs_at_patch = Some(written);
        let executed = site.adapter.execute(&prepared, &order(Duration::from_secs(3))).await;
        assert_eq!(executed.answer, Answer::Unknown, "{executed:?}");
        assert_eq!(site.nostream.lock().await.patches, 1, "not written twice");
        let verdict = site.adapter.verify(&prepared, SOON).await;
        assert_eq!(verdict.effect, wanted, "{verdict:?}");
    }
}

/// The list is as it should be, and yet nobody gets through any more: harm, not success.
#[tokio::test]
async fn a_ban_that_shuts_others_out_is_harmful() {
    let site = site().await;
    let prepared = prepare(&*site.adapter, Kind::BanPeer, &target(BANNED)).await;
    assert_eq!(site.adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    site.relay.lock().await.blocks_all = true;
    let verdict = site.adapter.verify(&prepared, SOON).await;
    assert_eq!(verdict.effect, Effect::Harmful, "{verdict:?}");
}

#[tokio::test]
async fn a_refusal_is_harm_only_if_the_ban_may_have_caused_it() {
    for (before, after, effect) in [
        (None, "rate-limited: slow down", Effect::Effective),
        (None, "pow: difficulty 0 is less than 20", Effect::Effective),
        (None, "error: no database", Effect::Effective),
        (Some("restricted: pay first"), "restricted: pay first", Effect::Effective),
        (Some("blocked: not a member"), "blocked: not a member", Effect::Effective),
        (Some("rate-limited: slow down"), "blocked: not a member", Effect::Harmful),
    ] {
        let site = site().await;
        let prepared = prepare(&*site.adapter, Kind::BanPeer, &target(BANNED)).await;
        site.relay.lock().await.refusal = before;
        assert_eq!(site.adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
        site.relay.lock().await.refusal = Some(after);
        let verdict = site.adapter.verify(&prepared, SOON).await;
        assert!(verdict.effect == effect && verdict.difference.contains(after), "{verdict:?}");
    }
}

#[tokio::test]
async fn one_reading_of_the_list_tells_which_bans_it_lacks() {
    let site = site().await;
    site.nostream.lock().await.list = BTreeSet::from([public(OTHER)]);
    let targets = [BANNED, OTHER].map(|seed| target(seed).parse().expect("a word"));
    assert_eq!(
        site.adapter.roles().bans.expect("a ban list").listed(&targets, SOON).await,
        Ok(targets[1..].to_vec())
    );
}

#[tokio::test]
async fn nodes_malformed_keys_and_the_control_key_are_refused_as_targets() {
    let site = site().await;
    let upper = target(BANNED).to_uppercase().replace("PUBKEY", "pubkey");
    for wrong in ["node:n3", "peer:x", "pubkey:abc", upper.as_str(), &target(CONTROL)] {
        let refused = try_prepare(&*site.adapter, &action(Kind::BanPeer, wrong)).await;
        assert!(matches!(refused, Err(PrepareRefused::TargetRefused { .. })), "{wrong}");
    }
    drop(site.directory);
}

/// Fake relay with NIP-86: `banpubkey` takes the key off the allow list too.
#[derive(Default)]
pub(super) struct Nip86 {
    pub(super) banned: BTreeSet<String>,
    allowed: BTreeSet<String>,
    /// The methods of a relay without `unbanpubkey`, whose `allowpubkey` lifts a ban.
    older: Option<&'static [&'static str]>,
}

fn manage(asked: &WebRequest, url: &str, site: &mut Nip86) -> WebReply {
    let header = asked.headers.get("authorization").map(String::as_str).unwrap_or("");
    let event = Base64::decode_vec(header.trim_start_matches("Nostr ")).unwrap_or_default();
    let event: Value = serde_json::from_slice(&event).unwrap_or_default();
    let payload = hex(&Sha256::digest(&asked.body));
    let wanted = json!([["u", url], ["method", "POST"], ["payload", payload]]);
    let fits = event["kind"] == 27_235 && event["tags"] == wanted;
    if !fits || !is_signed(&event) || event["pubkey"] != public(ADMIN) {
        return WebReply::Answer(401, String::new());
    }
    let call = asked.json();
    let key = call["params"][0].as_str().unwrap_or("").to_owned();
    let list = |keys: &BTreeSet<String>| {
        if keys.is_empty() {
            return Value::Null;
        }
        Value::from_iter(keys.iter().map(|key| json!({ "pubkey": key, "reason": "" })))
    };
    let result = match call["method"].as_str() {
        Some("supportedmethods") if site.older.is_some() => json!(site.older),
        Some("allowpubkey") if site.older.is_some() => {
            (site.banned.remove(&key) && site.allowed.insert(key)).into()
        }
        Some("supportedmethods") => {
            json!([
                "banpubkey",
                "unbanpubkey",
                "listbannedpubkeys",
                "listallowedpubkeys",
                "allowpubkey"
            ])
        }
        Some("banpubkey") => {
            site.allowed.remove(&key);
            site.banned.insert(key).into()
        }
        Some("unbanpubkey") if site.older.is_none() => site.banned.remove(&key).into(),
        Some("allowpubkey") => site.allowed.insert(key).into(),
        Some("listbannedpubkeys") => list(&site.banned),
        Some("listallowedpubkeys") => list(&site.allowed),
        _ => return said(&json!({ "result": null, "error": "unsupported" })),
    };
    said(&json!({ "result": result }))
}

pub(super) async fn nip86(
    seed: u8,
    more: &str,
) -> (Arc<dyn Adapter>, Arc<Mutex<Nip86>>, tempfile::TempDir) {
    let directory = tempfile::tempdir().expect("directory");
    let site = Arc::new(Mutex::new(Nip86::default()));
    let served = Arc::clone(&site);
    let address = serve(move |asked| {
        let site = Arc::clone(&served);
        async move { manage(&asked, "https://relay.example/", &mut *site.lock().await) }
    })
    .await;
    let (file, _) = key(directory.path(), seed);
    let table = format!(
        "[adapter.nip86]\nurl = \"http://{address}/\"\nkey_file = {file:?}\n\
         public_url = \"https://relay.example/\"\npatience_ms = 400\n{more}"
    );
    (configured(Kind::BanPeer, &table), site, directory)
}

#[tokio::test]
async fn a_nip_86_ban_is_signed_and_its_rollback_restores_both_lists() {
    let (adapter, site, _directory) = nip86(ADMIN, "").await;
    site.lock().await.allowed.insert(public(BANNED));
    let prepared = prepare(&*adapter, Kind::BanPeer, &target(BANNED)).await;
    assert_eq!(adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
    assert_eq!(adapter.verify(&prepared, SOON).await.effect, Effect::Effective);
    assert!(site.lock().await.allowed.is_empty(), "the relay took it off the allow list");
    assert_eq!(adapter.rollback(&prepared, &order(SOON)).await.answer, Answer::Applied);
    let site = site.lock().await;
    assert_eq!((site.banned.len(), site.allowed.contains(&public(BANNED))), (0, true));
}

#[tokio::test]
async fn prepare_fails_with_a_key_that_is_not_an_administrators() {
    let (adapter, _site, _directory) = nip86(OTHER, "").await;
    let refused = try_prepare(&*adapter, &action(Kind::BanPeer, &target(BANNED))).await;
    let refused = refused.expect_err("401").to_string();
    assert!(refused.contains("401"), "{refused}");
}

#[tokio::test]
async fn a_relay_without_unbanpubkey_lifts_by_allowpubkey_unless_that_grants_more() {
    const PUBLIC: &[&str] = &["banpubkey", "listbannedpubkeys", "allowpubkey"];
    const PRIVATE: &[&str] =
        &["banpubkey", "listbannedpubkeys", "allowpubkey", "listallowedpubkeys"];
    for (methods, was_allowed, setting, refusal) in [
        (PUBLIC, false, "", None),
        (PRIVATE, true, "", None),
        (PRIVATE, false, "lift_by_allowing = true", None),
        (PRIVATE, false, "", Some("set lift_by_allowing = true")),
        (&PUBLIC[..2], false, "", Some("neither unbanpubkey nor allowpubkey")),
    ] {
        let (adapter, site, _directory) = nip86(ADMIN, setting).await;
        let allowed = was_allowed.then(|| public(BANNED)).into_iter().collect();
        *site.lock().await = Nip86 { older: Some(methods), allowed, ..Nip86::default() };
        let prepared = prepare(&*adapter, Kind::BanPeer, &target(BANNED)).await;
        if let Some(advice) = refusal {
            assert!(prepared.why_not().is_some_and(|why| why.contains(advice)), "{prepared:?}");
            continue;
        }
        assert_eq!(prepared.why_not(), None);
        assert_eq!(adapter.execute(&prepared, &order(SOON)).await.answer, Answer::Applied);
        assert_eq!(adapter.rollback(&prepared, &order(SOON)).await.answer, Answer::Applied);
        assert!(site.lock().await.banned.is_empty());
    }
}
