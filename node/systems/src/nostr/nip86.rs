//! `nip86`: `ban-peer` and `unban-peer` through a relay's management API (NIP-86), with NIP-98
//! headers.
//!
//! `banpubkey` also takes the key off the relay's allow list and `unbanpubkey` does not put it
//! back; so the witness holds both lists, and a rollback restores both. Relays that predate
//! `unbanpubkey` lift a ban with `allowpubkey`, which may grant more than the key had.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_member::primitive::ban::{BanList, Change, Listing, Unliftable, Wanted};
use quorate_member::primitive::step::StepError;
use quorate_member::primitive::system::System;
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::HttpAddress;
use serde::Deserialize;
use serde_json::{Value, json};

use super::flood::FloodConfig;
use super::forgery::EvidenceConfig;
use super::relay::{self, Api};
use super::{ControlConfig, NostrKey};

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
    #[serde(default = "quorate_member::host::number::<2_000>")]
    patience_ms: u64,
    /// Whether a relay without `unbanpubkey` may lift a ban by adding the key to its allow list.
    #[serde(default)]
    lift_by_allowing: bool,
    control: Option<ControlConfig>,
    /// The sources of the events that proposals name as evidence.
    evidence: Option<EvidenceConfig>,
    flood: Option<FloodConfig>,
}

pub(crate) fn build(site: &Site<'_>, mut table: Table) -> Result<System, AdapterConfigError> {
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
    let list = Nip86 {
        address,
        url: config.public_url.unwrap_or(config.url),
        key_file: file,
        lift_by_allowing: config.lift_by_allowing,
    };
    let api = Api {
        name: "NIP-86 relay",
        gaps: &[],
        list: Arc::new(list),
        patience: Duration::from_millis(config.patience_ms),
        health: None,
    };
    relay::build((site, &table, &access), api, (config.control, config.evidence, config.flood))
}

#[derive(Debug)]
struct Nip86 {
    address: HttpAddress,
    url: String,
    key_file: PathBuf,
    lift_by_allowing: bool,
}

impl Nip86 {
    /// Calls once. Only an answer of the relay is a refusal; everything else is unknown.
    async fn call(&self, method: &str, params: &[&str]) -> Result<Value, StepError> {
        let body = json!({ "method": method, "params": params }).to_string();
        let signed = NostrKey::current(&self.key_file)
            .and_then(|key| key.authorize("POST", &self.url, body.as_bytes()));
        let signed = signed.map_err(StepError::Failed)?;
        let headers = [("content-type", CONTENT_TYPE), ("authorization", signed.as_str())];
        let answer = self.address.request("POST", &headers, body.as_bytes()).await;
        let answer = answer.map_err(|failure| StepError::Unknown(failure.to_string()))?;
        let says = |what: &dyn std::fmt::Display| format!("{method} answers {what}");
        match answer.status {
            200..300 => {}
            400..500 => return Err(StepError::Failed(says(&answer.status))),
            status => return Err(StepError::Unknown(says(&status))),
        }
        let answer: Value = serde_json::from_slice(&answer.body)
            .map_err(|e| StepError::Unknown(says(&format!("no JSON: {e}"))))?;
        match answer.get("error").filter(|error| !error.is_null() && **error != "") {
            Some(error) => Err(StepError::Failed(says(error))),
            None => Ok(answer.get("result").cloned().unwrap_or_default()),
        }
    }

    async fn keys(&self, method: &str) -> Result<BTreeSet<String>, String> {
        let found = self.call(method, &[]).await.map_err(|why| why.to_string())?;
        // Relays written in Go encode an empty list as null.
        if found.is_null() {
            return Ok(BTreeSet::new());
        }
        let keys = found.as_array().ok_or_else(|| format!("{method} answers no list"))?;
        let key = |entry: &Value| entry["pubkey"].as_str().map(str::to_owned);
        keys.iter().map(key).collect::<Option<_>>().ok_or_else(|| format!("{method}: no pubkey"))
    }

    async fn methods(&self) -> Result<BTreeSet<String>, String> {
        let methods = self.call("supportedmethods", &[]).await.map_err(|why| why.to_string())?;
        let names = methods.as_array().into_iter().flatten().filter_map(Value::as_str);
        Ok(names.map(str::to_owned).collect())
    }

    /// Returns the bans that a relay with `methods` cannot lift.
    fn unliftable(&self, methods: &BTreeSet<String>) -> Option<Unliftable> {
        if methods.contains("unbanpubkey") {
            return None;
        }
        if !methods.contains("allowpubkey") {
            let why = "the relay has neither unbanpubkey nor allowpubkey; upgrade it";
            return Some(Unliftable { why, except_allowed: false });
        }
        let why = "the relay has no unbanpubkey, and allowpubkey would add the key to its allow \
                   list; upgrade the relay, or set lift_by_allowing = true";
        let grants_more = methods.contains("listallowedpubkeys") && !self.lift_by_allowing;
        grants_more.then_some(Unliftable { why, except_allowed: true })
    }

    async fn lift(&self, key: &str, change: &Change<'_>) -> Result<(), StepError> {
        let methods = self.methods().await.map_err(StepError::Failed)?;
        let was_allowed = change.before.allows(key);
        let unliftable = self.unliftable(&methods);
        if let Some(it) = unliftable.filter(|it| !(it.except_allowed && was_allowed)) {
            return Err(StepError::Failed(it.why.to_owned()));
        }
        let can_unban = methods.contains("unbanpubkey");
        if can_unban {
            self.call("unbanpubkey", &[key]).await?;
        }
        if !can_unban || was_allowed && !change.now.allows(key) {
            self.call("allowpubkey", &[key]).await?;
        }
        Ok(())
    }
}

#[quorate_macros::async_impl]
impl BanList for Nip86 {
    async fn read(&self) -> Result<Listing, String> {
        let methods = self.methods().await?;
        for needed in ["banpubkey", "listbannedpubkeys"] {
            if !methods.contains(needed) {
                return Err(format!("the relay does not support {needed}"));
            }
        }
        let mut found = Listing::of(self.keys("listbannedpubkeys").await?);
        if methods.contains("listallowedpubkeys") {
            found.allowed = Some(self.keys("listallowedpubkeys").await?);
        }
        found.unliftable = self.unliftable(&methods);
        let own = NostrKey::current(&self.key_file)?.public();
        found.protected.insert(own, "this is the administrator's key");
        Ok(found)
    }

    async fn write(&self, change: &Change<'_>) -> Result<(), StepError> {
        for key in change.entries {
            match change.wanted {
                Wanted::Banned { .. } => drop(self.call("banpubkey", &[key, "quorate"]).await?),
                Wanted::Free => self.lift(key, change).await?,
            }
        }
        Ok(())
    }
}
