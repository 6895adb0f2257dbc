//! The leader's task that derives events and puts them into the outbox.

use std::time::Duration;

use futures::future::BoxFuture;
use quorate_core::{
    Machine,
    notify::{Outbox, OutboxChange, Queued, TOPICS_MAX},
};
use quorate_platform::{blocking, timer};
use quorate_proto::boot_wait::Wait;

use super::{
    Notifier,
    source::{self, Health, Inputs, LastReported},
    upgrade,
};
use crate::tasks::presence::Presence;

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
pub(super) async fn run(notifier: Notifier, members: Members, presence: Presence, hosts: Wait) {
    let (health, reported) = (Health::default(), LastReported::new());
    let mut task = Task { notifier, presence, hosts, health, reported, looked: None };
    let (mut looks, mut before) = (0_u32, Health::default());
    loop {
        timer::pause(LOOK_EVERY).await;
        if !task.notifier.handle.leads() || !task.notifier.has_outbox() {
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
        if task.looked.is_some() || task.notifier.handle.current().await.is_ok() {
            task.look().await;
        }
    }
}

struct Task {
    notifier: Notifier,
    presence: Presence,
    hosts: Wait,
    health: Health,
    reported: LastReported,
    /// The leaves that this leader has looked at, which may be more than the outbox's cursor.
    looked: Option<u64>,
}

impl Task {
    async fn look(&mut self) -> Option<()> {
        let (outbox, now) = (self.notifier.outboxes.read(), self.notifier.handle.clock().now());
        let scene = Inputs {
            machine: self.notifier.handle.machine(Machine::clone).ok()?,
            outbox: outbox.clone(),
            own: self.notifier.own.read(),
            services: self.notifier.services(),
            health: self.health.clone(),
            presence: self.presence.clone(),
            certificates: self.notifier.certificates.read(),
            recovery_time: self.notifier.settings.recovery_time,
            shares_hosts: !self.hosts.report().hosts.is_empty(),
            now,
        };
        // A page that was sent without a quorum goes on before the other events of its outage.
        if scene.services.is_empty() && scene.own.open().keys().any(|topic| topic != upgrade::TOPIC)
        {
            return None;
        }
        let (view, from) =
            (self.notifier.handle.leaves().view().ok()?, self.looked.max(outbox.cursor()));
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
            let sinks = self.notifier.settings.sinks.iter().filter(|sink| sink.wants(&event));
            let sinks = sinks.map(|sink| sink.name.clone()).collect();
            events.push(Queued { event, sinks, is_open });
        }
        let is_behind = outbox.cursor().is_none_or(|at| cursor.saturating_sub(at) > CURSOR_LAG_MAX);
        if is_behind || !events.is_empty() {
            let change = OutboxChange::Enqueue { next: outbox.next(), cursor, events };
            let is_done = self.notifier.outboxes.change(change).await;
            self.warn_of_evictions(&outbox);
            // The replicated cursor says whether the events were taken.
            self.looked = self.notifier.outboxes.read().cursor().filter(|_| is_done);
        } else {
            self.looked = Some(cursor);
        }
        self.notifier.outboxes.expire().await;
        Some(())
    }

    fn warn_of_evictions(&self, before: &Outbox) {
        let after = self.notifier.outboxes.read();
        for (sink, dropped) in after.dropped() {
            if before.dropped().get(sink) != Some(dropped) {
                tracing::error!(%sink, total = dropped.count, "notifications were dropped");
            }
        }
    }
}
