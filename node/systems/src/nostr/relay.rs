//! Adds the nostr protocol to a relay's own list: the control publication, forgeries and floods.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::Digest;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::ban::{
    BanList, Change, Enforcement, Listing, Moment, Naming, Passage, Refusal,
};
use quorate_member::primitive::cluster::{ClusterView, Detector};
use quorate_member::primitive::step::StepError;
use quorate_member::primitive::system::System;
use quorate_member::primitive::{ConditionResult, Finding};
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::Access;
use quorate_platform::resolve;

use super::flood::{FloodConfig, Meter};
use super::forgery::{Evidence, EvidenceConfig};
use super::{Control, ControlConfig, is_pubkey};

/// The signal of a publisher who is proven to have forged.
const FORGED: &str = "forged-event";
const FLOOD: &str = "event-flood";

/// The access to the list of one kind of relay.
pub(super) struct Api {
    pub(super) name: &'static str,
    pub(super) gaps: &'static [&'static str],
    pub(super) list: Arc<dyn BanList>,
    /// The time until a change shows.
    pub(super) patience: Duration,
    pub(super) health: Option<Arc<dyn ClusterView>>,
}

/// The tables that every relay's adapter may have.
type Tables = (Option<ControlConfig>, Option<EvidenceConfig>, Option<FloodConfig>);

/// Checks the `tables` of an adapter, and builds it.
pub(super) fn build(
    context: (&Site<'_>, &Table, &Access),
    Api { name, gaps, list, patience, health }: Api,
    (control, evidence, flood): Tables,
) -> Result<System, AdapterConfigError> {
    let relay = Arc::new(Relay {
        list,
        control: control.map(|config| Control::new(context, config)).transpose()?,
        forgeries: evidence.map(|config| Evidence::new(context, config)).transpose()?,
        meter: flood.map(|config| Meter::configured(context, config)).transpose()?,
    });
    let bans = Enforcement {
        gaps: relay.gaps(),
        patience: Some(patience),
        has_evidence: relay.has_evidence(),
        health,
        ..Enforcement::new(relay.clone(), Naming::Entry(pubkey_of))
    };
    Ok(System { name, gaps, detector: Some(relay), bans: Some(bans), ..System::default() })
}

/// Returns the key that the target `pubkey:<hex>` names.
fn pubkey_of(target: &str) -> Result<&str, &'static str> {
    match target.strip_prefix("pubkey:") {
        Some(key) if is_pubkey(key) => Ok(key),
        Some(_) => Err("a key is 64 lower-case hexadecimal digits"),
        None => Err("this relay bans publisher keys, `pubkey:<64 hex>`, not nodes"),
    }
}

#[derive(Debug)]
struct Relay {
    list: Arc<dyn BanList>,
    control: Option<Control>,
    forgeries: Option<Evidence>,
    meter: Option<Meter>,
}

impl Relay {
    const fn has_evidence(&self) -> bool {
        self.forgeries.is_some() || self.meter.is_some()
    }

    fn gaps(&self) -> Vec<&'static str> {
        let mut gaps = vec![
            "it bans publisher keys, not nodes",
            "the agent cannot sign with the banned key, so it cannot try a new event of it",
        ];
        if self.control.is_none() {
            gaps.push(
                "no control publication is configured: a ban that blocks other keys is not detected",
            );
        }
        if !self.has_evidence() {
            gaps.push("no evidence is configured: observers abstain, operators ban");
        }
        if self.meter.is_some() {
            gaps.push("a flood under many keys or with false dates is not detected");
        }
        gaps
    }
}

#[quorate_macros::async_impl]
impl BanList for Relay {
    async fn read(&self) -> Result<Listing, String> {
        let mut found = self.list.read().await?;
        if let Some(control) = &self.control {
            found.protected.insert(control.key()?, "this is the key of the control publication");
        }
        // The list may be shared with the agent that executed a ban.
        if let Some(meter) = &self.meter {
            meter.note_bans(&found.banned).await;
        }
        Ok(found)
    }

    async fn write(&self, change: &Change<'_>) -> Result<(), StepError> {
        let written = self.list.write(change).await;
        if let Some(meter) = &self.meter {
            meter.note_bans(change.entries).await;
        }
        written
    }

    async fn passage(&self, moment: Moment<'_>) -> Result<Passage, String> {
        match (self.list.passage(moment).await?, &self.control) {
            (Passage::Unchecked, Some(control)) => control.passage(moment).await,
            (first @ (Passage::Open(_) | Passage::Unmeasured(_)), Some(control)) => {
                Ok(match (first, control.passage(moment).await?) {
                    (Passage::Open(first), Passage::Open(second)) => {
                        Passage::Open(format!("{first}; {second}"))
                    }
                    // The relay's load shows neither the ban nor any harm.
                    (
                        unmeasured @ Passage::Unmeasured(_),
                        Passage::Open(_) | Passage::Refused(Refusal::Transient, _),
                    ) => unmeasured,
                    (_, refused) => refused,
                })
            }
            (seen, _) => Ok(seen),
        }
    }

    async fn evidence(
        &self,
        pubkey: &str,
        named: &[Digest],
        deadline: Duration,
    ) -> (ConditionResult, String) {
        let flood = match &self.meter {
            Some(meter) => Some(meter.against(pubkey).await),
            None => None,
        };
        let is_flood = matches!(flood, Some((ConditionResult::Yes, _)));
        let is_open = !is_flood && (flood.is_none() || !named.is_empty());
        let Some(forgeries) = self.forgeries.as_ref().filter(|_| is_open) else {
            return flood.unwrap_or((ConditionResult::Unknown, "no evidence is configured".into()));
        };
        match (forgeries.against(pubkey, named, deadline).await, flood) {
            ((ConditionResult::No, seen), Some((held, counted))) => {
                (held, format!("{counted}; {seen}"))
            }
            (forgery, _) => forgery,
        }
    }
}

#[quorate_macros::async_impl]
impl Detector for Relay {
    /// Finds the flooders and the proven forgers who are not listed yet.
    async fn find(&self, kind: Kind, deadline: Duration) -> Vec<Finding> {
        if kind != Kind::BanPeer {
            return Vec::new();
        }
        // The meter logs its failures.
        let (floods, forgers) =
            tokio::join!(async { self.meter.as_ref()?.floods().await.ok() }, async {
                Some(self.forgeries.as_ref()?.forgers().await)
            });
        let floods = floods.into_iter().flatten().map(|(key, flood)| (key, (FLOOD, flood.example)));
        let forgers = forgers.into_iter().flatten().map(|(key, proof)| (key, (FORGED, proof)));
        let mut found: BTreeMap<_, _> = floods.collect();
        // The agent keeps one finding for each target, and a forgery does not expire.
        found.extend(forgers);
        if found.is_empty() {
            return Vec::new();
        }
        let now = resolve::timeout(deadline, self.read()).await;
        match now.unwrap_or_else(|_| Err("no answer in time".to_owned())) {
            Ok(now) => found.retain(|key, _| !now.banned.contains(key)),
            Err(why) => {
                tracing::warn!(why, "a key floods or forges, but the ban list cannot be read");
                return Vec::new();
            }
        }
        let findings = found.into_iter().filter_map(|(key, (signal, proof))| {
            let (signal, target) = (signal.to_owned(), format!("pubkey:{key}").parse().ok()?);
            Some(Finding {
                signal,
                target,
                params: Vec::new(),
                evidence: vec![proof],
                takes_part: false,
            })
        });
        findings.collect()
    }
}
