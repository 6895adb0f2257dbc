//! The leader's task that derives events and puts them into the outbox.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use quorate_core::{
    Machine,
    notify::{DeliveryState, Outbox, OutboxChange, Queued, TOPICS_MAX},
};
use quorate_proto::blocking;

use super::{
    deliver::GIVE_UP_AFTER,
    outbox::Outboxes,
    settings::Settings,
    source::{self, Health, Inputs, LastReported},
};
use crate::{replica::handle::Handle, tasks::presence::Presence};

/// The interval between two looks at the state.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The members' health is read at every so many looks.
const HEALTH_EVERY: u32 = 4;
/// The most events in one Raft entry.
const BATCH_MAX: usize = 64;
/// The cursor is replicated without an event once it has moved this far.
const CURSOR_LAG_MAX: u64 = 1_024;

/// Returns the current health of all members.
pub(crate) type Members = Box<dyn Fn() -> BoxFuture<'static, Health> + Send + Sync>;

/// Looks for events whenever this replica leads.
pub(super) async fn run(
    handle: Handle,
    outboxes: Outboxes,
    settings: Arc<Settings>,
    members: Members,
    presence: Presence,
) {
    let (health, reported) = (Health::default(), LastReported::new());
    let mut task = Task { handle, outboxes, settings, presence, health, reported, looked: None };
    let (mut looks, mut before) = (0_u32, Health::default());
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if !task.handle.leads() {
            (task.looked, task.health, before) = (None, Health::default(), Health::default());
            task.reported.clear();
            continue;
        }
        if looks.is_multiple_of(HEALTH_EVERY) {
            let now = members().await;
            // A change must last until the next reading, by when it is in the replicated state.
            task.health = now.clone();
            task.health.retain(|member, is_up| before.get(member).copied() == Some(*is_up));
            before = now;
        }
        looks = looks.wrapping_add(1);
        // A new leader may not have applied its predecessor's entries yet.
        if task.looked.is_some() || task.handle.current().await.is_ok() {
            task.look().await;
        }
    }
}

struct Task {
    handle: Handle,
    outboxes: Outboxes,
    settings: Arc<Settings>,
    presence: Presence,
    health: Health,
    reported: LastReported,
    /// The leaves that this leader has looked at, which may be more than the outbox's cursor.
    looked: Option<u64>,
}

impl Task {
    async fn look(&mut self) -> Option<()> {
        let (outbox, now) = (self.outboxes.read(), self.handle.clock().now());
        let scene = Inputs {
            machine: self.handle.machine(Machine::clone).ok()?,
            outbox: outbox.clone(),
            health: self.health.clone(),
            presence: self.presence.clone(),
            recovery_time: self.settings.recovery_time,
            now,
        };
        let (view, from) = (self.handle.leaves().view().ok()?, self.looked.max(outbox.cursor()));
        let mut reported = std::mem::take(&mut self.reported);
        let looking = blocking::run(move || {
            let found = source::events(&scene, &view, from, BATCH_MAX, &mut reported);
            (found, reported)
        });
        let (found, reported) = looking.await.ok()?;
        self.reported = reported;
        let (found, cursor) = found?;
        let mut room = TOPICS_MAX.saturating_sub(outbox.open().len());
        let mut events = Vec::new();
        for (event, is_open) in found {
            // A topic that cannot be remembered would be announced at every look; it waits for room.
            if is_open && !outbox.open().contains_key(&event.topic) {
                let Some(left) = room.checked_sub(1) else { continue };
                room = left;
            }
            let sinks = self.settings.sinks.iter().filter(|sink| sink.wants(&event));
            let sinks = sinks.map(|sink| sink.name.clone()).collect();
            events.push(Queued { event, sinks, is_open });
        }
        let is_behind = outbox.cursor().is_none_or(|at| cursor.saturating_sub(at) > CURSOR_LAG_MAX);
        if is_behind || !events.is_empty() {
            let change = OutboxChange::Enqueue { next: outbox.next(), cursor, events };
            let is_done = self.outboxes.change(change).await;
            self.warn_of_evictions(&outbox);
            // The replicated cursor says whether the events were taken.
            self.looked = self.outboxes.read().cursor().filter(|_| is_done);
        } else {
            self.looked = Some(cursor);
        }
        self.expire(&outbox).await;
        Some(())
    }

    fn warn_of_evictions(&self, before: &Outbox) {
        let after = self.outboxes.read();
        for (sink, dropped) in after.dropped() {
            if before.dropped().get(sink) != Some(dropped) {
                tracing::error!(%sink, total = dropped.count, "notifications were dropped");
            }
        }
    }

    /// Gives up the oldest delivery if it is too old, even to a sink that is no longer configured.
    async fn expire(&self, outbox: &Outbox) {
        let now = self.handle.clock().now();
        let old = outbox.entries().take_while(|(_, it)| now.since(it.queued) > GIVE_UP_AFTER);
        let first = old.filter_map(|(entry, it)| Some((entry, it.pending().next()?.0))).next();
        let Some((entry, sink)) = first.map(|(entry, sink)| (entry, sink.to_owned())) else {
            return;
        };
        let error = format!("not delivered within {}", GIVE_UP_AFTER.words());
        tracing::error!(%sink, %error, "a notification is given up");
        let change = OutboxChange::Record { entry, sink, state: DeliveryState::Failed, error };
        self.outboxes.change(change).await;
    }
}
