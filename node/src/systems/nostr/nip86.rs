//! `nip86`: `ban-peer` and `unban-peer` through a relay's management API (NIP-86), with NIP-98
//! headers.
//!
//! `banpubkey` also takes the key off the relay's allow list and `unbanpubkey` does not put it
//! back; so the witness holds both lists, and a rollback restores both. Relays that predate
//! `unbanpubkey` lift a ban with `allowpubkey`, which may grant more than the key had.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{Digest, Word};
use serde::Deserialize;
use serde_json::{Value, json};

use super::flood::{self, FloodConfig};
use super::forgery::{Evidence, EvidenceConfig};
use super::{Control, ControlConfig, NO_EVIDENCE, NostrKey, pubkey_of};
use crate::action::{Adapter, ConditionResult};
use crate::member::site::Site;
use crate::remediations::ban::{BanAdapter, BanList, EntryState, Lists, Publication, WriteFailed};
use crate::remediations::table::{AdapterConfigError, Table};
use crate::transport::HttpAddress;

const CONTENT_TYPE: &str = "application/nostr+json+rpc";

/// The relay: the table `[adapter.nip86]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Nip86Config {
    /// `http(s)://host:port/path` at which the relay is asked.
    url: String,
    /// The URL under which the relay knows itself, for the signature; `url` if it is not given.
    public_url: Option<String>,
    /// File with the secret key of a relay administrator: 64 hexadecimal digits, mode 0600.
    key_file: PathBuf,
    /// Milliseconds until a change shows.
    #[serde(default = "crate::host::number::<2_000>")]
    patience_ms: u64,
    /// Whether a relay without `unbanpubkey` may lift a ban by adding the key to its allow list.
    #[serde(default)]
    lift_by_allowing: bool,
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
    let config: Nip86Config = table.clone().read()?;
    if access.has_auth() {
        let why =
            "NIP-86 signs each request with key_file and takes no other credentials; remove it";
        return Err(table.refuse("auth", "{ ... }", why));
    }
    let address = table.http_url(&config.url, &access)?;
    let file = site.path(&config.key_file);
    NostrKey::load(&file).map_err(|why| table.refuse("key_file", file.to_string_lossy(), why))?;
    let context = (site, &table, &access);
    let control = config.control.map(|control| Control::new(context, control));
    let bans = BanAdapter::new(Nip86 {
        address,
        url: config.public_url.unwrap_or(config.url),
        key_file: file,
        patience: Duration::from_millis(config.patience_ms),
        lift_by_allowing: config.lift_by_allowing,
        control: control.transpose()?,
        evidence: config.evidence.map(|evidence| Evidence::new(context, evidence)).transpose()?,
        detects_floods: config.flood.is_some(),
    });
    flood::detect(context, config.flood, Arc::new(bans))
}

#[derive(Debug)]
struct Nip86 {
    address: HttpAddress,
    url: String,
    key_file: PathBuf,
    patience: Duration,
    lift_by_allowing: bool,
    control: Option<Control>,
    evidence: Option<Evidence>,
    detects_floods: bool,
}

impl Nip86 {
    /// Calls once. Only an answer of the relay is a refusal; everything else is unknown.
    async fn call(&self, method: &str, params: &[&str]) -> Result<Value, WriteFailed> {
        let body = json!({ "method": method, "params": params }).to_string();
        let signed = NostrKey::current(&self.key_file)
            .and_then(|key| key.authorize("POST", &self.url, body.as_bytes()));
        let signed = signed.map_err(WriteFailed::Refused)?;
        let headers = [("content-type", CONTENT_TYPE), ("authorization", signed.as_str())];
        let answer = self.address.request("POST", &headers, body.as_bytes()).await;
        let answer = answer.map_err(|failure| WriteFailed::Unknown(failure.to_string()))?;
        let says = |what: &dyn std::fmt::Display| format!("{method} answers {what}");
        match answer.status {
            200..300 => {}
            400..500 => return Err(WriteFailed::Refused(says(&answer.status))),
            status => return Err(WriteFailed::Unknown(says(&status))),
        }
        let answer: Value = serde_json::from_slice(&answer.body)
            .map_err(|e| WriteFailed::Unknown(says(&format!("no JSON: {e}"))))?;
        match answer.get("error").filter(|error| !error.is_null() && **error != "") {
            Some(error) => Err(WriteFailed::Refused(says(error))),
            None => Ok(answer.get("result").cloned().unwrap_or_default()),
        }
    }

    async fn keys(&self, method: &str) -> Result<BTreeSet<String>, String> {
        let found = self.call(method, &[]).await.map_err(WriteFailed::into_cause)?;
        // Relays written in Go encode an empty list as null.
        if found.is_null() {
            return Ok(BTreeSet::new());
        }
        let keys = found.as_array().ok_or_else(|| format!("{method} answers no list"))?;
        let key = |entry: &Value| entry["pubkey"].as_str().map(str::to_owned);
        keys.iter().map(key).collect::<Option<_>>().ok_or_else(|| format!("{method}: no pubkey"))
    }

    async fn methods(&self) -> Result<BTreeSet<String>, String> {
        let methods = self.call("supportedmethods", &[]).await.map_err(WriteFailed::into_cause)?;
        let names = methods.as_array().into_iter().flatten().filter_map(Value::as_str);
        Ok(names.map(str::to_owned).collect())
    }

    /// Returns the method that lifts a ban of `entry`, given the lists from before that ban.
    async fn lifting_method(&self, entry: &str, before: &Lists) -> Result<&'static str, String> {
        let methods = self.methods().await?;
        if methods.contains("unbanpubkey") {
            return Ok("unbanpubkey");
        }
        if !methods.contains("allowpubkey") {
            return Err("the relay has neither unbanpubkey nor allowpubkey; upgrade it".into());
        }
        if self.lift_by_allowing || before.allowed.as_ref().is_none_or(|it| it.contains(entry)) {
            return Ok("allowpubkey");
        }
        Err("the relay has no unbanpubkey, and allowpubkey would add the key to its allow list; \
             upgrade the relay, or set lift_by_allowing = true"
            .into())
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl BanList for Nip86 {
    fn about(&self) -> (String, Vec<String>) {
        let mut gaps = vec![
            "it bans publisher keys, not nodes".to_owned(),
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
        ("NIP-86 relay".into(), gaps)
    }

    fn entry(&self, target: &Word) -> Result<String, String> {
        let key = pubkey_of(target.as_str())?;
        let is_control =
            self.control.as_ref().map_or(Ok(false), |control| control.has_key(&key))?;
        if is_control || NostrKey::current(&self.key_file)?.public() == key {
            return Err("this is the administrator's or the control publication's key".into());
        }
        Ok(key)
    }

    fn patience(&self) -> Duration {
        self.patience
    }

    async fn read(&self) -> Result<Lists, String> {
        let methods = self.methods().await?;
        for needed in ["banpubkey", "listbannedpubkeys"] {
            if !methods.contains(needed) {
                return Err(format!("the relay does not support {needed}"));
            }
        }
        let banned = self.keys("listbannedpubkeys").await?;
        let allowed = match methods.contains("listallowedpubkeys") {
            true => Some(self.keys("listallowedpubkeys").await?),
            false => None,
        };
        Ok(Lists { banned, allowed })
    }

    async fn write(
        &self,
        entry: &str,
        wanted: EntryState,
        now: &Lists,
        before: &Lists,
    ) -> Result<(), WriteFailed> {
        let allowed = |lists: &Lists| lists.allowed.as_ref().is_some_and(|l| l.contains(entry));
        if wanted == EntryState::Banned {
            return self.call("banpubkey", &[entry, "quorate"]).await.map(drop);
        }
        let method = self.lifting_method(entry, before).await.map_err(WriteFailed::Refused)?;
        self.call(method, &[entry]).await?;
        if method != "allowpubkey" && allowed(before) && !allowed(now) {
            self.call("allowpubkey", &[entry]).await?;
        }
        Ok(())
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

    async fn check_liftable(&self, entry: &str, now: &Lists) -> Result<(), String> {
        self.lifting_method(entry, now).await.map(drop)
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
