//! Changes the outbox and the drafts, and nothing else.

use crate::message::outcome::{Novelty, Outcome};
use crate::message::rejection::Rejection;
use crate::notify::{Notify, SUMMARY_BYTES_MAX};
use crate::step::Step;

impl Step<'_> {
    pub(crate) fn notify(&mut self, change: Notify) -> Result<Outcome, Rejection> {
        if !self.charter()?.is_v2() {
            return Err(Rejection::malformed("notify", "the charter is of version 1"));
        }
        let now = self.now();
        let sections = &mut self.state.v2.sections;
        let is_new = match change {
            Notify::Outbox(change) => sections
                .outbox
                .apply(change, now)
                .map_err(|why| Rejection::malformed("notify", why))?,
            Notify::Alerts(alerts) => {
                if alerts.iter().any(|alert| alert.summary.len() > SUMMARY_BYTES_MAX) {
                    return Err(Rejection::malformed("notify", "an alert's summary is too long"));
                }
                // A repetition must change nothing, not even drop what has expired.
                let mut drafts = sections.drafts.clone();
                let is_new = drafts.take(&alerts, now).is_new;
                if is_new {
                    sections.drafts = drafts;
                }
                is_new
            }
            Notify::Dismiss { draft, by } => sections.drafts.dismiss(draft, by),
        };
        Ok(Outcome::Observed { novelty: if is_new { Novelty::New } else { Novelty::Repeated } })
    }
}
