//! The certified entries of the log as server-sent events, in order and without gaps.
//!
//! An event's id is its entry's index, so `Last-Event-ID` resumes a broken stream at any
//! coordinator. The stream polls, which works for both sources and survives a failover.

use std::{collections::VecDeque, time::Duration};

use axum::{
    extract::{Query, Request, State},
    response::{
        IntoResponse as _, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use futures::{StreamExt as _, stream};
use quorate_proto::pb::v1 as pb;
use serde::Deserialize;

use super::{Board, error::PageError};
use crate::admission::{Watching, access::Admitted};

/// The interval between two looks at the log, and the browser's pause before it reconnects.
const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
pub(super) struct Start {
    /// The first index to send.
    #[serde(default)]
    from: u64,
}

struct Follower {
    board: Board,
    next: u64,
    ready: VecDeque<pb::Leaf>,
    _watching: Option<Watching>,
}

pub(super) async fn events(
    State(board): State<Board>,
    Query(start): Query<Start>,
    request: Request,
) -> Result<Response, PageError> {
    let next = match request.headers().get("last-event-id") {
        None => start.from,
        Some(id) => (id.to_str().ok().and_then(|id| id.parse::<u64>().ok()?.checked_add(1)))
            .ok_or_else(|| PageError::bad_request("Last-Event-ID must be the index of an entry"))?,
    };
    let watching = board.source.count_watch(request.extensions().get::<Admitted>())?;
    let follower = Follower { board, next, ready: VecDeque::new(), _watching: watching };
    let leaves = stream::unfold(follower, |mut follower| async move {
        let leaf = follower.leaf().await?;
        let data = serde_json::to_string(&leaf).ok()?;
        Some((Event::default().id(leaf.index.to_string()).data(data), follower))
    });
    let events = stream::iter([Event::default().retry(LOOK_EVERY)]).chain(leaves);
    Ok(Sse::new(events.map(Ok::<_, !>)).keep_alive(KeepAlive::new()).into_response())
}

impl Follower {
    /// Waits for the next certified leaf. Returns `None` once the process stops.
    async fn leaf(&mut self) -> Option<pb::Leaf> {
        while !self.board.source.is_stopping() {
            if let Some(leaf) = self.ready.pop_front() {
                return Some(leaf);
            }
            let request = pb::ListLeavesRequest { from_index: self.next, ..Default::default() };
            // The page reports a failed read itself.
            for leaf in self.board.source.list_leaves(request).await.unwrap_or_default().leaves {
                if leaf.certified && leaf.index == self.next {
                    self.next += 1;
                    self.ready.push_back(leaf);
                }
            }
            if self.ready.is_empty() {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        }
        None
    }
}
