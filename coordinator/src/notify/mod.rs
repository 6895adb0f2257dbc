//! Tells operators what needs them, through webhooks, Slack, PagerDuty or a program.
//!
//! On the leader, one task derives events from the state and enqueues them, and one task per sink
//! delivers them. Without a quorum, each coordinator pages by itself. No decision waits for any of
//! this, and without sinks none of it runs.

pub(crate) mod alarms;
mod certificates;
mod concerns;
mod deliver;
mod direct;
pub(crate) mod drafts;
mod enqueue;
mod event;
mod host_wait;
pub(crate) mod old_quorum;
mod outbox;
mod page;
mod rollback;
mod service;
mod settings;
mod signature;
mod sink;
mod source;
mod upgrade;

use std::{path::Path, sync::Arc, time::Duration};

use metrics::{counter, gauge};
use quorate_attest::{
    log_time::{LogTime, Span},
    shell,
};
use quorate_core::notify::{Event, Queued};
use quorate_platform::tls::TlsMaterial;
use quorate_proto::{boot_wait::Wait, pb::v1::Alarm};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(crate) use self::service::is_up;
pub use self::settings::{ALERTMANAGER_TOKEN_FILE, SIGNING_KEY_FILE, Settings, SettingsError};
pub(crate) use self::{
    certificates::Certificates,
    enqueue::Members,
    event::{clip, test_event},
    outbox::{Outboxes, replicate},
    source::Health,
};
#[cfg(test)]
pub(crate) use self::{deliver::ATTEMPT_TIMEOUT, outbox::GIVE_UP_AFTER};
use self::{service::Services, sink::Sink};
use crate::{
    replica::handle::Handle,
    storage::pages,
    tasks::{handover::probe::Prober, presence::Presence, verdicts::Verdicts},
};

/// `status` mentions a delivery that has been pending for this long.
const LATE_AFTER: Span = Span::from_secs(60);
/// `status` mentions a dropped event for this long.
const DROPPED_SHOWN: Span = Span::from_secs(24 * 3_600);
/// The time for which a test's alert stays open, so that all coordinators' tests are one alert.
const TEST_LASTS: Duration = Duration::from_secs(15);
/// A disk with less room is full. Deleting the ballast frees more than this.
const ROOM_BYTES_MIN: u64 = 8 << 20;

/// The settings and the outboxes of one coordinator. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Notifier {
    handle: Handle,
    pub(crate) settings: Arc<Settings>,
    pub(crate) outboxes: Outboxes,
    /// The outbox of what this coordinator sends by itself.
    own: Outboxes,
    services: Arc<watch::Sender<Arc<Services>>>,
    /// The alarms for the peers that report this coordinator's disk as rolled back.
    rollbacks: Arc<watch::Sender<Vec<Alarm>>>,
    certificates: Certificates,
    data_dir: Arc<Path>,
}

/// The parts of a coordinator that notifications report on.
pub(crate) struct Sources {
    pub(crate) members: Members,
    pub(crate) presence: Presence,
    pub(crate) verdicts: Verdicts,
    pub(crate) advise: direct::Advise,
    pub(crate) hosts: Wait,
    /// The own certificate, and the way to show a new one to the other coordinators.
    pub(crate) tls: (TlsMaterial, Prober),
}

impl Notifier {
    pub(crate) fn new(handle: Handle, settings: Settings, data_dir: &Path) -> Self {
        Self {
            outboxes: Outboxes::new(handle.clone()),
            own: Outboxes::own(handle.clone(), pages::load(data_dir)),
            handle,
            settings: Arc::new(settings),
            services: Arc::default(),
            rollbacks: Arc::default(),
            certificates: Certificates::load(data_dir),
            data_dir: data_dir.into(),
        }
    }

    /// Starts the tasks, which run until `stop`.
    pub(crate) fn start(&self, sources: Sources, stop: &CancellationToken) {
        let until_stop = |task: futures::future::BoxFuture<'static, ()>| {
            tokio::spawn(stop.clone().run_until_cancelled_owned(task));
        };
        for sink in &self.settings.sinks {
            let (shared, own) = (self.outboxes.clone(), self.own.clone());
            for (outboxes, other) in [
                (shared.clone(), deliver::Other::Own(own.clone())),
                (own, deliver::Other::Leaders(shared)),
            ] {
                let (handle, sink) = (self.handle.clone(), Arc::clone(sink));
                until_stop(Box::pin(deliver::run(handle, outboxes, other, sink)));
            }
        }
        if !self.settings.sinks.is_empty() {
            let Sources { members, presence, verdicts, advise, hosts, tls } = sources;
            let (handle, data_dir) = (self.handle.clone(), Arc::clone(&self.data_dir));
            until_stop(Box::pin(self.certificates.clone().keep(handle, tls, data_dir)));
            until_stop(Box::pin(enqueue::run(self.clone(), members, presence, hosts.clone())));
            until_stop(Box::pin(direct::run(self.clone(), verdicts, advise, hosts)));
        }
    }

    /// Returns the place for the certificates of callers, if their expiry can be paged.
    pub(crate) fn certificates(&self) -> Option<Certificates> {
        (!self.settings.sinks.is_empty()).then(|| self.certificates.clone())
    }

    /// Returns whether the machine keeps an outbox. Under rules version 1 it does not, and only the
    /// pages of outages and the request to upgrade are sent.
    pub(crate) fn has_outbox(&self) -> bool {
        self.handle.in_force().is_some_and(|known| known.charter.is_v2())
    }

    /// Sends `event` through this coordinator's own outbox, to the sinks that `select` accepts.
    fn send_directly(&self, event: Event, is_open: bool, select: fn(&Sink, &Event) -> bool) {
        let sinks = self.settings.sinks.iter().filter(|sink| select(sink, &event));
        let sinks = sinks.map(|sink| sink.name.clone()).collect();
        self.own.enqueue(vec![Queued { event, sinks, is_open }]);
    }

    /// Returns whether the disk is full. A coordinator could not start again on that disk, and members on
    /// the same disks are about to stop, so it stays to page and to name the cause.
    pub(crate) fn must_outlast_full_disk(&self) -> bool {
        rustix::fs::statvfs(&*self.data_dir)
            .is_ok_and(|it| it.f_bavail.saturating_mul(it.f_frsize) < ROOM_BYTES_MIN)
    }

    /// Returns once the disk has room.
    pub(crate) async fn outlast_full_disk(&self) {
        tracing::error!(data_dir = ?self.data_dir, "the disk is full: this coordinator only pages and reports, and exits once there is room");
        while self.must_outlast_full_disk() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        // The next process resolves these pages.
        direct::save(self, self.own.read()).await;
    }

    fn services(&self) -> Arc<Services> {
        Arc::clone(&self.services.borrow())
    }

    /// Resolves the alert that the event `test` has opened at `sink`, after a while.
    pub(crate) fn end_test(&self, sink: &Sink, test: Event) {
        if !sink.has_alerts() {
            return;
        }
        let event = Event { kind: event::TEST_CLOSED.to_owned(), ..test };
        let (own, sinks) = (self.own.clone(), vec![sink.name.clone()]);
        quorate_platform::task::spawn(async move {
            tokio::time::sleep(TEST_LASTS).await;
            own.enqueue(vec![Queued { event, sinks, is_open: false }]);
        });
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
                .set(Duration::from_millis(age).as_secs_f64());
            counter!("quorate_notifications_dropped_total", &labels)
                .absolute(outbox.dropped().get(name).map_or(0, |dropped| dropped.count));
        }
        let open = self.handle.machine(|machine| machine.state().drafts().open(now).count());
        gauge!("quorate_drafts_open").set(number(open.unwrap_or(0)));
    }

    /// Returns the alarms about drafts, reported rollbacks, and deliveries that are late or were given up.
    pub(crate) fn alarms(&self) -> Vec<Alarm> {
        let (outbox, now) = (self.outboxes.read(), self.handle.clock().now());
        let mut alarms = self.handle.machine(|it| drafts::alarms(it, now)).unwrap_or_default();
        alarms.extend(self.rollbacks.borrow().iter().cloned());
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
