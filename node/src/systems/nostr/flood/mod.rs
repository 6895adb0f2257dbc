//! Adds the signal `event-flood` to a relay's adapter: the table `[adapter.NAME.flood]`.
//!
//! An observer approves a ban on its own count of its own relay. The event that a proposal cites
//! is an example for operators, because a flooder may send other events to each relay.

mod meter;
mod query;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::{Digest, Word};
use quorate_attest::remediation::Kind;
use serde::Deserialize;

use self::meter::{Limit, Meter};
use super::{is_pubkey, pubkey_of, relay};
use crate::action::role::{Bans, Detector, Roles};
use crate::action::{
    Action, Adapter, ConditionResult, Description, Execution, Finding, MeasuredEffect, Observation,
    Order, Plan, Precondition, PrepareRefused, Prepared,
};
use crate::member::site::Site;
use crate::remediations::table::{AdapterConfigError, Table};
use crate::transport::Access;

const SIGNAL: &str = "event-flood";
/// The upper end bounds the signatures that one measurement verifies.
const EVENTS: RangeInclusive<usize> = 10..=2_000;
/// A shorter window could pass before the observers have voted.
const WINDOW_SECONDS: RangeInclusive<u64> = 30..=3_600;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FloodConfig {
    /// `ws(s)://host:port/path` of this agent's own relay.
    relay: String,
    tls: Option<toml::Value>,
    auth: Option<toml::Value>,
    /// The number of events of one key within the window that is a flood.
    #[serde(default = "events")]
    events: usize,
    #[serde(default = "crate::host::number::<60>")]
    window_seconds: u64,
    /// Public keys that may publish at any rate.
    #[serde(default)]
    exempt: Vec<String>,
}

/// More than nostream's default limits for single kinds add up to (192 a minute), and less than
/// one address can send to it at once (240).
fn events() -> usize {
    200
}

/// Checks the table `flood` of an adapter whose own settings are `outer`, and adds it to `inner`.
pub(crate) fn detect(
    (site, table, outer): (&Site<'_>, &Table, &Access),
    config: Option<FloodConfig>,
    inner: Arc<dyn Adapter>,
) -> Result<Arc<dyn Adapter>, AdapterConfigError> {
    let Some(FloodConfig { relay: url, tls, auth, events, window_seconds, exempt }) = config else {
        return Ok(inner);
    };
    if !EVENTS.contains(&events) {
        let why = format!("use a number from {} to {}", EVENTS.start(), EVENTS.end());
        return Err(table.refuse("flood.events", events.to_string(), why));
    }
    if !WINDOW_SECONDS.contains(&window_seconds) {
        let (least, most) = WINDOW_SECONDS.into_inner();
        let why = format!("use a number from {least} to {most}");
        return Err(table.refuse("flood.window_seconds", window_seconds.to_string(), why));
    }
    if let Some(at) = exempt.iter().position(|key| !is_pubkey(key)) {
        // The entry is not shown, because it may be a secret key (`nsec1…`).
        let why = "write each public key as 64 lower-case hexadecimal digits";
        return Err(table.refuse("flood.exempt", format!("entry {}", at + 1), why));
    }
    let address = relay(site, &url, (tls, auth), outer)
        .map_err(|why| table.refuse("flood.relay", &url, why))?;
    let limit = Limit { events, window_seconds, exempt: exempt.into_iter().collect() };
    Ok(Arc::new(FloodAdapter { inner, meter: Meter::new(address, limit) }))
}

/// A relay's ban adapter that also finds and verifies floods.
#[derive(Debug)]
struct FloodAdapter {
    inner: Arc<dyn Adapter>,
    meter: Meter,
}

impl FloodAdapter {
    async fn note_ban(&self, target: &Word) {
        if let Ok(pubkey) = pubkey_of(target.as_str()) {
            self.meter.note_ban(pubkey).await;
        }
    }

    /// Returns a finding for each flooder that is not on the list.
    async fn flooders(&self, deadline: Duration) -> Vec<Finding> {
        let mut findings = Vec::new();
        // The meter logs its failures.
        for (pubkey, flood) in self.meter.floods().await.unwrap_or_default() {
            let Ok(target) = format!("pubkey:{pubkey}").parse::<Word>() else { continue };
            let (signal, evidence) = (SIGNAL.to_owned(), vec![flood.example]);
            findings.push(Finding { signal, target, params: Vec::new(), evidence });
        }
        if findings.is_empty() {
            return findings;
        }
        let targets: Vec<Word> = findings.iter().map(|found| found.target.clone()).collect();
        match Bans::listed(self, &targets, deadline).await {
            Ok(listed) => findings.retain(|found| !listed.contains(&found.target)),
            Err(why) => {
                tracing::warn!(why, "a key floods the relay, but the ban list cannot be read");
                findings.clear();
            }
        }
        findings
    }

    async fn is_flooding(&self, target: &Word) -> (ConditionResult, String) {
        let pubkey = match pubkey_of(target.as_str()) {
            Ok(pubkey) => pubkey,
            Err(why) => return (ConditionResult::No, why),
        };
        let Limit { events, window_seconds, .. } = &self.meter.limit;
        let flood =
            format!("{events} events that the key signed and dated in the last {window_seconds} s");
        match self.meter.floods().await {
            Ok(floods) if floods.contains_key(&pubkey) => {
                (ConditionResult::Yes, format!("the relay has at least {flood}"))
            }
            Ok(_) => (ConditionResult::No, format!("this agent has not counted {flood}")),
            Err(why) => (ConditionResult::Unknown, why),
        }
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Adapter for FloodAdapter {
    fn describe(&self) -> Description {
        let mut description = self.inner.describe();
        description.judges = vec![Kind::BanPeer];
        description.gaps.push("a flood under many keys or with false dates is not detected".into());
        description
    }

    fn goes_on(&self, kind: Kind) -> bool {
        self.inner.goes_on(kind)
    }

    fn roles(&self) -> Roles<'_> {
        Roles { detector: Some(self), bans: Some(self), ..self.inner.roles() }
    }

    async fn probe(&self, action: &Action, deadline: Duration) -> Observation {
        self.inner.probe(action, deadline).await
    }

    async fn prepare(
        &self,
        action: &Action,
        plan: &Plan,
        deadline: Duration,
    ) -> Result<Prepared, PrepareRefused> {
        self.inner.prepare(action, plan, deadline).await
    }

    async fn execute(&self, prepared: &Prepared, order: &Order) -> Execution {
        let execution = self.inner.execute(prepared, order).await;
        self.note_ban(&prepared.action.target).await;
        execution
    }

    async fn verify(&self, prepared: &Prepared, deadline: Duration) -> MeasuredEffect {
        self.inner.verify(prepared, deadline).await
    }

    async fn rollback(&self, prepared: &Prepared, order: &Order) -> Execution {
        let execution = self.inner.rollback(prepared, order).await;
        self.note_ban(&prepared.action.target).await;
        execution
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Detector for FloodAdapter {
    async fn find(&self, kind: Kind, deadline: Duration) -> Vec<Finding> {
        if kind != Kind::BanPeer {
            return Vec::new();
        }
        let forgers = async {
            let Some(detector) = self.inner.roles().detector else { return Vec::new() };
            detector.find(kind, deadline).await
        };
        let (mut findings, forgers) = tokio::join!(self.flooders(deadline), forgers);
        // The agent keeps one finding for each target, and a forgery does not expire.
        findings.retain(|flood| forgers.iter().all(|forger| forger.target != flood.target));
        findings.extend(forgers);
        findings
    }
}

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl Bans for FloodAdapter {
    async fn evidence(
        &self,
        action: &Action,
        named: &[Digest],
        deadline: Duration,
    ) -> Precondition {
        let (held, fact) = self.is_flooding(&action.target).await;
        let is_open = held != ConditionResult::Yes && !self.inner.describe().judges.is_empty();
        let Some(bans) = self.inner.roles().bans.filter(|_| is_open) else {
            return Precondition::new("evidence", held, fact);
        };
        let mut forgery = bans.evidence(action, named, deadline).await;
        if !forgery.holds() {
            forgery.fact = format!("{fact}; {}", forgery.fact);
        }
        forgery
    }

    async fn listed(&self, targets: &[Word], deadline: Duration) -> Result<Vec<Word>, String> {
        let Some(bans) = self.inner.roles().bans else { return Ok(Vec::new()) };
        let listed = bans.listed(targets, deadline).await?;
        // The list may be shared with the agent that executed the ban.
        for target in &listed {
            self.note_ban(target).await;
        }
        Ok(listed)
    }

    async fn obstacles(&self, deadline: Duration) -> Vec<String> {
        let mut found = Vec::from_iter(self.meter.floods().await.err());
        if let Some(bans) = self.inner.roles().bans {
            found.extend(bans.obstacles(deadline).await);
        }
        found
    }
}
