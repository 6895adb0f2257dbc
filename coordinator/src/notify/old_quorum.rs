//! The page of a suspended coordinator that hears the old quorum. Its outboxes do not run, so it calls
//! the sinks itself.

use std::{io, path::Path, time::Duration};

use futures::future::join_all;
use quorate_attest::{
    id::{Nonce, Origin},
    ladder::Severity,
    shell,
};
use quorate_core::notify::{Event, OutboxChange, Queued};

use super::{
    Settings,
    deliver::ATTEMPT_TIMEOUT,
    event::{self, Topic},
    sink::{Retry, Sink},
};
use crate::{
    runtime::{clock::Clock, config::Config},
    storage::{pages, suspension},
    tasks::suspension::{abort_command, old_quorum_is_back},
};

/// The least pause after a failed attempt.
const AGAIN_AFTER: Duration = Duration::from_secs(10);

/// Pages that the coordinator hears the quorum of `origin` during the suspension `nonce`.
pub(crate) async fn page(
    config: &Config,
    (origin, nonce): (&Origin, Nonce),
    settings: &Settings,
    clock: &Clock,
) {
    let (id, now) = (config.id, clock.now());
    let is_ordered = suspension::order(&config.data_dir).is_some();
    let message = old_quorum_is_back(id, is_ordered);
    tracing::error!("{message}");
    let (name, cluster) = (format!("alarm/old-quorum/{id}"), origin.network.to_string());
    let topic = Topic { origin, name, cluster, since: now, severity: Severity::P1 };
    let build = |kind: &str, summary: &str, command: String| {
        event::finish(event::with_cluster(topic.event((kind, &nonce), now, summary, command)))
    };
    let raised = build(event::ALARM_RAISED, &message, abort_command(id, is_ordered));
    let ended = format!("the suspension of coordinator {id} has ended");
    let closed = build(event::ALARM_CLOSED, &ended, shell::quorate("status").into());
    let (mut sinks, mut deliveries) = (Vec::new(), Vec::new());
    for sink in settings.sinks.iter().filter(|it| it.has_pages() || it.wants(&raised)) {
        sinks.push(sink.name.clone());
        deliveries.push(deliver(sink, origin, &raised, clock));
    }
    if let Err(why) = leave(&config.data_dir, Queued { event: closed, sinks, is_open: false }) {
        tracing::warn!(%why, "cannot save the file `pages`; resolve this page by hand");
    }
    join_all(deliveries).await;
}

/// Leaves an event in the saved outbox, which the coordinator delivers after the suspension.
fn leave(data_dir: &Path, queued: Queued) -> io::Result<()> {
    let (mut outbox, now) = (pages::load(data_dir), queued.event.time);
    let change = OutboxChange::Enqueue { next: outbox.next(), cursor: 0, events: vec![queued] };
    outbox.apply(change, now).map_err(io::Error::other)?;
    pages::save(data_dir, &outbox)
}

async fn deliver(sink: &Sink, origin: &Origin, event: &Event, clock: &Clock) {
    while let Err(error) = sink.send(origin, event, clock.now(), ATTEMPT_TIMEOUT).await {
        tracing::warn!(sink = sink.name, id = event.id, cause = error.cause, "not delivered");
        let Retry::After(least) = error.retry else { return };
        tokio::time::sleep(least.max(AGAIN_AFTER)).await;
    }
}
