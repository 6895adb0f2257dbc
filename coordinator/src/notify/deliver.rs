//! The task that delivers one outbox to one sink.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use backon::{BackoffBuilder, ExponentialBuilder};
use metrics::counter;
use quorate_attest::shared::Shared;
use quorate_core::notify::{DeliveryState, Entry, Event, Outbox, OutboxChange};
use quorate_platform::timer;
use tokio::time::sleep;

use super::{
    event::{self, OUTAGE},
    outbox::Outboxes,
    sink::{Retry, SendError, Sink},
};
use crate::replica::handle::Handle;

pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);
/// The interval between two looks at a queue, while it changes or cannot be confirmed.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The longest wait for a change.
const REST_MAX: Duration = Duration::from_secs(5);
/// The longest pause after a failure, before jitter.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The outbox that a task does not deliver. One page can be in both, and must arrive in order.
pub(super) enum Other {
    Own(Outboxes),
    Leaders(Outboxes),
}

impl Other {
    /// Returns the outbox whose events go first.
    fn earlier(&self) -> Shared<Outbox> {
        match self {
            Self::Own(own) => own.read(),
            Self::Leaders(_) => Shared::default(),
        }
    }

    /// Returns whether a leader sends `sink` newer news than the own outbox's `event`.
    fn supersedes(&self, handle: &Handle, event: &Event, sink: &str) -> bool {
        match self {
            Self::Own(_) => false,
            Self::Leaders(shared) => {
                !handle.may_be_behind() && is_superseded(event, &shared.read(), sink)
            }
        }
    }
}

/// Delivers whenever the outbox is served here.
pub(super) async fn run(handle: Handle, outboxes: Outboxes, other: Other, sink: Arc<Sink>) {
    let attempts = |result: &'static str| counter!("quorate_notification_attempts_total", "sink" => sink.name.clone(), "result" => result);
    let [delivered, retried, failed] = ["delivered", "retry", "failed"].map(attempts);
    let backoff = ExponentialBuilder::new().with_jitter().with_max_delay(PAUSE_MAX);
    let backoff = backoff.without_max_times();
    let (mut pauses, mut is_gone) = (backoff.build(), false);
    loop {
        let (Other::Own(others) | Other::Leaders(others)) = &other;
        let changes = (outboxes.changed(), others.changed());
        let due = || next(&outboxes.read(), &other.earlier(), &sink.name);
        let has_work = outboxes.is_served_here() && due().is_some();
        let is_current = has_work && outboxes.confirm().await;
        let found = is_current.then(due).flatten();
        let Some(((entry, event), in_force)) = found.zip(handle.in_force()) else {
            // An empty queue stays so until an outbox changes, and a new leader applies an entry first.
            if !has_work {
                tokio::select! {
                    () = changes.0 => {}
                    () = changes.1 => {}
                    () = timer::pause(REST_MAX) => continue,
                }
            }
            timer::pause(LOOK_EVERY).await;
            continue;
        };
        if other.supersedes(&handle, &event, &sink.name) {
            let (state, error) = (DeliveryState::Delivered, String::new());
            let record = OutboxChange::Record { entry, sink: sink.name.clone(), state, error };
            outboxes.change(record).await;
            sleep(LOOK_EVERY).await;
            continue;
        }
        let sent = if is_gone {
            Err(SendError::gone())
        } else {
            let (origin, now) = (&in_force.charter.origin, handle.clock().now());
            sink.send(origin, &event, now, ATTEMPT_TIMEOUT).await
        };
        let mut pause = sink.pace();
        let (state, error) = match sent {
            Ok(()) => {
                delivered.increment(1);
                pauses = backoff.build();
                (DeliveryState::Delivered, String::new())
            }
            Err(SendError { cause, retry: Retry::After(least), .. }) => {
                retried.increment(1);
                pause = pauses.next().unwrap_or(PAUSE_MAX).max(least);
                tracing::warn!(sink = sink.name, id = event.id, %cause, ?pause, "not delivered yet");
                (DeliveryState::Pending, cause)
            }
            Err(SendError { cause, retry, .. }) => {
                failed.increment(1);
                is_gone |= retry == Retry::Gone;
                tracing::error!(sink = sink.name, id = event.id, %cause, "a notification is given up");
                (DeliveryState::Failed, cause)
            }
        };
        let record = OutboxChange::Record { entry, sink: sink.name.clone(), state, error };
        if !outboxes.change(record).await {
            pause = pause.max(Duration::from_secs(1));
        }
        sleep(pause).await;
    }
}

/// Returns whether the leader's outbox makes a survivor's `event` obsolete. A late page would reopen an
/// outage that has ended, and a late end would resolve the page of the next one.
fn is_superseded(event: &Event, shared: &Outbox, sink: &str) -> bool {
    let reaches = |entry: &Entry| {
        entry.event.topic == event.topic
            && entry.deliveries.get(sink).is_some_and(|it| it.state != DeliveryState::Failed)
    };
    let mut theirs = shared.entries().map(|(_, entry)| entry).filter(|entry| reaches(entry));
    if event::is_end(event) {
        // The leader resolves the page that it has open.
        return shared.open().contains_key(&event.topic) && theirs.next().is_some();
    }
    // A survivor often pages after the leader, and with another id.
    let has_ended_since = |page: &Event| {
        shared.entries().any(|(_, it)| {
            let end: &Event = &it.event;
            reaches(it) && event::is_end(end) && end.since == page.since && end.time >= event.time
        })
    };
    theirs.any(|it| {
        let page: &Event = &it.event;
        page.kind == event::OUTAGE_OPENED
            && (page.id == event.id || page.time >= event.time || has_ended_since(page))
    })
}

/// Returns the entry to attempt. Each topic and each outage keeps its order; among them the one with
/// the fewest attempts goes first, so that an event that a sink always refuses holds up no other topic.
/// A topic waits while the sink lacks one of its events in `earlier`.
fn next(outbox: &Outbox, earlier: &Outbox, sink: &str) -> Option<(u64, Shared<Event>)> {
    let lacking = earlier.entries().filter(|(_, it)| it.pending().any(|(name, _)| name == sink));
    let mut topics: BTreeSet<&String> = lacking.map(|(_, entry)| &entry.event.topic).collect();
    let heads = outbox.entries().filter_map(|(number, entry)| {
        let (_, delivery) = entry.pending().find(|(name, _)| *name == sink)?;
        let topic = &entry.event.topic;
        let page = entry.event.details.get(OUTAGE).filter(|page| *page != topic);
        let is_first = [topics.insert(topic), page.is_none_or(|page| topics.insert(page))];
        (is_first == [true; 2]).then_some((delivery.attempts, number, entry))
    });
    let (_, number, entry) = heads.min_by_key(|(attempts, number, _)| (*attempts, *number))?;
    Some((number, entry.event.clone()))
}

#[cfg(test)]
mod tests {
    use quorate_core::notify::Queued;

    use super::*;
    use crate::notify::{
        page::fixture::{Scene, at, push},
        service::Condition,
    };

    fn page(since: u64, now: u64) -> Event {
        Scene::new(Condition::Down, since).pager(now).current(None).unwrap()
    }

    fn end(page: &Event) -> Event {
        Scene::new(Condition::Up, 60).pager(63).closing(page, "")
    }

    /// Returns an outbox in which the sink `pager` lacks `events`.
    fn lacking(events: &[&Event]) -> Outbox {
        let mut outbox = Outbox::default();
        for &event in events {
            let (sinks, is_open) = (vec!["pager".to_owned()], !event::is_end(event));
            push(&mut outbox, Queued { event: event.clone(), sinks, is_open }, 0);
        }
        outbox
    }

    #[test]
    fn a_leader_continues_its_own_page_only_after_the_sink_has_it() {
        let first = page(0, 10);
        let update =
            Scene::new(Condition::Down, 0).pager(30).update(event::OUTAGE_UPDATED, &first, "");
        let (mut own, shared) = (lacking(&[&first]), lacking(&[&update, &end(&update)]));
        assert!(next(&shared, &own, "pager").is_none());
        assert!(!is_superseded(&first, &shared, "pager"), "an update asks for nobody");
        let (entry, _) = next(&own, &Outbox::default(), "pager").unwrap();
        let (sink, state, error) = ("pager".to_owned(), DeliveryState::Delivered, String::new());
        assert_eq!(own.apply(OutboxChange::Record { entry, sink, state, error }, at(40)), Ok(true));
        assert_eq!(next(&shared, &own, "pager").unwrap().1.id, update.id);
    }

    #[test]
    fn a_survivors_page_gives_way_to_the_same_or_a_later_one_of_a_leader() {
        let (mine, same, later) = (page(0, 10), page(0, 8), page(20, 30));
        assert!(is_superseded(&mine, &lacking(&[&same]), "pager"));
        assert!(is_superseded(&mine, &lacking(&[&later, &end(&later)]), "pager"));
        assert!(!is_superseded(&mine, &lacking(&[&later]), "chat"));
        assert!(!is_superseded(&page(90, 100), &lacking(&[&later, &end(&later)]), "pager"));
    }

    #[test]
    fn a_survivors_later_page_does_not_reopen_an_outage_that_a_leader_has_ended() {
        let (theirs, mine) = (page(0, 8), page(6, 14));
        assert_ne!(mine.id, theirs.id);
        assert!(!is_superseded(&mine, &lacking(&[&theirs]), "pager"));
        assert!(is_superseded(&mine, &lacking(&[&theirs, &end(&theirs)]), "pager"));
    }

    #[test]
    fn a_survivors_late_end_does_not_resolve_the_next_outage() {
        let (mine, theirs) = (end(&page(0, 10)), page(90, 100));
        assert!(is_superseded(&mine, &lacking(&[&theirs]), "pager"));
        assert!(!is_superseded(&mine, &lacking(&[&theirs, &end(&theirs)]), "pager"));
        assert!(!is_superseded(&mine, &Outbox::default(), "pager"));
    }
}
