//! The outboxes: the leader's, which is replicated or under rules version 1 in its memory, and this
//! coordinator's own.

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
    local: Arc<watch::Sender<Shared<Outbox>>>,
    /// Whether it is this coordinator's own, which needs no quorum.
    is_own: bool,
}

impl Outboxes {
    /// Returns access to the leader's outbox.
    pub(super) fn new(handle: Handle) -> Self {
        Self { handle, local: Arc::default(), is_own: false }
    }

    /// Creates this coordinator's own outbox.
    pub(super) fn own(handle: Handle, saved: Outbox) -> Self {
        Self { handle, local: Arc::new(watch::Sender::new(Shared::new(saved))), is_own: true }
    }

    /// Returns whether the rules in force replicate the outbox.
    pub(crate) fn is_replicated(&self) -> bool {
        !self.is_own && self.handle.in_force().is_some_and(|known| known.charter.is_v2())
    }

    /// Returns whether this coordinator delivers it, as far as it knows.
    pub(super) fn is_served_here(&self) -> bool {
        self.is_own || self.handle.leads()
    }

    /// Confirms that this coordinator delivers it. A deposed leader, or one that trails its log, would
    /// send what is already delivered.
    pub(super) async fn confirm(&self) -> bool {
        self.is_own || (self.handle.current().await.is_ok() && self.handle.leads())
    }

    pub(crate) fn read(&self) -> Shared<Outbox> {
        if !self.is_replicated() {
            return self.local.borrow().clone();
        }
        self.handle.machine(|machine| machine.state().outbox().clone()).unwrap_or_default()
    }

    /// Changes the outbox, and returns whether that is known to have worked.
    pub(super) async fn change(&self, change: OutboxChange) -> bool {
        let mut result = Ok(());
        if self.is_replicated() {
            result = replicate(&self.handle, Notify::Outbox(change)).await;
        } else {
            let now = self.handle.clock().now();
            self.local.send_modify(|outbox| {
                result = outbox.apply(change, now).map(drop).map_err(str::to_owned);
            });
        }
        result.inspect_err(|why| tracing::warn!(%why, "the outbox was not changed")).is_ok()
    }

    /// Adds events to this coordinator's own outbox.
    pub(super) fn enqueue(&self, events: Vec<Queued>) {
        if events.is_empty() {
            return;
        }
        let now = self.handle.clock().now();
        self.local.send_modify(|outbox| {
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

/// Proposes a change. The caller must have checked that the charter is of version 2: an older
/// coordinator would stop at the entry.
pub(crate) async fn replicate(handle: &Handle, change: Notify) -> Result<(), String> {
    let written = Box::pin(handle.propose(Submission::internally(Body::Notify(change)))).await;
    let outcome = written.map_err(|error| error.to_string())?.outcome;
    outcome.map(drop).map_err(|rejection| rejection.to_string())
}
