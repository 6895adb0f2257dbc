//! Verifies a nostr event as evidence for banning the key that signed it.
//!
//! An event counts against a key only if that key validly signed it and it claims a delegation
//! (NIP-26) that the delegator never signed. Only the accused can have made such an event.
//!
//! A proposal names the event by its id, the SHA-256 of its text (NIP-01), so the body can come
//! from anywhere: a directory that operators fill, or the observer's own relay.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_member::primitive::ConditionResult;
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::{Access, HttpAddress};
use quorate_platform::file::read_optional;
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::signature::{id_of, is_signed, key, signature};
use super::{fetch, hex, relay, unhex};

/// Most bytes of one event.
const EVENT_BYTES_MAX: u64 = 1 << 20;

/// Most events of the directory that are looked through for forgers.
const EVENTS_MAX: u32 = 256;

/// An older file proposes no ban. It is less than the shipped ban's day, so that a file which is left
/// behind is not found again when its ban ends.
const FILE_AGE_MAX: Duration = Duration::from_hours(12);

/// The sources of the events that proposals name: the table `[adapter.NAME.evidence]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EvidenceConfig {
    /// Files `<event id>.json`, one event each.
    directory: Option<PathBuf>,
    /// `ws(s)://host:port/path` of a relay that is asked for what the directory does not have.
    relay: Option<String>,
    tls: Option<toml::Value>,
    auth: Option<toml::Value>,
}

#[derive(Debug, Clone)]
pub(crate) struct Evidence {
    directory: Option<PathBuf>,
    relay: Option<HttpAddress>,
}

impl Evidence {
    /// Checks the table `evidence` of an adapter whose own settings are `outer`.
    pub(crate) fn new(
        (site, table, outer): (&Site<'_>, &Table, &Access),
        config: EvidenceConfig,
    ) -> Result<Self, AdapterConfigError> {
        let directory = config.directory.map(|directory| site.path(&directory));
        let relay = config.relay.map(|url| {
            relay(site, &url, (config.tls, config.auth), outer)
                .map_err(|why| table.refuse("evidence.relay", &url, why))
        });
        Ok(Self { directory, relay: relay.transpose()? })
    }

    /// Whether one of the events named proves a forgery of `pubkey`, and what was seen of each.
    pub(crate) async fn against(
        &self,
        pubkey: &str,
        named: &[Digest],
        deadline: Duration,
    ) -> (ConditionResult, String) {
        let mut seen = Vec::new();
        for digest in named {
            let id = hex(digest.as_bytes());
            let found = quorate_platform::resolve::timeout(deadline, self.find(&id)).await;
            let found = found.unwrap_or_else(|_| Err("no answer within the deadline".to_owned()));
            match found.and_then(|event| forged_by(&event, &id, pubkey)) {
                Ok(fact) => return (ConditionResult::Yes, format!("event {id}: {fact}")),
                Err(why) => seen.push(format!("event {id}: {why}")),
            }
        }
        (ConditionResult::No, seen.join("; "))
    }

    /// The forgers among those whose events lie in the directory, each with one that proves it.
    pub(crate) async fn forgers(&self) -> BTreeMap<String, Digest> {
        let mut forgers = BTreeMap::new();
        let Some(directory) = &self.directory else { return forgers };
        let Ok(mut entries) = tokio::fs::read_dir(directory).await else { return forgers };
        let mut left = EVENTS_MAX;
        while let Ok(Some(entry)) = entries.next_entry().await
            && left > 0
        {
            let file = entry.path();
            let id = file.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
            let bytes = unhex(id).and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
            let is_json = file.extension().is_some_and(|extension| extension == "json");
            let Some(bytes) = bytes.filter(|_| is_json) else { continue };
            let written = tokio::fs::metadata(&file).await.and_then(|it| it.modified());
            if written.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > FILE_AGE_MAX)) {
                continue;
            }
            left -= 1;
            let Ok(Some(event)) = read(&file).await else { continue };
            let pubkey = event["pubkey"].as_str().unwrap_or_default();
            if forged_by(&event, id, pubkey).is_ok() {
                forgers.insert(pubkey.to_owned(), Digest::from_bytes(bytes));
            }
        }
        forgers
    }

    async fn find(&self, id: &str) -> Result<Value, String> {
        if let Some(directory) = &self.directory {
            let file = directory.join(format!("{id}.json"));
            if let Some(event) = read(&file).await? {
                return Ok(event);
            }
        }
        let Some(relay) = &self.relay else { return Err("it was not found".into()) };
        fetch(relay, id).await?.ok_or_else(|| "it was not found".into())
    }
}

/// The event in a file; none if there is no such file.
async fn read(file: &Path) -> Result<Option<Value>, String> {
    let path = file.to_owned();
    let read =
        quorate_platform::blocking::on_a_thread(|| read_optional(path, EVENT_BYTES_MAX)).await;
    let read = read.unwrap_or_else(|failure| Err(failure.into()));
    let read = read.map_err(|error| format!("{}: {error}", file.display()))?;
    let Some(bytes) = read else { return Ok(None) };
    serde_json::from_slice(&bytes).map_err(|error| format!("{}: {error}", file.display()))
}

/// Proves that `pubkey` signed the event `id` with a forged delegation, or returns why it cannot. The signature is
/// checked first, because until then nothing in the event is attributable to the key.
fn forged_by(event: &Value, id: &str, pubkey: &str) -> Result<String, String> {
    if event["pubkey"] != pubkey {
        return Err("it is another key's".into());
    }
    let hash = id_of(event);
    if hex(&hash) != id {
        return Err("its text does not have that id".into());
    }
    if !is_signed(pubkey, &hash, event["sig"].as_str().unwrap_or("")) {
        return Err(
            "the signature is not the key's, so the event proves nothing about its owner".into()
        );
    }
    let tags = event["tags"].as_array().map(Vec::as_slice).unwrap_or_default();
    let forged = tags.iter().find_map(|tag| forged_delegation(tag, pubkey));
    let delegator = forged.ok_or("it is signed, and forges nothing")?;
    Ok(format!("signed by {pubkey}, with a delegation that {delegator} never signed"))
}

/// Returns the key that a delegation tag names without its signature. An unparsable tag is not a delegation.
fn forged_delegation(tag: &Value, pubkey: &str) -> Option<String> {
    let word = |at: usize| tag.get(at).and_then(Value::as_str);
    let (name, delegator, conditions, token) = (word(0)?, word(1)?, word(2)?, word(3)?);
    let readable = name == "delegation" && key(delegator).is_some() && signature(token).is_some();
    if !readable || delegator == pubkey {
        return None;
    }
    let said = format!("nostr:delegation:{pubkey}:{conditions}");
    let hash: [u8; 32] = Sha256::digest(said.as_bytes()).into();
    (!is_signed(delegator, &hash, token)).then(|| delegator.to_owned())
}
