//! One watch of the log: leaves without gaps, and each certified head after its leaves.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use futures::stream::{self, BoxStream, StreamExt as _};
use quorate_platform::{blocking, identity::Identity};
use quorate_proto::pb::v1::{self as pb, View, WatchLogResponse, watch_log_response::Event};
use tokio::time::sleep;
use tonic::Status;

use super::{
    Context,
    feed::Listener,
    leaves,
    log::{BYTES_MAX, unread},
    watch::HEARTBEAT,
};
use crate::admission::Watching;

pub(super) struct LogWatch {
    context: Context,
    /// Counts against the caller's watches.
    _watching: Watching,
    feed: Listener,
    next: u64,
    view: View,
    /// The certified size when the watch was opened. The feed may lag behind it, and an agent that has
    /// just booted takes the first head for the newest (*one-writer*).
    least: u64,
    /// The last head sent.
    told: Option<Arc<pb::Head>>,
    ready: VecDeque<Event>,
}

impl LogWatch {
    /// Opens a watch for `caller` that begins with the leaf `next`.
    ///
    /// # Errors
    /// `CALLER_LIMITED`.
    pub(super) fn open(
        context: Context,
        caller: &Identity,
        next: u64,
        view: View,
    ) -> Result<Self, Status> {
        let watching = context.watches.open(caller)?;
        let name = caller.key_name();
        let cluster = context.machine(|machine| {
            Some(machine.state().ledger()?.charter().agent(&name)?.cluster.to_string())
        });
        let feed = context.feed.of(&name, cluster.ok().flatten());
        let (told, ready) = (None, VecDeque::new());
        let least = context.certified_size();
        Ok(Self { context, _watching: watching, feed, next, view, least, told, ready })
    }

    /// Streams until the process stops or the watcher leaves.
    pub(super) fn stream(self) -> BoxStream<'static, Result<WatchLogResponse, Status>> {
        let events = stream::unfold(self, |mut watch| async {
            let event = watch.event().await.transpose()?;
            Some((event.map(|event| WatchLogResponse { event: Some(event) }), watch))
        });
        events.boxed()
    }

    async fn event(&mut self) -> Result<Option<Event>, Status> {
        while !self.context.stop.is_cancelled() {
            if self.ready.is_empty() {
                self.look().await?;
            }
            if let Some(event) = self.ready.pop_front() {
                return Ok(Some(event));
            }
            tokio::select! {
                () = self.context.stop.cancelled() => {}
                changed = self.feed.changed() => if changed.is_none() { return Ok(None) },
                () = sleep(HEARTBEAT) => {
                    return Ok(Some(Event::Heartbeat(self.context.heartbeat().await?)));
                }
            }
        }
        Ok(None)
    }

    /// Queues the updates that this watcher lacks.
    async fn look(&mut self) -> Result<(), Status> {
        let newest = self.feed.newest();
        let with_proof = self.view == View::WithProof;
        let certified = newest.head.as_ref().map_or(0, |head| head.size);
        let size = if with_proof { certified.min(newest.size) } else { newest.size };
        if self.next < size {
            let leaves = match newest.since(self.next, self.view).filter(|_| !with_proof) {
                Some(leaves) => leaves,
                None => self.older(self.next..size).await?,
            };
            self.next = leaves.last().map_or(self.next, |leaf| leaf.index + 1);
            self.ready.extend(leaves.into_iter().map(Event::Leaf));
        }
        let is_told =
            |head: &Arc<pb::Head>| self.told.as_ref().is_some_and(|it| Arc::ptr_eq(it, head));
        if let Some(head) = &newest.head
            && (self.least..=self.next).contains(&head.size)
            && !is_told(head)
        {
            self.ready.push_back(Event::Head(pb::Head::clone(head)));
            self.told = Some(Arc::clone(head));
        }
        Ok(())
    }

    /// Returns the first of these leaves, from the store.
    async fn older(&self, range: Range<u64>) -> Result<Vec<pb::Leaf>, Status> {
        // The head first, so that the log has all its leaves.
        let (head, log, view) = (self.context.certified(), self.context.view()?, self.view);
        let certified = head.as_ref().map_or(0, |head| head.size);
        let head = head.filter(|_| view == View::WithProof);
        let read = blocking::run(move || {
            let show = |(index, bytes): (u64, Vec<u8>)| {
                let mut leaf = leaves::leaf(index, &bytes, view, certified);
                leaves::add_proof(&log, &mut leaf, head.as_deref()).ok().map(|()| leaf)
            };
            log.range(range, BYTES_MAX).ok()?.into_iter().map(show).collect()
        });
        unread(read.await)
    }
}
