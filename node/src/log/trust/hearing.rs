//! Tracks whether enough coordinators have sent their newest head to this process.
//!
//! Every later certificate has k cosignatures, so one of any `enough` coordinators knew of it when
//! it answered. A single one may have been down as long as this host, with an equally old clock
//! (*dead-stays-dead*).
//!
//! A coordinator that has cosigned a head may not hold its certificate yet. So a survivor that skips its
//! wait needs k coordinators that have *shown* the declaration: any `enough` include an honest one of them.

use std::collections::BTreeMap;

use quorate_attest::certificate::judge_freshness;
use quorate_attest::head::VerifiedHead;
use quorate_attest::history::History;
use quorate_attest::id::CharterId;
use quorate_attest::log_time::LogTime;
use quorate_attest::mutant;
use quorate_attest::number::TreeSize;

use crate::state::hold::enough;

/// Those whose newest head is what is verified here, or became it.
#[derive(Debug, Default)]
pub(super) struct HeadConfirmations {
    /// The size that each has shown.
    sources: BTreeMap<u64, TreeSize>,
    /// The charter of the last head that was noted.
    charter: Option<CharterId>,
    /// Once they were enough, this machine's clock is right: from then on it tells what is too old.
    pub(super) enough: bool,
    /// Whether a head was fresh once they were enough.
    was_fresh: bool,
    /// The largest size that k coordinators have shown, while a survivor may rely on it.
    pub(super) served: Option<TreeSize>,
}

impl HeadConfirmations {
    /// Notes that `source` has shown `head`, which is that of `history`. Returns whether an answer of
    /// this type has changed.
    pub(super) fn note(
        &mut self,
        source: u64,
        (history, head): (&History, &VerifiedHead),
        now: LogTime,
    ) -> bool {
        let (charter, before) = (history.charter(), (self.enough, self.served));
        // Coordinators that have left may show a stale head of their charter for ever.
        let is_amended = self.charter.replace(history.charter_id()) != Some(history.charter_id());
        if is_amended && charter.is_v3() && !mutant::is("stale-heads-count-as-heard") {
            self.sources.clear();
            self.enough = self.was_fresh;
        }
        // One that has left may hold the amendment that removed it, but no later declaration.
        let has_left = charter.is_v3() && charter.node_ids().all(|id| id != source);
        if !has_left || mutant::is("replaced-coordinator-is-heard") {
            self.sources.insert(source, history.size());
        }
        self.enough |= self.sources.len() >= enough(charter);
        self.was_fresh |= self.enough && judge_freshness(charter, head, now).is_ok();
        self.served = self.shown_by_threshold(history);
        (self.enough, self.served) != before
    }

    fn shown_by_threshold(&self, history: &History) -> Option<TreeSize> {
        let charter = history.relies_on_served_heads().then(|| history.charter())?;
        let shown = charter.node_ids().filter_map(|id| self.sources.get(&id).copied());
        let mut shown: Vec<TreeSize> = shown.collect();
        shown.sort_unstable();
        shown.into_iter().nth_back(usize::try_from(charter.threshold).ok()?.checked_sub(1)?)
    }
}
