//! R21: an amendment sets the log's time back, and every pending wait keeps its remaining length.

use super::History;
use crate::charter::Charter;

impl History {
    /// Applies the reset that `next` orders, if any. Call it before `next` takes effect.
    pub(super) fn reset_time(&mut self, next: &Charter) {
        let Some(to) = next.resets_time_after(&self.charter) else { return };
        let by = self.time.since(to);
        self.time = self.time.min(to);
        self.incidents.set_back(by);
        for cluster in self.clusters.values_mut() {
            let before = cluster.refusable.as_mut().map(|refusable| &mut *refusable.before);
            let standings = before.into_iter().chain([&mut cluster.standing]);
            for slot in standings.filter_map(|standing| standing.slot.as_mut()) {
                slot.expires = slot.expires.saturating_sub(by);
            }
        }
    }
}
