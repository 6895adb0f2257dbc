//! The dates of cosignatures when this coordinator's clock has stepped.
//!
//! A declaration's survivor waits `max-age` + 2 × skew from the dates on its certificate, and relies on
//! no smaller head having a later date (*one-survivor*). A coordinator that has signed a date in the
//! future therefore signs nothing for that long, by its monotonic clock, before it goes back.

use std::time::Duration;

use quorate_attest::log_time::{CosignTime, Span};
use quorate_attest::mutant;
use tokio::time::Instant;

use super::{task::Task, verify::Verifier};

impl Task {
    /// Ends a holdover if the step was a correction: the other coordinators show the new time, or
    /// the old time lies before the log's and the new one does not.
    pub(super) fn review_step(&self) {
        let clock = self.handle.clock();
        let held = clock.now();
        let Some(step) = clock.held_step() else { return };
        let wall = held.saturating_add(step.ahead);
        let newest = self.verifier.as_ref().and_then(Verifier::newest_time);
        let was_behind = newest.is_some_and(|time| clock.is_ahead(time) && time <= wall);
        if was_behind || self.clocks.prefer(wall.get(), held.get(), Instant::now()) {
            tracing::warn!(step_ms = step.ahead.get(), "the wall clock's step is a correction");
            clock.accept_step();
        }
    }

    /// Returns whether `now` may be signed although a later date was: the wait is over, and a
    /// threshold of coordinators, this one included, finds that date in the future.
    pub(super) fn may_sign_earlier(&self, now: CosignTime) -> bool {
        let Some(signed) = self.signed_time.borrow().filter(|signed| *signed > now) else {
            return false;
        };
        let skew = self.charter.skew;
        let wait: Span = self.charter.max_age.saturating_add(skew).saturating_add(skew);
        let accepts = |date: CosignTime| self.acceptors(date.to_log_time().get());
        let needed = usize::try_from(self.charter.threshold).unwrap_or(usize::MAX);
        let has_waited = self.signed_at.elapsed() > Duration::from_millis(wait.get())
            || mutant::is("earlier-date-signed-at-once");
        has_waited && accepts(now).saturating_sub(accepts(signed)) + 1 >= needed
    }

    /// Counts the other coordinators that would accept a signature dated `ms`.
    pub(super) fn acceptors(&self, ms: u64) -> usize {
        let others = self.charter.coordinator.iter().filter(|key| *key.name() != self.own);
        let others = others.filter_map(|key| self.charter.node_id(key.name()));
        self.clocks.acceptors(others, ms, Instant::now())
    }
}
