//! One attempt at an order, with the pause before the next one, and the task that sends reports.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_attest::number::FencingToken;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::report::{Reporter, Round};
use crate::execute::{Executor, Halt, Settled};
use crate::journal::{Entry, JournalError};
use crate::log::quorum::{Offered, Quorum};
use crate::log::trust::{DecisionStatus, View};

/// How often the agent looks again at what waits for time.
pub(crate) const TICK: Duration = Duration::from_millis(500);
/// How long the reporter waits after a round that left something.
const RESEND_MIN: Duration = Duration::from_millis(500);
/// The longest it waits.
const RESEND_MAX: Duration = Duration::from_secs(10);

/// How long until an outcome that stays open is probed again, or a refusal asked again.
const PROBE_AGAIN: Duration = Duration::from_secs(5);

/// When the same order is looked at again, and what was said about it already.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    again: Option<(FencingToken, Instant)>,
    said: BTreeSet<(FencingToken, String)>,
    /// The first certificate of an order: what waits for others to know of it counts from there.
    first: Option<(FencingToken, Offered)>,
    /// The value of `View::served` at the last attempt.
    served: u64,
}

impl Pace {
    /// Returns whether the next attempt at the order `token` is due.
    pub(crate) fn is_due(&self, view: &View, token: FencingToken) -> bool {
        self.again.is_none_or(|(of, at)| of != token || Instant::now() >= at)
            // A survivor may be waiting only for one more coordinator to show the decision.
            || self.first.is_some() && view.served().get() > self.served
    }

    /// Said once, not at every tick.
    pub(crate) fn say(&mut self, quorum: &dyn Quorum, token: FencingToken, why: String) {
        quorum.explain(token.number, &why);
        if !self.said.contains(&(token, why.clone())) {
            tracing::warn!(%token, why, "not started");
            self.said.insert((token, why));
        }
    }
}

impl Executor {
    /// Fetches the certificate of the order `token` and executes it, or declines it for an `obstacle`. Returns
    /// whether there is a new report.
    pub(crate) async fn attempt(
        &self,
        (view, token): (&View, FencingToken),
        obstacle: Option<&str>,
        pace: &mut Pace,
    ) -> Result<bool, Halt> {
        pace.served = view.served().get();
        let first = pace.first.take().filter(|(of, _)| *of == token);
        let offered = match first {
            Some((_, offered)) => Ok(offered),
            None => self.quorum.certificate(&self.cluster, token.number).await,
        };
        let settled = match offered {
            Ok(offered) => {
                let settled = self.carry_out_unless(&offered.bytes, obstacle).await?;
                if matches!(settled, Settled::Disbelieved(_)) {
                    self.quorum.avoid(offered.by);
                }
                // One that was not taken is asked for anew.
                pace.first = matches!(settled, Settled::Waits(_)).then_some((token, offered));
                settled
            }
            Err(asked) => Settled::Waits(asked.to_string()),
        };
        let has_reported = matches!(settled, Settled::Reported(_));
        let again = match settled {
            Settled::Reported(outcome) => {
                tracing::info!(%token, answer = %outcome.answer, effect = %outcome.effect, "reported");
                PROBE_AGAIN
            }
            Settled::Known(_) | Settled::Abandoned => PROBE_AGAIN,
            Settled::Waits(why) | Settled::Disbelieved(why) => {
                pace.say(&*self.quorum, token, why);
                TICK
            }
            Settled::NotTaken(why) | Settled::RolledBack(why) => {
                pace.say(&*self.quorum, token, why);
                PROBE_AGAIN
            }
            Settled::Fenced(refused) => {
                pace.say(&*self.quorum, token, refused.to_string());
                PROBE_AGAIN
            }
        };
        pace.again = Some((token, Instant::now() + again));
        Ok(has_reported)
    }

    /// Removes the journal's entries that nothing needs any more.
    pub(crate) async fn sweep(&self) -> Result<(), Halt> {
        let now = self.clock.now();
        let (view, name) = (self.view.borrow().clone(), self.name.clone());
        // A clock that is ahead must not make this agent forget early.
        let now = view.head().map_or(now, |head| now.min(head.as_of().to_log_time()));
        let has_ended = move |entry: &Entry| {
            view.held(&entry.into(), &name) == DecisionStatus::Ended
                && !super::reapply::is_in_force(&view, entry, now)
        };
        let swept = self.journal.with(move |journal| journal.forget(now, has_ended));
        swept.await?.map_err(JournalError::from)?;
        Ok(())
    }
}

/// Sends reports: at once when one is made, and again until all have arrived.
pub async fn report(
    reporter: Reporter,
    mut wake: mpsc::Receiver<()>,
    stop: CancellationToken,
) -> Result<(), Halt> {
    let mut pause = RESEND_MIN;
    loop {
        let round = tokio::select! {
            () = stop.cancelled() => return Ok(()),
            round = reporter.send_pending() => round?,
        };
        let again = match round {
            // Nothing is pending before the next wake-up. A report without a wake-up is found after this delay, or at
            // the next start.
            Round::AllDelivered => {
                pause = RESEND_MIN;
                RESEND_MAX
            }
            Round::SomePending => {
                pause = pause.saturating_mul(2).min(RESEND_MAX);
                pause
            }
        };
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            woken = wake.recv() => if woken.is_none() { return Ok(()) },
            () = tokio::time::sleep(again) => if round == Round::AllDelivered {
                reporter.send_unrecorded().await?;
            }
        }
    }
}
