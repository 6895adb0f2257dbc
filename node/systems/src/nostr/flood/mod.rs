//! The signal `event-flood` of a relay: the table `[adapter.NAME.flood]`.
//!
//! An observer approves a ban on its own count of its own relay. The event that a proposal cites
//! is an example for operators, because a flooder may send other events to each relay.

mod meter;
mod query;

use std::ops::RangeInclusive;

use quorate_member::primitive::ConditionResult;
use quorate_member::site::Site;
use quorate_member::table::{AdapterConfigError, Table};
use quorate_member::transport::Access;
use serde::Deserialize;

use self::meter::Limit;
pub(super) use self::meter::Meter;
use super::{is_pubkey, relay};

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
    #[serde(default = "quorate_member::host::number::<60>")]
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

impl Meter {
    /// Checks the table `flood` of an adapter whose own settings are `outer`.
    pub(super) fn configured(
        (site, table, outer): (&Site<'_>, &Table, &Access),
        config: FloodConfig,
    ) -> Result<Self, AdapterConfigError> {
        let FloodConfig { relay: url, tls, auth, events, window_seconds, exempt } = config;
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
        Ok(Self::new(address, limit))
    }

    /// Returns whether `pubkey` floods the relay now, and what was counted.
    pub(super) async fn against(&self, pubkey: &str) -> (ConditionResult, String) {
        let Limit { events, window_seconds, .. } = &self.limit;
        let flood =
            format!("{events} events that the key signed and dated in the last {window_seconds} s");
        match self.floods().await {
            Ok(floods) if floods.contains_key(pubkey) => {
                (ConditionResult::Yes, format!("the relay has at least {flood}"))
            }
            Ok(_) => (ConditionResult::No, format!("this agent has not counted {flood}")),
            Err(why) => (ConditionResult::Unknown, why),
        }
    }
}
