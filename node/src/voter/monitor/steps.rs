//! Keeps the watchman's intervals on the monotonic clock when the wall clock steps.

use super::{Beliefs, Watchman};
use crate::host::clock::Step;
use crate::voter::observe::Observer;

impl Watchman {
    /// Moves the start of every running interval by the wall clock's step, if it made one.
    pub(super) fn follow_clock(&self, beliefs: &mut Beliefs) {
        let Some(step) = beliefs.steps.next(&self.clock) else { return };
        tracing::warn!(?step, "the wall clock stepped; the step is in milliseconds");
        // A forward step may be a suspension, after which the old readings must be stale.
        if matches!(step, Step::Back(_)) {
            beliefs.liveness.times_mut().for_each(|time| step.apply(time));
        }
        let found = beliefs.found.values_mut().map(|found| &mut found.since);
        let times =
            beliefs.opening.values_mut().chain(found).chain(beliefs.abstentions.times_mut());
        times.chain(beliefs.look_at.values_mut()).for_each(|time| step.apply(time));
        self.told.send_modify(|told| told.iter_mut().for_each(|told| step.apply(&mut told.heard)));
        // The coordinators may have refused the last observation for its date.
        beliefs.observer = Observer::new(self.settings.freshness);
    }
}
