//! `nostream`: `ban-peer` and `unban-peer` through the settings API of a nostream relay.
//!
//! That API came with commit f70adf2 of `main`, after the release 3.0.0. The adapter follows the
//! source at fd7f56a.
//!
//! The list is `limits.event.pubkey.blacklist`. The API replaces it whole and has no
//! compare-and-set: it is read, changed, written and read again. Without Redis every call of
//! `/admin` hangs, while `/healthz` stays green; so the adapter ignores `/healthz`, and every call
//! has a deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{Digest, Word};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::flood::{self, FloodConfig};
use super::forgery::{Evidence, EvidenceConfig};
use super::{Control, ControlConfig, NO_EVIDENCE, pubkey_of};
use crate::action::{Adapter, ConditionResult, Measure};
use crate::member::site::Site;
use crate::remediations::ban::{BanAdapter, BanList, EntryState, Lists, Publication, WriteFailed};
use crate::remediations::table::{AdapterConfigError, Table};
use crate::transport::{Failure, HttpAddress, HttpAnswer, secret};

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
    #[serde(default = "crate::host::number::<4_000>")]
    patience_ms: u64,
    control: Option<ControlConfig>,
    /// The sources of the events that proposals name as evidence.
    evidence: Option<EvidenceConfig>,
    flood: Option<FloodConfig>,
}

pub(crate) fn build(
    site: &Site<'_>,
    mut table: Table,
) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let access = table.take_access(site)?;
    let config: NostreamConfig = table.clone().read()?;
    let url = table.http_url(&config.url, &access)?;
    let file = site.path(&config.password_file);
    secret::read(&file)
        .map_err(|why| table.refuse("password_file", file.to_string_lossy(), why))?;
    let context = (site, &table, &access);
    let control = config.control.map(|control| Control::new(context, control));
    let bans = BanAdapter::new(Nostream {
        url,
        password_file: file,
        patience: Duration::from_millis(config.patience_ms),
        control: control.transpose()?,
        evidence: config.evidence.map(|evidence| Evidence::new(context, evidence)).transpose()?,
        detects_floods: config.flood.is_some(),
        session: Mutex::default(),
    });
    flood::detect(context, config.flood, Arc::new(bans))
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
    patience: Duration,
    control: Option<Control>,
    evidence: Option<Evidence>,
    detects_floods: bool,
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

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl BanList for Nostream {
    fn about(&self) -> (String, Vec<String>) {
        let mut gaps = vec![
            "it bans publisher keys, not nodes".to_owned(),
            "an entry that another writer adds between a read and a write is silently lost: \
                 the settings API has no compare-and-set"
                .to_owned(),
            "the agent cannot sign with the banned key, so it cannot check that the relay \
                 refuses it"
                .to_owned(),
        ];
        if self.control.is_none() {
            gaps.push("no control publication is configured: a ban that blocks other keys is not detected".into());
        }
        if self.evidence.is_none() && !self.detects_floods {
            gaps.push(NO_EVIDENCE.into());
        }
        ("nostream".into(), gaps)
    }

    fn entry(&self, target: &Word) -> Result<String, String> {
        let key = pubkey_of(target.as_str())?;
        match &self.control {
            Some(control) if control.has_key(&key)? => {
                Err("this is the key of the control publication".into())
            }
            Some(_) | None => Ok(key),
        }
    }

    fn patience(&self) -> Duration {
        self.patience
    }

    async fn read(&self) -> Result<Lists, String> {
        let banned = blacklist(&self.json(SETTINGS).await?)?;
        Ok(Lists { banned, allowed: None })
    }

    async fn write(
        &self,
        entry: &str,
        wanted: EntryState,
        now: &Lists,
        _before: &Lists,
    ) -> Result<(), WriteFailed> {
        let mut list = now.banned.clone();
        match wanted {
            EntryState::Banned => list.insert(entry.to_owned()),
            EntryState::Free => list.remove(entry),
        };
        let change = json!({ "path": BLACKLIST, "value": list });
        let answer = self.ask("PATCH", SETTINGS, &change).await;
        match answer {
            Ok(answer) if answer.is_ok() => Ok(()),
            Ok(answer) if answer.status < 500 => {
                Err(WriteFailed::Refused(explain(SETTINGS, &answer)))
            }
            Ok(answer) => Err(WriteFailed::Unknown(explain(SETTINGS, &answer))),
            Err(failure) => Err(WriteFailed::Unknown(failure.to_string())),
        }
    }

    async fn signals(&self) -> BTreeMap<String, Measure> {
        let health = self.json("/admin/health").await;
        let part = |path: [&str; 2]| match &health {
            Err(_) => Measure::Unreachable,
            Ok(health) => match path.iter().try_fold(health, |value, name| value.get(*name)) {
                Some(value) => Measure::Value(value.to_string()),
                None => Measure::Absent,
            },
        };
        let status = match &health {
            Err(_) => Measure::Unreachable,
            Ok(health) => {
                health["status"].as_str().map_or(Measure::Absent, |s| Measure::Value(s.into()))
            }
        };
        BTreeMap::from([
            ("status".to_owned(), status),
            ("database".to_owned(), part(["database", "ok"])),
            ("redis".to_owned(), part(["redis", "ok"])),
        ])
    }

    fn verifies(&self) -> bool {
        self.evidence.is_some()
    }

    async fn forgers(&self) -> BTreeMap<String, Digest> {
        match &self.evidence {
            Some(evidence) => evidence.forgers().await,
            None => BTreeMap::new(),
        }
    }

    async fn evidence(
        &self,
        entry: &str,
        named: &[Digest],
        deadline: Duration,
    ) -> (ConditionResult, String) {
        match &self.evidence {
            Some(evidence) => evidence.against(entry, named, deadline).await,
            None => (ConditionResult::Unknown, "no evidence is configured".into()),
        }
    }

    async fn take_baseline(&self) {
        if let Some(control) = &self.control {
            control.take_baseline().await;
        }
    }

    async fn show(&self, _entry: &str, _wanted: EntryState) -> Publication {
        match &self.control {
            Some(control) => control.show().await,
            None => Publication::NotAsked,
        }
    }
}
