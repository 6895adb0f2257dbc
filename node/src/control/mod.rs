//! The agent's loop, the only task that stops or starts the member (*single-effect*).
//!
//! Tombstones, holds, decisions, cold starts and new lists of members all start or stop the member. With a task for
//! each, one could start what another has just confirmed as stopped. A lock would keep them apart, but would not
//! say which of them wins; one pure function does, and a script can test it without a member.
//!
//! Each round gathers a [`Snapshot`], lets the pure function [`next`] decide, and carries out its [`Intent`]s in order.
//!
//! * A snapshot comes from memory and the agent's own files. Whatever needs the network or the member is a
//!   [`Question`], which another task answers for a later round. So no coordinator delays a stop.
//! * A [`Chore`] advances between the rounds, in this task. So it delays no stop, and it has ended once it is dropped.
//! * Probes, votes, reports and the gate's answers have their own tasks, which no action delays.
//!
//! The executor and the gate repeat their own checks, because a snapshot is already old when its intents are carried out.

mod act;
mod after_start;
mod ask;
mod decide;
mod following;
mod gather;
mod relist;
pub mod snapshot;

use std::pin::pin;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use quorate_platform::timer;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use self::after_start::complete_starts;
use self::ask::Asking;
pub use self::decide::{Intent, next};
use self::following::Following;
use self::relist::Relisting;
pub use self::snapshot::{Chore, Question, Snapshot};
use crate::execute::reapply::Checks;
use crate::execute::undo::Retries;
use crate::execute::work::{Pace, TICK};
use crate::execute::{Executor, Halt};
use crate::gate::stopper::Stopper;
use crate::journal::JournalHalt;

/// The interval between two rounds beside a working member, while there is nothing to do.
const CALM_TICK: Duration = Duration::from_secs(1);
/// How often forgotten things are swept out.
const SWEEP: Duration = Duration::from_secs(600);
/// The time that an action may still take after the agent was asked to stop.
const REST: Duration = Duration::from_secs(5);

/// The reason why the worker stopped.
#[derive(Debug, thiserror::Error)]
pub enum WorkHalt {
    /// Keeping the member stopped.
    #[error(transparent)]
    Stopper(#[from] JournalHalt),
    /// Executing or undoing.
    #[error(transparent)]
    Executor(#[from] Halt),
}

/// The one task that touches the member.
pub struct Worker {
    /// Executes decisions.
    pub executor: Executor,
    /// Stops the own member once it is tombstoned or held.
    pub stopper: Stopper,
    /// Wakes the reporter.
    pub done: mpsc::Sender<()>,
}

/// What one round leaves to the next. None of it needs to survive a crash.
#[derive(Default)]
pub struct Memory {
    pace: Pace,
    retries: Retries,
    checks: Checks,
    asking: Asking,
    following: Following,
    relisting: Relisting,
    /// Since when no open proposal needs the hold.
    unneeded: Option<Instant>,
    /// Whether the last snapshot found no order, no open entry and no undo.
    is_journal_idle: bool,
    /// Whether it found the member working.
    takes_part: bool,
    /// Whether the last round had nothing to do beside a working member.
    is_calm: bool,
    chore: Option<(Chore, BoxFuture<'static, Result<(), String>>)>,
}

impl Worker {
    /// Works until `stop`.
    pub async fn run(self, stop: CancellationToken) -> Result<(), WorkHalt> {
        let mut view = self.executor.view.clone();
        let mut due = Instant::now();
        let mut sweep = tokio::time::interval(SWEEP);
        let mut memory = Memory::default();
        loop {
            let chore = OptionFuture::from(memory.chore.as_mut().map(|(_, work)| work));
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                _ = sweep.tick() => self.executor.sweep().await?,
                () = tokio::time::sleep_until(due) => {}
                changed = view.changed() => if changed.is_err() { return Ok(()) },
                Some(result) = chore => self.end_chore(&mut memory, result),
            }
            let (soon, later) = (timer::next(TICK), timer::next(CALM_TICK));
            let mut doing = pin!(async {
                let goes_on = self.round(&mut memory).await?;
                let next = if memory.is_calm { later } else { soon };
                Ok(if goes_on { Instant::now() } else { next })
            });
            tokio::select! {
                next = &mut doing => due = next?,
                () = stop.cancelled() => {
                    // Time to come to an end; what does not is dropped, and probed at the next start.
                    let rest = tokio::time::timeout(REST, doing).await;
                    return rest.map_or(Ok(()), |done| done.map(drop));
                }
            }
        }
    }

    /// Gathers, decides and acts once. Returns whether the hold has changed, so that the next round is due at once.
    pub async fn round(&self, memory: &mut Memory) -> Result<bool, WorkHalt> {
        // One view for all of it: in a newer one the member may be readmitted, with its hold still to end.
        let view = self.executor.view.borrow().clone();
        let now = Box::pin(self.snapshot(&view, memory)).await?;
        let intents = next(&now);
        // The questions go out first, so that they are answered while a long intent is carried out.
        memory.asking.begin(self, (&view, &now), &intents);
        memory.is_calm = memory.is_journal_idle
            && memory.takes_part
            && memory.checks.is_empty()
            && now.chore.is_none()
            && now.present_hold().is_none()
            && intents.iter().all(Intent::is_routine);
        let mut has_changed = false;
        for intent in intents {
            has_changed |= Box::pin(self.act(intent, (&view, &now), memory)).await?;
        }
        Ok(has_changed)
    }
}
