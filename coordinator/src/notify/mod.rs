//! Tells operators what needs them, through webhooks, Slack, PagerDuty or a program.
//!
//! On the leader, one task derives events from the state and enqueues them, and one task per sink
//! delivers them. No decision waits for either. Without sinks, neither runs.

pub(crate) mod alarms;
mod deliver;
pub(crate) mod drafts;
mod enqueue;
mod event;
mod outbox;
mod settings;
mod signature;
mod sink;
mod source;

use std::sync::Arc;

use metrics::{counter, gauge};
use quorate_attest::{
    log_time::{LogTime, Span},
    shell,
};
use quorate_proto::pb::v1::Alarm;
use tokio_util::sync::CancellationToken;

#[cfg(test)]
pub(crate) use self::deliver::{ATTEMPT_TIMEOUT, GIVE_UP_AFTER};
pub use self::settings::{ALERTMANAGER_TOKEN_FILE, SIGNING_KEY_FILE, Settings, SettingsError};
pub(crate) use self::{
    enqueue::Members,
    event::{clip, test_event},
    outbox::{Outboxes, replicate},
    source::Health,
};
use crate::{replica::handle::Handle, tasks::presence::Presence};

/// `status` mentions a delivery that has been pending for this long.
const LATE_AFTER: Span = Span::from_secs(60);
/// `status` mentions a dropped event for this long.
const DROPPED_SHOWN: Span = Span::from_secs(24 * 3_600);

/// The settings and the outbox of one coordinator. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Notifier {
    handle: Handle,
    pub(crate) settings: Arc<Settings>,
    pub(crate) outboxes: Outboxes,
}

impl Notifier {
    pub(crate) fn new(handle: Handle, settings: Settings) -> Self {
        Self { outboxes: Outboxes::new(handle.clone()), handle, settings: Arc::new(settings) }
    }

    /// Starts the tasks, which run until `stop`.
    pub(crate) fn start(&self, members: Members, presence: Presence, stop: &CancellationToken) {
        let until_stop = |task: futures::future::BoxFuture<'static, ()>| {
            tokio::spawn(stop.clone().run_until_cancelled_owned(task));
        };
        for sink in &self.settings.sinks {
            let (handle, outboxes) = (self.handle.clone(), self.outboxes.clone());
            until_stop(Box::pin(deliver::run(handle, outboxes, Arc::clone(sink))));
        }
        if !self.settings.sinks.is_empty() {
            let (handle, outboxes) = (self.handle.clone(), self.outboxes.clone());
            let settings = self.settings.clone();
            until_stop(Box::pin(enqueue::run(handle, outboxes, settings, members, presence)));
        }
    }

    /// Sets the metrics that follow from the state.
    pub(crate) fn record_metrics(&self) {
        let (outbox, now) = (self.outboxes.read(), self.handle.clock().now());
        let number = |count: usize| f64::from(u32::try_from(count).unwrap_or(u32::MAX));
        for name in self.settings.sinks.iter().map(|sink| &sink.name) {
            let pending = outbox.entries().filter(|(_, it)| it.pending().any(|(to, _)| to == name));
            let queued: Vec<LogTime> = pending.map(|(_, entry)| entry.queued).collect();
            let age = queued.first().map_or(0, |oldest| now.since(*oldest).get());
            let labels = [("sink", name.clone())];
            gauge!("quorate_notifications_pending", &labels).set(number(queued.len()));
            gauge!("quorate_notification_oldest_pending_seconds", &labels)
                .set(std::time::Duration::from_millis(age).as_secs_f64());
            counter!("quorate_notifications_dropped_total", &labels)
                .absolute(outbox.dropped().get(name).map_or(0, |dropped| dropped.count));
        }
        let open = self.handle.machine(|machine| machine.state().drafts().open(now).count());
        gauge!("quorate_drafts_open").set(number(open.unwrap_or(0)));
    }

    /// Returns the alarms about drafts and about deliveries that are late or were given up.
    pub(crate) fn alarms(&self) -> Vec<Alarm> {
        let (outbox, now) = (self.outboxes.read(), self.handle.clock().now());
        let mut alarms = self.handle.machine(|it| drafts::alarms(it, now)).unwrap_or_default();
        let list = shell::quorate("notify list").flag("--undelivered");
        let mut alarm = |message: String, since: LogTime| {
            let (name, message) = ("notifications".to_owned(), format!("{message}; see `{list}`"));
            alarms.push(Alarm { name, message, since: Some(since.into()) });
        };
        let mut late = std::collections::BTreeMap::new();
        for (_, entry) in outbox.entries().filter(|(_, it)| now.since(it.queued) >= LATE_AFTER) {
            for (sink, _) in entry.pending() {
                late.entry(sink).or_insert((0_usize, entry.queued)).0 += 1;
            }
        }
        for (sink, (count, since)) in late {
            alarm(format!("{count} not delivered to {sink} yet"), since);
        }
        for (sink, dropped) in outbox.dropped() {
            if now.since(dropped.last) <= DROPPED_SHOWN {
                alarm(
                    format!("{} in all were never delivered to {sink}", dropped.count),
                    dropped.last,
                );
            }
        }
        alarms
    }
}
