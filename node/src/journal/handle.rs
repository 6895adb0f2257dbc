//! The journal's thread: the single writer, whose callers wait for durability.

use std::thread;

use thiserror::Error;
use tokio::sync::{mpsc, oneshot};

use super::{Entry, Journal, JournalFault};

type Job = Box<dyn FnOnce(&mut Journal) + Send>;

/// The journal's thread has ended, because the agent stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the journal is closed")]
pub struct JournalClosed;

/// The journal cannot be used any more, so the agent stops.
#[derive(Debug, Error)]
pub enum JournalHalt {
    /// The journal failed.
    #[error(transparent)]
    Journal(#[from] JournalFault),
    /// The journal is closed.
    #[error(transparent)]
    Closed(#[from] JournalClosed),
}

/// A handle to the journal's thread. Cheap to clone; the thread ends with the last handle.
#[derive(Debug, Clone)]
pub struct JournalHandle {
    jobs: mpsc::UnboundedSender<Job>,
}

/// A handle that does not keep the journal's thread alive.
#[derive(Debug, Clone)]
pub(crate) struct WeakJournal(mpsc::WeakUnboundedSender<Job>);

impl WeakJournal {
    /// Returns a full handle, unless the last one is gone.
    pub(crate) fn upgrade(&self) -> Option<JournalHandle> {
        self.0.upgrade().map(|jobs| JournalHandle { jobs })
    }
}

impl JournalHandle {
    /// Returns a handle that does not keep the thread alive.
    pub(crate) fn downgrade(&self) -> WeakJournal {
        WeakJournal(self.jobs.downgrade())
    }

    /// Gives `journal` a thread of its own.
    pub fn spawn(mut journal: Journal) -> std::io::Result<(Self, thread::JoinHandle<()>)> {
        let (jobs, mut waiting) = mpsc::unbounded_channel::<Job>();
        let owner = thread::Builder::new().name("journal".into()).spawn(move || {
            while let Some(job) = waiting.blocking_recv() {
                job(&mut journal);
            }
        })?;
        Ok((Self { jobs }, owner))
    }

    /// Runs `journal` on a task instead, which blocks the runtime while it writes. For simulations,
    /// where a thread would be nondeterministic.
    #[must_use]
    pub fn task(mut journal: Journal) -> Self {
        let (jobs, mut waiting) = mpsc::unbounded_channel::<Job>();
        let _detached = quorate_platform::task::spawn(async move {
            while let Some(job) = waiting.recv().await {
                job(&mut journal);
            }
        });
        Self { jobs }
    }

    /// Runs `ask` on the journal and returns its answer: what it wrote is durable by then.
    pub async fn with<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&mut Journal) -> T + Send + 'static,
    ) -> Result<T, JournalClosed> {
        let (reply, answer) = oneshot::channel();
        let job: Job = Box::new(move |journal| {
            // A caller that went away does not undo what is durable.
            let _gone = reply.send(ask(journal));
        });
        self.jobs.send(job).map_err(|_| JournalClosed)?;
        answer.await.map_err(|_| JournalClosed)
    }

    /// Returns the entries that are `wanted`.
    pub(crate) async fn entries(
        &self,
        wanted: fn(&Entry) -> bool,
    ) -> Result<Vec<Entry>, JournalClosed> {
        self.with(move |journal| journal.entries().filter(|it| wanted(it)).cloned().collect()).await
    }
}
