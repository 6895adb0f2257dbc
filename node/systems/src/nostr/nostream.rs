//! `nostream`: `ban-peer` and `unban-peer` through the settings API of a nostream relay.
//!
//! That API came with commit f70adf2 of `main`, after the release 3.0.0. The adapter follows the
//! source at fd7f56a.
//!
//! The list is `limits.event.pubkey.blacklist`. The API replaces it whole and has no
//! compare-and-set: it is read, changed, written and read again. Without Redis every call of
//! `/admin` hangs, while `/healthz` stays green; so the adapter ignores `/healthz`, and every call
//! has a deadline.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_member::primitive::ban::{BanList, Change, Listing, Wanted};
use quorate_member::primitive::cluster::ClusterView;
use quorate_member::primitive::step::StepError;
use quorate_member::primitive::system::System;
use quorate_member::primitive::{Action, Measure, Observation};
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::{Failure, HttpAddress, HttpAnswer, secret};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::ControlConfig;
use super::flood::FloodConfig;
use super::forgery::EvidenceConfig;
use super::relay::{self, Api};

/// How often a new session is asked for at most: the relay rations logins to ten in a quarter of an
/// hour, and one that refuses every session must not use them up.
const LOGIN_EVERY: Duration = Duration::from_secs(100);
const SETTINGS: &str = "/admin/settings";
const BLACKLIST: &str = "limits.event.pubkey.blacklist";

/// The relay: the table `[adapter.nostream]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NostreamConfig {
    /// `http(s)://host:port` of the admin API.
    url: String,
    /// File with the admin password, mode 0600.
    password_file: PathBuf,
    /// Milliseconds until a change shows in every worker.
    #[serde(default = "quorate_member::host::number::<4_000>")]
    patience_ms: u64,
    control: Option<ControlConfig>,
    /// The sources of the events that proposals name as evidence.
    evidence: Option<EvidenceConfig>,
    flood: Option<FloodConfig>,
}

pub(crate) fn build(site: &Site<'_>, mut table: Table) -> Result<System, AdapterConfigError> {
    let access = table.take_access(site)?;
    let config: NostreamConfig = table.clone().read()?;
    let url = table.http_url(&config.url, &access)?;
    let file = site.path(&config.password_file);
    secret::read(&file)
        .map_err(|why| table.refuse("password_file", file.to_string_lossy(), why))?;
    let admin = Arc::new(Nostream { url, password_file: file, session: Mutex::default() });
    let api = Api {
        name: "nostream",
        gaps: &["an entry that another writer adds between a read and a write is silently lost: \
                 the settings API has no compare-and-set"],
        list: admin.clone(),
        patience: Duration::from_millis(config.patience_ms),
        health: Some(admin),
    };
    relay::build((site, &table, &access), api, (config.control, config.evidence, config.flood))
}

/// The session with the admin API, and when it was asked for.
#[derive(Default)]
struct Session {
    cookie: String,
    login: Option<Instant>,
}

/// A relay's admin API. The session is kept: logins are rationed to ten in a quarter of an hour.
struct Nostream {
    url: HttpAddress,
    password_file: PathBuf,
    session: Mutex<Session>,
}

impl fmt::Debug for Nostream {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Nostream({:?})", self.url)
    }
}

impl Nostream {
    async fn ask(&self, method: &str, path: &str, body: &Value) -> Result<HttpAnswer, Failure> {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let cookie = self.session.lock().await.cookie.clone();
        let headers = [("content-type", "application/json"), ("cookie", cookie.as_str())];
        let answer = self.url.at(path).request(method, &headers, &body).await?;
        if answer.status != 401 && answer.status != 403 {
            return Ok(answer);
        }
        // A refused request had no effect, so it is asked again with a new session, once.
        let Some(cookie) = self.login(&cookie).await? else { return Ok(answer) };
        let headers = [("content-type", "application/json"), ("cookie", cookie.as_str())];
        self.url.at(path).request(method, &headers, &body).await
    }

    /// Another session than `refused`, if there is one or may be one now.
    async fn login(&self, refused: &str) -> Result<Option<String>, Failure> {
        let mut session = self.session.lock().await;
        if session.cookie != refused {
            return Ok(Some(session.cookie.clone()));
        }
        if session.login.is_some_and(|at| at.elapsed() < LOGIN_EVERY) {
            return Ok(None);
        }
        let password = secret::read(&self.password_file)
            .map_err(|why| Failure::Local(format!("{}: {why}", self.password_file.display())))?;
        session.login = Some(Instant::now());
        let body = Zeroizing::new(json!({ "password": password.as_str() }).to_string());
        let headers = [("content-type", "application/json")];
        let login = self.url.at("/admin/login");
        let answer = login.request("POST", &headers, body.as_bytes()).await?;
        let cookie = answer.headers.get("set-cookie").and_then(|cookie| cookie.to_str().ok());
        let cookie = cookie.and_then(|cookie| cookie.split(';').next()).map(str::to_owned);
        let cookie = cookie.filter(|_| answer.is_ok());
        session.cookie = cookie.clone().unwrap_or_default();
        Ok(cookie)
    }

    async fn json(&self, path: &str) -> Result<Value, String> {
        let answer = self.ask("GET", path, &Value::Null).await.map_err(|e| e.to_string())?;
        if !answer.is_ok() {
            return Err(explain(path, &answer));
        }
        serde_json::from_slice(&answer.body).map_err(|e| format!("{path}: {e}"))
    }
}

/// Names the cause of an answer that is not a success, and the next step.
fn explain(path: &str, answer: &HttpAnswer) -> String {
    let advice = match answer.status {
        400 => {
            let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
            format!(
                "nostream validates all its settings at each change; correct its settings.yaml, \
                 whose first problem is {}",
                body["issues"][0]
            )
        }
        401 => format!(
            "the agent has no valid session, and logs in at most every {} s; check that \
             password_file matches the relay's ADMIN_PASSWORD or admin.passwordHash, that the \
             relay has a SECRET, and that no proxy passes it a bearer token",
            LOGIN_EVERY.as_secs()
        ),
        404 => "the relay has no settings API; it needs admin.enabled: true and a build from \
                commit f70adf2 or later, which the release 3.0.0 is not"
            .to_owned(),
        429 => "add this host's address to the relay's limits.admin.ipWhitelist".to_owned(),
        _ => "see the log of the relay, or of a proxy in front of it".to_owned(),
    };
    format!("{path} answers {}: {advice}", answer.status)
}

/// The entries of the list; one that was never written is empty, one of another shape is refused.
fn blacklist(answer: &Value) -> Result<BTreeSet<String>, String> {
    let settings = answer.get("settings").ok_or("the answer has no settings")?;
    let found = BLACKLIST.split('.').try_fold(settings, |value, name| value.get(name));
    let Some(list) = found.filter(|list| !list.is_null()) else { return Ok(BTreeSet::new()) };
    let entries = list.as_array().ok_or_else(|| format!("{BLACKLIST} is not a list"))?;
    let entry = |entry: &Value| entry.as_str().map(str::to_owned);
    entries
        .iter()
        .map(entry)
        .collect::<Option<_>>()
        .ok_or_else(|| format!("{BLACKLIST} has an entry that is not a key"))
}

#[quorate_macros::async_impl]
impl BanList for Nostream {
    async fn read(&self) -> Result<Listing, String> {
        blacklist(&self.json(SETTINGS).await?).map(Listing::of)
    }

    async fn write(&self, change: &Change<'_>) -> Result<(), StepError> {
        let list = match change.wanted {
            Wanted::Banned { .. } => &change.now.banned | change.entries,
            Wanted::Free => &change.now.banned - change.entries,
        };
        let change = json!({ "path": BLACKLIST, "value": list });
        let answer = self.ask("PATCH", SETTINGS, &change).await;
        match answer {
            Ok(answer) if answer.is_ok() => Ok(()),
            Ok(answer) if answer.status < 500 => Err(StepError::Failed(explain(SETTINGS, &answer))),
            Ok(answer) => Err(StepError::Unknown(explain(SETTINGS, &answer))),
            Err(failure) => Err(StepError::Unknown(failure.to_string())),
        }
    }
}

#[quorate_macros::async_impl]
impl ClusterView for Nostream {
    async fn signals(&self, _action: &Action, _deadline: Duration) -> Option<Observation> {
        let health = self.json("/admin/health").await;
        let measure = |pointer| match health.as_ref().map(|health| health.pointer(pointer)) {
            Err(_) => Measure::Unreachable,
            Ok(None) => Measure::Absent,
            Ok(Some(Value::String(text))) => Measure::Value(text.clone()),
            Ok(Some(value)) => Measure::Value(value.to_string()),
        };
        let parts = [("status", "/status"), ("database", "/database/ok"), ("redis", "/redis/ok")];
        let signals = parts.map(|(name, pointer)| (name.to_owned(), measure(pointer)));
        Some(Observation { signals: signals.into() })
    }
}
