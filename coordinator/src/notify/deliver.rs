//! The task that delivers one outbox to one sink.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use backon::{BackoffBuilder, ExponentialBuilder};
use metrics::counter;
use quorate_attest::shared::Shared;
use quorate_core::notify::{DeliveryState, Event, Outbox, OutboxChange};
use tokio::time::sleep;

use super::{
    event::OUTAGE,
    outbox::Outboxes,
    sink::{Retry, SendError, Sink},
};
use crate::replica::handle::Handle;

pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);
/// The interval between two looks at an empty queue.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The longest pause after a failure, before jitter.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Delivers whenever the outbox is served here.
pub(super) async fn run(handle: Handle, outboxes: Outboxes, sink: Arc<Sink>) {
    let attempts = |result: &'static str| counter!("quorate_notification_attempts_total", "sink" => sink.name.clone(), "result" => result);
    let [delivered, retried, failed] = ["delivered", "retry", "failed"].map(attempts);
    let backoff = ExponentialBuilder::new().with_jitter().with_max_delay(PAUSE_MAX);
    let backoff = backoff.without_max_times();
    let (mut pauses, mut is_gone) = (backoff.build(), false);
    loop {
        let has_work = outboxes.is_served_here() && next(&outboxes.read(), &sink.name).is_some();
        let is_current = has_work && outboxes.confirm().await;
        let found = is_current.then(|| next(&outboxes.read(), &sink.name)).flatten();
        let Some(((entry, event), in_force)) = found.zip(handle.in_force()) else {
            sleep(LOOK_EVERY).await;
            continue;
        };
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

/// Returns the entry to attempt. Each topic and each outage keeps its order; among them the one with
/// the fewest attempts goes first, so that an event that a sink always refuses holds up no other topic.
fn next(outbox: &Outbox, sink: &str) -> Option<(u64, Shared<Event>)> {
    let mut topics = BTreeSet::new();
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
