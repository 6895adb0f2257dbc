//! The outbox: events, and the state of their delivery to each sink.
//!
//! The leader derives events from the state and the leaves, and enqueues them together with the
//! position up to which it has looked. Its successor continues from there, so votes pay nothing for
//! notifications and a change of leader loses none.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::ladder::Severity;
use quorate_attest::log_time::LogTime;
use quorate_attest::shared::Shared;

/// The most entries, finished or not.
pub const OUTBOX_MAX: usize = 1_000;
/// The most topics that are open at once.
pub const TOPICS_MAX: usize = 4_096;
/// The most sinks of one event.
pub const SINKS_MAX: usize = 16;
/// The most bytes of an encoded event.
pub const EVENT_BYTES_MAX: usize = 8 * 1024;
/// The most bytes of a sink's name or an error.
const TEXT_BYTES_MAX: usize = 256;
/// The most sinks whose dropped events are counted.
const DROPPED_SINKS_MAX: usize = 64;

/// Something that operators are told.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Event {
    /// The same for every attempt and every leader.
    pub id: String,
    /// The type, such as `quorate.vote.needed`.
    pub kind: String,
    /// The topic, such as `proposal/sha256:…`. Events of one topic are delivered in order.
    pub topic: String,
    /// When it happened.
    pub time: LogTime,
    /// When the matter began.
    pub since: LogTime,
    /// The urgency.
    pub severity: Severity,
    /// The guarded cluster.
    pub cluster: String,
    /// One sentence.
    pub summary: String,
    /// The command to run, quoted for a POSIX shell.
    pub command: String,
    /// Further facts, by name.
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    pub details: BTreeMap<String, String>,
}

/// The progress of a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum DeliveryState {
    /// It will be attempted.
    Pending,
    /// The sink has accepted it.
    Delivered,
    /// It was given up.
    Failed,
}

/// The delivery of one event to one sink.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Delivery {
    /// The progress.
    pub state: DeliveryState,
    /// The attempts that were recorded.
    pub attempts: u32,
    /// The time of the last change.
    pub time: LogTime,
    /// The cause of the last failure; empty if there was none.
    pub error: String,
}

/// An event in the outbox.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Entry {
    pub event: Shared<Event>,
    pub queued: LogTime,
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    pub deliveries: BTreeMap<String, Delivery>,
}

impl Entry {
    /// Returns the sinks that have yet to get it.
    pub fn pending(&self) -> impl Iterator<Item = (&str, &Delivery)> {
        let all = self.deliveries.iter().map(|(sink, delivery)| (sink.as_str(), delivery));
        all.filter(|(_, delivery)| delivery.state == DeliveryState::Pending)
    }
}

/// The events that a sink never got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Dropped {
    /// Their number.
    pub count: u64,
    /// The time of the last.
    pub last: LogTime,
}

/// An event to enqueue.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Queued {
    /// The event.
    pub event: Event,
    /// The sinks that get it.
    pub sinks: Vec<String>,
    /// Whether its topic is open afterwards, so that a later event will close it.
    pub is_open: bool,
}

/// A change of the outbox.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum OutboxChange {
    Enqueue {
        /// The outbox's [`next`](Outbox::next) when they were derived. If it has moved on, the
        /// change is a repetition.
        next: u64,
        /// The number of leaves that have been looked at.
        cursor: u64,
        /// The events, in order.
        events: Vec<Queued>,
    },
    Record {
        entry: u64,
        sink: String,
        state: DeliveryState,
        /// The cause of a failure.
        error: String,
    },
}

/// The outbox.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Outbox {
    next: u64,
    cursor: Option<u64>,
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    open: BTreeMap<String, Shared<Event>>,
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    entries: BTreeMap<u64, Shared<Entry>>,
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    dropped: BTreeMap<String, Dropped>,
}

impl Outbox {
    /// Returns the number that the next entry gets.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Returns the number of leaves that have been looked at; `None` before the first look.
    #[must_use]
    pub fn cursor(&self) -> Option<u64> {
        self.cursor
    }

    /// Returns the newest event of each open topic.
    #[must_use]
    pub fn open(&self) -> &BTreeMap<String, Shared<Event>> {
        &self.open
    }

    /// Returns the entries with their numbers, oldest first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = (u64, &Entry)> {
        self.entries.iter().map(|(number, entry)| (*number, &**entry))
    }

    /// Returns, by sink, the events that were given up or pushed out.
    #[must_use]
    pub fn dropped(&self) -> &BTreeMap<String, Dropped> {
        &self.dropped
    }

    /// Applies a change, and returns whether it was new.
    ///
    /// # Errors
    /// The name of the limit that it exceeds. Nothing is changed.
    pub fn apply(&mut self, change: OutboxChange, now: LogTime) -> Result<bool, &'static str> {
        match change {
            OutboxChange::Enqueue { next, cursor, events } => {
                events.iter().try_for_each(check)?;
                if next != self.next {
                    return Ok(false);
                }
                self.cursor = self.cursor.max(Some(cursor));
                events.into_iter().for_each(|queued| self.push(queued, now));
                Ok(true)
            }
            OutboxChange::Record { error, .. } if error.len() > TEXT_BYTES_MAX => {
                Err("the error is too long")
            }
            OutboxChange::Record { entry, sink, state, error } => {
                let found =
                    self.entries.get_mut(&entry).and_then(|it| it.deliveries.get_mut(&sink));
                let Some(delivery) = found.filter(|it| it.state == DeliveryState::Pending) else {
                    return Ok(false);
                };
                let attempts = delivery.attempts.saturating_add(1);
                *delivery = Delivery { state, attempts, time: now, error };
                if state == DeliveryState::Failed {
                    self.count_dropped(&sink, now);
                }
                Ok(true)
            }
        }
    }

    fn push(&mut self, Queued { event, sinks, is_open }: Queued, now: LogTime) {
        let event = Shared::new(event);
        self.open.remove(&event.topic);
        if is_open && self.open.len() < TOPICS_MAX {
            self.open.insert(event.topic.clone(), event.clone());
        }
        let pending = Delivery {
            state: DeliveryState::Pending,
            attempts: 0,
            time: now,
            error: String::new(),
        };
        let deliveries = sinks.into_iter().map(|sink| (sink, pending.clone())).collect();
        if self.entries.len() >= OUTBOX_MAX {
            self.evict(now);
        }
        self.entries.insert(self.next, Shared::new(Entry { event, queued: now, deliveries }));
        self.next = self.next.saturating_add(1);
    }

    /// Removes the oldest finished entry. Without one it removes the oldest that waits for the sink
    /// with the longest queue, preferably for that sink alone: a dead sink must not cost others.
    fn evict(&mut self, now: LogTime) {
        let mut queues: BTreeMap<&str, usize> = BTreeMap::new();
        for (sink, _) in self.entries().flat_map(|(_, entry)| entry.pending()) {
            *queues.entry(sink).or_default() += 1;
        }
        let shortest = |entry: &Entry| {
            let lengths = entry.pending().filter_map(|(sink, _)| queues.get(sink).copied());
            lengths.min().unwrap_or(usize::MAX)
        };
        // Of equals, `max_by_key` returns the last: reversed, that is the oldest.
        let chosen = self.entries().rev().max_by_key(|(_, entry)| shortest(entry));
        let chosen = chosen.map(|(number, _)| number);
        if let Some(entry) = chosen.and_then(|number| self.entries.remove(&number)) {
            entry.pending().for_each(|(sink, _)| self.count_dropped(sink, now));
        }
    }

    fn count_dropped(&mut self, sink: &str, now: LogTime) {
        if self.dropped.len() >= DROPPED_SINKS_MAX && !self.dropped.contains_key(sink) {
            let oldest = self.dropped.values().map(|dropped| dropped.last).min();
            self.dropped.retain(|_, dropped| Some(dropped.last) != oldest);
        }
        let count = self.dropped.get(sink).map_or(0, |dropped| dropped.count).saturating_add(1);
        self.dropped.insert(sink.to_owned(), Dropped { count, last: now });
    }
}

fn check(queued: &Queued) -> Result<(), &'static str> {
    if !borsh::object_length(&queued.event).is_ok_and(|bytes| bytes <= EVENT_BYTES_MAX) {
        return Err("an event is too large");
    }
    if queued.sinks.len() > SINKS_MAX || queued.sinks.iter().any(|it| it.len() > TEXT_BYTES_MAX) {
        return Err("an event has too many sinks, or one with too long a name");
    }
    Ok(())
}
