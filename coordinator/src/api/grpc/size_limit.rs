//! Keeps answers below the gRPC message limit: pages end by bytes as well as by count, and an
//! answer without pages is shortened visibly or refused.

use prost::Message;
use quorate_proto::pb::v1 as pb;
use tonic::{Response, Status};

use super::ANSWER_BYTES_MAX;
use crate::replica::error::malformed;

/// The most bytes of items in one answer. The rest is for its other fields.
pub(crate) const ITEMS_BYTES_MAX: usize = ANSWER_BYTES_MAX - (64 << 10);
/// The most bytes of preflights that one answer shows in full.
pub(crate) const PREFLIGHTS_BYTES_MAX: usize = 2 << 20;
/// The most bytes of the tag and the length in front of an item.
const FRAMING_BYTES: usize = 8;

/// The space that is left on one page.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Room {
    items: usize,
    bytes: usize,
}

impl Room {
    /// Returns an empty page of at most `items` items.
    pub(crate) const fn of_page(items: usize) -> Self {
        Self { items, bytes: ITEMS_BYTES_MAX }
    }

    /// Reserves space for `item`. Returns false, now and from then on, if the page is full. The
    /// first item is always accepted, so that paging makes progress.
    pub(crate) fn take(&mut self, item: &impl Message) -> bool {
        let bytes = item.encoded_len() + FRAMING_BYTES;
        if self.is_full() || (bytes > self.bytes && self.bytes < ITEMS_BYTES_MAX) {
            self.items = 0;
            return false;
        }
        (self.items, self.bytes) = (self.items - 1, self.bytes.saturating_sub(bytes));
        true
    }

    /// Returns whether no further item is accepted.
    pub(crate) const fn is_full(&self) -> bool {
        self.items == 0
    }
}

/// Returns an answer that has no pages.
///
/// # Errors
/// `MALFORMED` for `field`, with `advice`, if the answer is too large.
pub(crate) fn whole<M: Message>(
    answer: M,
    field: &str,
    advice: &str,
) -> Result<Response<M>, Status> {
    match answer.encoded_len() {
        bytes if bytes > ANSWER_BYTES_MAX => Err(too_large(field, advice)),
        _ => Ok(Response::new(answer)),
    }
}

/// Builds the refusal of a request whose answer would exceed the message limit.
pub(crate) fn too_large(field: &str, advice: &str) -> Status {
    let mib = ANSWER_BYTES_MAX >> 20;
    malformed(field, format_args!("the answer would exceed the limit of {mib} MiB; {advice}"))
}

/// Reduces the preflights beyond [`PREFLIGHTS_BYTES_MAX`] to their verdict and figures, and counts
/// their details as omitted.
pub(crate) fn fit_preflights<'a>(preflights: impl IntoIterator<Item = &'a mut pb::Preflight>) {
    let mut bytes = 0;
    for shown in preflights {
        bytes += shown.encoded_len();
        if bytes > PREFLIGHTS_BYTES_MAX {
            shown.omitted +=
                (shown.checks.len() + shown.positions.len() + shown.warnings.len()) as u64;
            (shown.checks, shown.positions, shown.warnings, shown.note) = Default::default();
        }
    }
}

/// Shortens a status that is too large, and says so in an alarm. Every member stays.
pub(crate) fn fit_status(mut status: pb::GetStatusResponse) -> pb::GetStatusResponse {
    if status.encoded_len() <= ITEMS_BYTES_MAX {
        return status;
    }
    let actions = status.clusters.iter_mut().filter_map(|cluster| cluster.action.as_mut());
    let running = actions.filter_map(|action| action.decision.as_mut());
    for decision in running.chain(&mut status.unacknowledged) {
        (decision.approved_by, decision.executions) = Default::default();
        (decision.params, decision.values, decision.reason) = Default::default();
    }
    let (mut bytes, alarms) = (status.encoded_len(), status.alarms.len());
    while bytes > ITEMS_BYTES_MAX
        && let Some(alarm) = status.alarms.pop()
    {
        bytes -= alarm.encoded_len();
    }
    let message = format!(
        "this status omits the voters, executions, parameters and reasons of decisions, and {} \
         alarms, to fit into one message; see `quorate decision show` and `quorate incident list`",
        alarms - status.alarms.len()
    );
    status.alarms.push(pb::Alarm { name: "shortened".to_owned(), message, since: None });
    status
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_fills_by_count_or_bytes_and_then_accepts_no_more_items() {
        let leaf = |bytes| pb::Leaf { content: vec![0; bytes], ..pb::Leaf::default() };
        let mut room = Room::of_page(2);
        assert_eq!([1, 1, 1].map(|bytes| room.take(&leaf(bytes))), [true, true, false]);
        let mut room = Room::of_page(1_000);
        let leaves: Vec<_> =
            std::iter::repeat_n(leaf(60_000), 1_000).take_while(|it| room.take(it)).collect();
        assert!(room.is_full() && !room.take(&leaf(1)));
        let page = pb::ListLeavesResponse { leaves, ..Default::default() };
        assert!((ITEMS_BYTES_MAX - 61_000..=ITEMS_BYTES_MAX).contains(&page.encoded_len()));
    }

    #[test]
    fn the_preflights_of_200_executors_fit_and_keep_their_verdicts() {
        let (note, warnings) = (vec![0; 31_000], vec!["w".repeat(400); 12]);
        let one = pb::Preflight { passed: true, note, warnings, ..Default::default() };
        let mut shown = pb::Proposal { preflights: vec![one.clone(); 200], ..Default::default() };
        fit_preflights(&mut shown.preflights);
        assert!(shown.encoded_len() < ITEMS_BYTES_MAX);
        assert_eq!(shown.preflights[0], one);
        assert!(shown.preflights.iter().all(|it| it.passed));
        assert_eq!(shown.preflights[199].omitted, 12);
    }

    #[test]
    fn an_oversized_status_is_shortened_with_an_alarm_and_other_answers_are_refused() {
        let alarms = vec![pb::Alarm { message: "m".repeat(500), ..Default::default() }; 10_000];
        let status = pb::GetStatusResponse { alarms, ..Default::default() };
        let refused = whole(status.clone(), "cluster", "ask for less").unwrap_err();
        assert!(refused.message().contains("4 MiB; ask for less"), "{refused}");
        let status = fit_status(status);
        assert!(status.encoded_len() <= ANSWER_BYTES_MAX);
        let omitted = format!("and {} alarms", 10_001 - status.alarms.len());
        assert!(status.alarms.last().unwrap().message.contains(&omitted));
    }
}
