//! The outboxes: the replicated one, which the leader delivers, and this coordinator's own.

use std::sync::Arc;

use quorate_attest::{log_time::Span, shared::Shared};
use quorate_core::{
    Body,
    notify::{DeliveryState, Notify, Outbox, OutboxChange, Queued},
};
use tokio::sync::watch;

use crate::replica::handle::{Handle, Submission};

/// A delivery is given up after this time.
pub(crate) const GIVE_UP_AFTER: Span = Span::from_secs(3 * 24 * 3_600);

/// Access to one outbox. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Outboxes {
    handle: Handle,
    /// This coordinator's own outbox, which needs no quorum; `None` for the replicated one.
    own: Option<Arc<watch::Sender<Shared<Outbox>>>>,
}

impl Outboxes {
    /// Returns access to the replicated outbox.
    pub(super) const fn new(handle: Handle) -> Self {
        Self { handle, own: None }
    }

    /// Creates this coordinator's own outbox.
    pub(super) fn own(handle: Handle, saved: Outbox) -> Self {
        Self { handle, own: Some(Arc::new(watch::Sender::new(Shared::new(saved)))) }
    }

    /// Returns whether this coordinator delivers it, as far as it knows.
    pub(super) fn is_served_here(&self) -> bool {
        self.own.is_some() || self.handle.leads()
    }

    /// Confirms that this coordinator delivers it. A deposed leader, or one that trails its log, would
    /// send what is already delivered.
    pub(super) async fn confirm(&self) -> bool {
        self.own.is_some() || (self.handle.current().await.is_ok() && self.handle.leads())
    }

    pub(crate) fn read(&self) -> Shared<Outbox> {
        if let Some(own) = &self.own {
            return own.borrow().clone();
        }
        self.handle.machine(|machine| machine.state().outbox().clone()).unwrap_or_default()
    }

    /// Returns a future that resolves once the outbox may differ from what it is now.
    pub(super) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let (own, mut applied) =
            (self.own.as_ref().map(|it| it.subscribe()), self.handle.applied());
        applied.mark_unchanged();
        async move {
            let _closed = match own {
                Some(mut own) => own.changed().await,
                None => applied.changed().await,
            };
        }
    }

    /// Changes the outbox, and returns whether that is known to have worked.
    pub(super) async fn change(&self, change: OutboxChange) -> bool {
        let mut result = Ok(());
        if let Some(own) = &self.own {
            let now = self.handle.clock().now();
            own.send_modify(|outbox| {
                result = outbox.apply(change, now).map(drop).map_err(str::to_owned);
            });
        } else {
            result = replicate(&self.handle, Notify::Outbox(change)).await;
        }
        result.inspect_err(|why| tracing::warn!(%why, "the outbox was not changed")).is_ok()
    }

    /// Adds events to this coordinator's own outbox.
    pub(super) fn enqueue(&self, events: Vec<Queued>) {
        let Some(own) = self.own.as_ref().filter(|_| !events.is_empty()) else { return };
        let now = self.handle.clock().now();
        own.send_modify(|outbox| {
            let change = OutboxChange::Enqueue { next: outbox.next(), cursor: 0, events };
            if let Err(why) = outbox.apply(change, now) {
                tracing::warn!(%why, "the outbox was not changed");
            }
        });
    }

    /// Gives up the oldest delivery if it is too old, even to a sink that is no longer configured.
    pub(super) async fn expire(&self) {
        let Some((entry, sink)) = self.expired() else { return };
        let error = format!("not delivered within {}", GIVE_UP_AFTER.words());
        tracing::error!(%sink, %error, "a notification is given up");
        self.change(OutboxChange::Record { entry, sink, state: DeliveryState::Failed, error })
            .await;
    }

    fn expired(&self) -> Option<(u64, String)> {
        let (outbox, now) = (self.read(), self.handle.clock().now());
        let mut old = outbox.entries().take_while(|(_, it)| now.since(it.queued) > GIVE_UP_AFTER);
        old.find_map(|(entry, it)| Some((entry, it.pending().next()?.0.to_owned())))
    }
}

/// Proposes a change.
pub(crate) async fn replicate(handle: &Handle, change: Notify) -> Result<(), String> {
    let written = Box::pin(handle.propose(Submission::internally(Body::Notify(change)))).await;
    let outcome = written.map_err(|error| error.to_string())?.outcome;
    outcome.map(drop).map_err(|rejection| rejection.to_string())
}
