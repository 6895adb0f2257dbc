//! Measures which keys flood a relay.
//!
//! An event counts by its signed `created_at`, never by its arrival, because anyone can publish
//! another author's old events again. The relay's answers only select what is verified, so a relay
//! that cuts, repeats or invents events can lower a count but cannot raise it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_attest::id::Digest;
use quorate_member::transport::HttpAddress;
use quorate_platform::{blocking, resolve};
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::query::{EventHeader, Queries};

/// How long a measurement may take, and how long after its start it is reused. A voter asks once a
/// second for each open proposal, which would exceed a relay's limit on connections.
const PERIOD: Duration = Duration::from_secs(4);
/// How many of the busiest authors one measurement counts, and how many known flooders.
const SUSPECTS_MAX: usize = 3;
/// The most queries for one author.
const PAGES_MAX: u32 = 10;

/// The definition of a flood.
#[derive(Debug)]
pub(super) struct Limit {
    pub(super) events: usize,
    pub(super) window_seconds: u64,
    pub(super) exempt: BTreeSet<String>,
}

/// A verified flood of one key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flood {
    /// The id of one of its events. It stays the same while the flood lasts, because a finding that
    /// changes begins to wait for its agent's turn again.
    pub(crate) example: Digest,
    /// The date of the oldest event that was counted.
    oldest: u64,
}

/// Floods by public key.
type Floods = BTreeMap<String, Flood>;

#[derive(Debug, Default)]
struct Measurement {
    started: Option<Instant>,
    /// The result of the last measurement that succeeded.
    floods: Floods,
    failure: Option<String>,
}

/// The earliest dates that count, in seconds since 1970. They keep one flood from banning twice.
#[derive(Debug, Clone)]
struct Cutoffs {
    window_seconds: u64,
    /// The agent's start: it has forgotten the bans before that.
    started: u64,
    /// For each key, the last time that it was banned, unbanned or seen on the list.
    banned: BTreeMap<String, u64>,
}

impl Cutoffs {
    fn of_all(&self, now: u64) -> u64 {
        self.started.max((now + 1).saturating_sub(self.window_seconds))
    }

    fn of(&self, pubkey: &str, now: u64) -> u64 {
        self.of_all(now).max(self.banned.get(pubkey).map_or(0, |at| at + 1))
    }

    fn note_bans(&mut self, pubkeys: impl IntoIterator<Item = String>, now: u64) {
        let earliest = self.of_all(now);
        self.banned.retain(|_, at| *at >= earliest);
        self.banned.extend(pubkeys.into_iter().map(|pubkey| (pubkey, now)));
    }
}

#[derive(Debug)]
pub(crate) struct Meter {
    relay: HttpAddress,
    pub(super) limit: Limit,
    cutoffs: Mutex<Cutoffs>,
    last: Mutex<Measurement>,
}

impl Meter {
    pub(super) fn new(relay: HttpAddress, limit: Limit) -> Self {
        let window_seconds = limit.window_seconds;
        let cutoffs = Cutoffs { window_seconds, started: unix_now(), banned: BTreeMap::new() };
        Self { relay, limit, cutoffs: Mutex::new(cutoffs), last: Mutex::default() }
    }

    /// Stops counting the events of `pubkeys` that are dated up to now.
    pub(crate) async fn note_bans(&self, pubkeys: &BTreeSet<String>) {
        self.cutoffs.lock().await.note_bans(pubkeys.iter().cloned(), unix_now());
    }

    /// Returns the current floods, or why the relay could not be measured.
    pub(crate) async fn floods(&self) -> Result<Floods, String> {
        let mut last = self.last.lock().await;
        if last.started.is_none_or(|at| at.elapsed() >= PERIOD) {
            self.refresh(&mut last).await;
        }
        if let Some(why) = &last.failure {
            return Err(why.clone());
        }
        // A ban may have come since the measurement.
        let cutoffs = self.cutoffs.lock().await;
        let mut floods = last.floods.clone();
        floods.retain(|key, flood| cutoffs.banned.get(key).is_none_or(|at| flood.oldest > *at));
        Ok(floods)
    }

    async fn refresh(&self, last: &mut Measurement) {
        last.started = Some(Instant::now());
        // If the caller gives up, the old result must not pass for a fresh one.
        let before = last.failure.replace("the measurement was interrupted".to_owned());
        let mut notice = None;
        let measuring = Box::pin(self.measure(&last.floods, &mut notice));
        let measured = resolve::timeout(PERIOD, measuring).await;
        let cause = match measured {
            Ok(Ok(floods)) => {
                (last.floods, last.failure) = (floods, None);
                return;
            }
            Ok(Err(why)) => why,
            Err(_) => format!("no complete answer within {} s", PERIOD.as_secs()),
        };
        let notice =
            notice.map(|text| format!(" (the relay's notice: {text})")).unwrap_or_default();
        let why = format!(
            "cannot count events: {cause}{notice}; check flood.relay, and that the relay answers \
             this host's queries without a login or a rate limit"
        );
        if before.as_ref() != Some(&why) {
            tracing::warn!(why, "floods are not detected");
        }
        last.failure = Some(why);
    }

    /// Takes a sample of the window, then counts the events of each suspect.
    async fn measure(&self, known: &Floods, notice: &mut Option<String>) -> Result<Floods, String> {
        let mut relay = Queries::connect(&self.relay, notice).await?;
        let cutoffs = self.cutoffs.lock().await.clone();
        let now = unix_now();
        // Without `until`, events that are dated in the future could fill the answer.
        let sample = relay.newest(json!({ "since": cutoffs.of_all(now), "until": now })).await?;
        let mut floods = Floods::new();
        for pubkey in self.suspects(&sample, known, (&cutoffs, now)) {
            let dates = (cutoffs.of(&pubkey, now), now);
            let events = self.events_of(&mut relay, &pubkey, dates, sample.len()).await?;
            let needed = self.limit.events;
            let verified = blocking::run(move || verify(&events, needed)).await;
            if let Some(mut flood) = verified.map_err(|why| why.to_string())? {
                flood.example = known.get(&pubkey).map_or(flood.example, |it| it.example);
                floods.insert(pubkey, flood);
            }
        }
        Ok(floods)
    }

    /// Returns the known flooders, whose events may have left the sample, and its busiest authors.
    fn suspects(
        &self,
        sample: &[EventHeader],
        known: &Floods,
        (cutoffs, now): (&Cutoffs, u64),
    ) -> BTreeSet<String> {
        let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
        for EventHeader { pubkey, created_at, .. } in sample {
            if *created_at >= cutoffs.of(pubkey, now) && !self.limit.exempt.contains(pubkey) {
                *counts.entry(pubkey).or_default() += 1;
            }
        }
        let mut busiest = Vec::from_iter(counts);
        busiest.sort_by_key(|(_, count)| Reverse(*count));
        let busiest = busiest.into_iter().take(SUSPECTS_MAX).map(|(pubkey, _)| pubkey);
        known.keys().take(SUSPECTS_MAX).chain(busiest).cloned().collect()
    }

    /// Returns distinct, unverified events of `pubkey` from `since` to `until`, both included.
    ///
    /// The relay has given an answer of `longest` events, so it has not cut a shorter one.
    async fn events_of(
        &self,
        relay: &mut Queries<'_>,
        pubkey: &str,
        (since, mut until): (u64, u64),
        longest: usize,
    ) -> Result<Vec<EventHeader>, String> {
        let (mut events, mut pages) = (BTreeMap::new(), 0);
        while since <= until && events.len() < self.limit.events {
            if pages == PAGES_MAX {
                let counted = events.len();
                tracing::warn!(pubkey, counted, "the relay's answers are too short to count all");
                break;
            }
            pages += 1;
            let filter = json!({ "authors": [pubkey], "since": since, "until": until });
            let mut page = relay.newest(filter).await?;
            let is_complete = page.len() < longest;
            page.retain(|it| it.pubkey == pubkey && (since..=until).contains(&it.created_at));
            let oldest = page.iter().map(|event| event.created_at).min();
            events.extend(page.into_iter().map(|event| (event.id, event)));
            let Some(oldest) = oldest.filter(|_| !is_complete) else { break };
            // The oldest second may be incomplete, but NIP-01 cannot page within one second.
            until = oldest.min(until.saturating_sub(1));
        }
        Ok(events.into_values().collect())
    }
}

/// Returns a flood if `needed` of the distinct `events` have a valid signature.
fn verify(events: &[EventHeader], needed: usize) -> Option<Flood> {
    if events.len() < needed {
        return None;
    }
    let signed: Vec<&EventHeader> =
        events.iter().filter(|it| it.is_signed()).take(needed).collect();
    let oldest = signed.iter().min_by_key(|event| event.created_at)?;
    let flood = Flood { example: Digest::from_bytes(oldest.id), oldest: oldest.created_at };
    (signed.len() == needed).then_some(flood)
}

fn unix_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_count_from_the_latest_of_the_window_the_start_and_the_last_ban() {
        let mut cutoffs = Cutoffs { window_seconds: 60, started: 1_000, banned: BTreeMap::new() };
        assert_eq!(cutoffs.of("a", 1_010), 1_000);
        assert_eq!(cutoffs.of("a", 2_000), 1_941);
        cutoffs.note_bans(["a".to_owned()], 2_000);
        assert_eq!((cutoffs.of("a", 2_010), cutoffs.of("b", 2_010)), (2_001, 1_951));

        cutoffs.note_bans(["b".to_owned()], 2_059);
        assert_eq!(cutoffs.of("a", 2_059), 2_001, "the ban is still within the window");
        cutoffs.note_bans(["b".to_owned()], 2_060);
        assert_eq!((cutoffs.of("a", 2_060), cutoffs.banned.len()), (2_001, 1));
    }
}
