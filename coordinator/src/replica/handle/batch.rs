//! Batches the commands that arrive while earlier entries are replicated.
//!
//! A round costs one fsync per disk and one round trip per follower, regardless of its size. A
//! single command does not wait. Each command remains its own entry with its own answer.

use std::time::Duration;

use futures::StreamExt;
use openraft::raft::{WriteOption, WriteResult};
use quorate_store::{Proposed, TypeConfig};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use crate::replica::raft::Raft;

/// The most commands in one batch.
const BATCH_MAX: usize = 256;
/// The longest wait for the previous batch. With slow links or disks, several are in flight.
const WAIT_MAX: Duration = Duration::from_millis(10);

type Answer = oneshot::Sender<WriteResult<TypeConfig>>;

/// The queue into Raft's log.
pub(super) struct Batches(mpsc::Sender<(Proposed, Answer)>);

impl Batches {
    /// Starts the batching task, which ends when this is dropped.
    pub(super) fn start(raft: Raft) -> Self {
        let (commands, queue) = mpsc::channel(BATCH_MAX);
        quorate_platform::task::spawn(append(raft, queue));
        Self(commands)
    }

    /// Submits `command` and returns Raft's answer, or `None` if Raft has stopped.
    pub(super) async fn write(&self, command: Proposed) -> Option<WriteResult<TypeConfig>> {
        let (answer, answered) = oneshot::channel();
        self.0.send((command, answer)).await.ok()?;
        answered.await.ok()
    }
}

async fn append(raft: Raft, mut queue: mpsc::Receiver<(Proposed, Answer)>) {
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, BATCH_MAX).await > 0 {
        let (commands, answers): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        let Ok(mut results) = raft.client_write_many(commands, WriteOption::default()).await else {
            return;
        };
        let mut answering = Box::pin(async move {
            for answer in answers {
                let Some(Ok(result)) = results.next().await else { return };
                // Its caller may have given up.
                drop(answer.send(result));
            }
        });
        if timeout(WAIT_MAX, &mut answering).await.is_err() {
            quorate_platform::task::spawn(answering);
        }
    }
}
