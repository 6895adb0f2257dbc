//! One watch of decisions.
//!
//! A watch that resumes at the last `next_index`, at any coordinator, misses nothing. A decision changes
//! in two ways, and each has its rule:
//!
//! * **By a leaf**, such as its outcome or an acknowledgement. A scanned leaf makes the decisions that it
//!   changes due, however old they are, and `next_index` never passes a leaf whose decision is unsent.
//! * **Without a leaf**, such as by a claim. That happens while the decision holds its cluster's slot, so
//!   every watch begins with the holders of the slots.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use futures::future::try_join_all;
use quorate_attest::leaf::LeafKind as Kind;
use quorate_proto::pb::v1::{
    self as pb, ListDecisionsRequest, View, WatchDecisionsRequest, WatchDecisionsResponse,
    watch_decisions_response::Event,
};
use quorate_store::LeavesView;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};
use tonic::Status;

use super::{
    Context, decisions, history, leaves,
    log::{known_view, wanted},
    off_runtime,
    watch::HEARTBEAT,
};
use crate::storage::catalog::{self, Catalog, NEARBY};

/// The most sent decisions that a watch checks for changes without a leaf.
pub(crate) const FOLLOWED_MAX: usize = history::TOGETHER_MAX;
/// The polling interval for running decisions.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Decisions to look at: by the index of each one's leaf, the index of the leaf that made it due.
type Due = BTreeMap<u64, u64>;

/// Streams decisions from a leaf index on, and each again when it changes.
pub(super) async fn run(
    context: Context,
    request: WatchDecisionsRequest,
    events: mpsc::Sender<Result<WatchDecisionsResponse, Status>>,
) -> Result<(), Status> {
    let detail = known_view(request.view, View::Basic)?;
    let WatchDecisionsRequest { from_index: mut next, cluster, kind, target, .. } = request;
    let filter = ListDecisionsRequest { cluster, kind, target, ..ListDecisionsRequest::default() };
    let send = |event, next_index| {
        events.send(Ok(WatchDecisionsResponse { event: Some(event), next_index }))
    };
    let mut running = context.slot_leaves()?;
    running.retain(|index| *index < next);
    let mut followed: BTreeMap<u64, pb::Decision> = BTreeMap::new();
    let mut heard = Instant::now();
    let mut applied = context.handle.applied();
    let mut heads = context.signer.certified();
    loop {
        applied.borrow_and_update();
        heads.borrow_and_update();
        let mut size = context.handle.leaves().size().get();
        if detail == View::WithProof {
            size = size.min(context.certified_size());
        }
        let scanned = context.changed_by(next..size).await?;
        let is_scanned = scanned.is_some();
        let mut due = scanned.unwrap_or_default();
        next = if is_scanned { next.max(size) } else { next };
        let reached = running.extract_if(.., |index| *index < size);
        for index in followed.keys().copied().chain(reached) {
            due.entry(index).or_insert(next);
        }
        let resume_after = resume_points(due, next);
        let indexes = Vec::from_iter(resume_after.keys().copied());
        for some in indexes.chunks(history::TOGETHER_MAX) {
            let (view, catalog, some) = (context.view()?, context.catalog.clone(), some.to_vec());
            let placed = off_runtime(move || history::place(&view, &catalog, &some)).await?;
            // All at once: while a slow watcher is waited for, the live state would outrun the
            // histories.
            let full = detail != View::Basic;
            let shown = placed.into_iter().map(|placed| context.show_decision(placed, full));
            for mut shown in try_join_all(shown).await? {
                if !wanted(&shown, &filter) || followed.get(&shown.leaf_index) == Some(&shown) {
                    continue;
                }
                heard = Instant::now();
                let resume = resume_after.get(&shown.leaf_index).copied().unwrap_or(next);
                // Kept without its certificate, which changes with every head.
                followed.insert(shown.leaf_index, shown.clone());
                context.add_certificate(&mut shown, detail).await?;
                if send(Event::Decision(shown), resume).await.is_err() {
                    return Ok(());
                }
            }
            while followed.len() > FOLLOWED_MAX {
                // There are fewer clusters than that, and each has one decision under way.
                let ended = followed.iter().find(|(_, shown)| !is_under_way(shown));
                match ended.map(|(index, _)| *index) {
                    Some(index) => drop(followed.remove(&index)),
                    None => drop(followed.pop_first()),
                }
            }
        }
        if heard.elapsed() >= HEARTBEAT {
            heard = Instant::now();
            if send(Event::Heartbeat(context.heartbeat().await?), next).await.is_err() {
                return Ok(());
            }
        }
        sleep(LOOK_EVERY).await;
        if !is_scanned && !events.is_closed() {
            continue;
        }
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return Ok(()) },
            changed = heads.changed() => if changed.is_err() { return Ok(()) },
            () = sleep_until(heard + HEARTBEAT) => {}
            () = events.closed() => return Ok(()),
        }
    }
}

fn is_under_way(decision: &pb::Decision) -> bool {
    use pb::DecisionState::{Certified, Decided, Executing, Inconclusive};
    matches!(decision.state(), Decided | Certified | Executing | Inconclusive)
}

/// Replaces the leaf that made each decision due by the index to resume from once that decision is sent:
/// the first leaf that made a later one due, or else `end`.
fn resume_points(mut due: Due, end: u64) -> Due {
    let mut first_unsent = end;
    for cause in due.values_mut().rev() {
        let own = std::mem::replace(cause, first_unsent);
        first_unsent = first_unsent.min(own);
    }
    due
}

impl Context {
    /// Returns the leaf of each decision that holds a slot.
    fn slot_leaves(&self) -> Result<Vec<u64>, Status> {
        self.machine(|machine| {
            let Some(ledger) = machine.state().ledger() else { return Vec::new() };
            let slots = ledger.charter().cluster.iter().filter_map(|line| ledger.slot(&line.name));
            slots.map(|slot| slot.leaf.get()).collect()
        })
    }

    /// Returns the decisions that these leaves are or change, each with the first such leaf. Returns `None`
    /// if they must be scanned again, because the catalog is still reading the log.
    async fn changed_by(&self, range: Range<u64>) -> Result<Option<Due>, Status> {
        if range.is_empty() {
            return Ok(Some(Due::new()));
        }
        let is_indexed = self.catalog.counts(range.end).await.is_some();
        // Only the catalog knows the leaves about a decision that lie further behind it.
        let oldest_known = if is_indexed { 0 } else { range.end.saturating_sub(NEARBY) };
        let is_complete = |due: &Due| due.range(..oldest_known).next().is_none();
        if range.start < oldest_known {
            return Ok(None);
        }
        let (view, catalog) = (self.view()?, self.catalog.clone());
        Ok(off_runtime(move || scan(&view, &catalog, range, is_indexed)).await?.filter(is_complete))
    }
}

/// Returns `None` if a decision could have been overlooked.
fn scan(view: &LeavesView, catalog: &Catalog, range: Range<u64>, is_indexed: bool) -> Option<Due> {
    let (mut due, mut scanned_to) = (Due::new(), range.start);
    // By cluster, the number of the first decision in the range. Later ones are due by their own leaves.
    let mut first: BTreeMap<String, u64> = BTreeMap::new();
    let mut earlier: BTreeMap<(String, u64), u64> = BTreeMap::new();
    leaves::forwards(view, range.start, range.end - range.start, |index, bytes| {
        scanned_to = index + 1;
        let (kind, text) = (Kind::of_entry(bytes)?, str::from_utf8(bytes).ok()?);
        if kind == Kind::Decision {
            due.insert(index, index);
            let number = catalog::field(text, "number")?.parse().ok()?;
            first.entry(catalog::field(text, "cluster")?.to_owned()).or_insert(number);
        }
        let (cluster, number) = catalog::about(kind, text)?;
        if first.get(&cluster).is_none_or(|first| number < *first) {
            earlier.entry((cluster, number)).or_insert(index);
        }
        None::<()>
    });
    while let Some(((cluster, number), cause)) = earlier.pop_last() {
        let index = match decisions::find(view, catalog.near(&cluster, number), &cluster, number) {
            Some(index) => index,
            None if is_indexed => continue,
            None => return None,
        };
        due.entry(index).or_insert(cause);
        // The end of a rollback is also the outcome of the action that it continues.
        let bytes = view.get(index).ok()??;
        let continued = catalog::about(Kind::Decision, str::from_utf8(&bytes).ok()?);
        if let Some(continued) = continued.filter(|(_, before)| *before < number) {
            earlier
                .entry(continued)
                .and_modify(|other| *other = cause.min(*other))
                .or_insert(cause);
        }
    }
    (scanned_to == range.end).then_some(due)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_never_resumes_past_the_leaf_of_an_unsent_change() {
        // The decisions 2 and 4 end by the leaves 12 and 10, 6 still runs, and 11 and 13 are new.
        let due = Due::from([(2, 12), (4, 10), (6, 20), (11, 11), (13, 13)]);
        let expected = Due::from([(2, 10), (4, 11), (6, 11), (11, 13), (13, 20)]);
        assert_eq!(resume_points(due, 20), expected);
    }
}
