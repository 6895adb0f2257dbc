//! Lists that span several pages and can be limited to a period, for this crate and the command line.
//!
//! Coordinators have no filter by time. These functions turn a period into ranges of indexes, with
//! calls that every release of the coordinator answers.

use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_attest::charter::Charter;
use quorate_attest::signed::Signed;
use quorate_proto::client::{CallError, Client};
use quorate_proto::page::SIZE_MAX;
use quorate_proto::pb::v1::{self as pb, Consistency, LeafKind, View};
use quorate_proto::wkt::Timestamp;

use crate::error::Error;
use crate::filter::Filter;
use crate::period::{Period, TimedLog};

/// Returns the mistake in `filter`, if it has one.
///
/// A watch works without a majority of the coordinators, so a correct filter passes without one too.
pub async fn mistake(client: &Client, filter: &Filter) -> Result<Option<Error>, CallError> {
    if *filter == Filter::new() {
        return Ok(None);
    }
    let Err(mistake) =
        filter.check(&charters(client, Consistency::Stale.into(), View::Basic).await?)
    else {
        return Ok(None);
    };
    // That coordinator may not have applied the amendment that added the name.
    let current = charters(client, Consistency::Linearizable.into(), View::Basic).await;
    Ok(current.map_or(Some(mistake), |charters| filter.check(&charters).err()))
}

/// Returns every charter of the log, oldest first and unverified.
async fn charters(
    client: &Client,
    consistency: i32,
    view: View,
) -> Result<Vec<pb::Charter>, CallError> {
    let mut request = pb::ListChartersRequest {
        page_size: page_size(SIZE_MAX),
        page_token: String::new(),
        consistency,
        view: view.into(),
    };
    let mut found = Vec::new();
    loop {
        let page = client.list_charters(request.clone()).await?;
        found.extend(page.charters);
        if page.next_page_token.is_empty() {
            return Ok(found);
        }
        request.page_token = page.next_page_token;
    }
}

/// Returns the first `limit` entries of `period` that `request` selects, in index order. The page
/// token is empty if there are no more.
pub async fn leaves(
    client: &Client,
    request: pb::ListLeavesRequest,
    period: Period,
    limit: usize,
) -> Result<pb::ListLeavesResponse, CallError> {
    let mut found = pb::ListLeavesResponse::default();
    for range in ranges(client, request.consistency, period).await? {
        let from_index = request.from_index.max(range.start);
        let mut request = pb::ListLeavesRequest { from_index, ..request.clone() };
        loop {
            request.page_size = page_size(limit.saturating_sub(found.leaves.len()));
            let page = match client.list_leaves(request.clone()).await {
                Err(why) if is_mistyped(&why) => return Ok(found),
                page => page?,
            };
            let is_past = page.leaves.last().is_some_and(|leaf| leaf.index >= range.end);
            found.leaves.extend(page.leaves.into_iter().filter(|leaf| leaf.index < range.end));
            (found.size, found.read) = (page.size, page.read);
            if is_past || page.next_page_token.is_empty() {
                break;
            }
            if found.leaves.len() >= limit {
                return Ok(pb::ListLeavesResponse {
                    next_page_token: page.next_page_token,
                    ..found
                });
            }
            request.page_token = page.next_page_token;
        }
    }
    Ok(found)
}

/// Returns the newest `limit` decisions of `period` that `request` selects. The page token is empty
/// if there are no more.
///
/// A list of decisions always starts at the newest, so those after the period are read and skipped.
pub async fn decisions(
    client: &Client,
    mut request: pb::ListDecisionsRequest,
    period: Period,
    limit: usize,
) -> Result<pb::ListDecisionsResponse, CallError> {
    let ranges = ranges(client, request.consistency, period).await?;
    let is_within =
        |decision: &pb::Decision| ranges.iter().any(|it| it.contains(&decision.leaf_index));
    let oldest = ranges.iter().find(|range| !range.is_empty()).map_or(u64::MAX, |it| it.start);
    let mut found = pb::ListDecisionsResponse::default();
    let mut size = limit.min(SIZE_MAX);
    loop {
        request.page_size = page_size(size);
        let page = match client.list_decisions(request.clone()).await {
            Err(why) if is_mistyped(&why) => return Ok(found),
            page => page?,
        };
        let mut within = page.decisions.iter().enumerate().filter(|(_, it)| is_within(it));
        let surplus = within.nth(limit.saturating_sub(found.decisions.len()));
        if let Some((position, _)) = surplus.filter(|(position, _)| (1..size).contains(position)) {
            // Cutting this page short would leave a token that skips decisions.
            size = position;
            continue;
        }
        let is_past = page.decisions.last().is_some_and(|last| last.leaf_index < oldest);
        let is_skipping = !page.decisions.iter().all(is_within);
        found.decisions.extend(page.decisions.into_iter().filter(is_within));
        found.read = page.read;
        if is_past || page.next_page_token.is_empty() {
            return Ok(found);
        }
        if found.decisions.len() >= limit {
            return Ok(pb::ListDecisionsResponse {
                next_page_token: page.next_page_token,
                ..found
            });
        }
        request.page_token = page.next_page_token;
        size = if is_skipping { SIZE_MAX } else { SIZE_MAX.min(limit - found.decisions.len()) };
    }
}

/// Returns whether a coordinator has refused a filter. Such a list counts as empty here: callers check the
/// filter of an empty list, and can name what was meant.
fn is_mistyped(error: &CallError) -> bool {
    matches!(error.problem().and_then(|it| it.fact("field")), Some("kind" | "cluster"))
}

pub(crate) fn page_size(wanted: usize) -> i32 {
    i32::try_from(wanted.min(SIZE_MAX)).unwrap_or(i32::MAX)
}

pub(crate) fn system_time(time: Timestamp) -> Option<SystemTime> {
    let seconds = Duration::from_secs(u64::try_from(time.seconds).ok()?);
    UNIX_EPOCH.checked_add(seconds)?.checked_add(Duration::from_nanos(time.nanos.try_into().ok()?))
}

/// Returns the ranges of indexes that make up `period`, in ascending order. Some may be empty.
async fn ranges(
    client: &Client,
    consistency: i32,
    period: Period,
) -> Result<Vec<Range<u64>>, CallError> {
    if period == Period::ALL {
        return Ok(std::iter::once(0..u64::MAX).collect());
    }
    let resets = resets(&charters(client, consistency, View::Full).await?);
    let first = pb::ListLeavesRequest { page_size: 1, consistency, ..Default::default() };
    let size = client.list_leaves(first).await?.size;
    let (log, mut start, mut found) = (Coordinators { client, consistency }, 0, Vec::new());
    for end in resets.into_iter().chain([size]) {
        found.push(period.find(&log, start..end).await?);
        start = end;
    }
    Ok(found)
}

/// Returns the indexes of the charters that set log time back. One that this program cannot parse
/// may do so too.
fn resets(charters: &[pb::Charter]) -> Vec<u64> {
    let (mut previous, mut found) = (None::<Charter>, Vec::new());
    for shown in charters {
        let charter = Signed::<Charter>::parse(&shown.note).ok().map(|signed| signed.statement);
        let pair = charter.as_ref().zip(previous.as_ref());
        if shown.epoch > 1 && pair.is_none_or(|(new, old)| new.resets_time_after(old).is_some()) {
            found.push(shown.leaf_index);
        }
        previous = charter;
    }
    found
}

struct Coordinators<'a> {
    client: &'a Client,
    consistency: i32,
}

impl TimedLog for Coordinators<'_> {
    async fn first_timed(&self, range: Range<u64>) -> Result<Option<(u64, SystemTime)>, CallError> {
        let timed = [LeafKind::Decision, LeafKind::Void, LeafKind::Outcome, LeafKind::Evidence];
        let mut request = pb::ListLeavesRequest {
            page_size: 1,
            from_index: range.start,
            kinds: timed.map(i32::from).into(),
            consistency: self.consistency,
            ..Default::default()
        };
        loop {
            let page = self.client.list_leaves(request.clone()).await?;
            if !page.leaves.is_empty() || page.next_page_token.is_empty() {
                let leaf = page.leaves.first().filter(|leaf| range.contains(&leaf.index));
                return Ok(leaf.and_then(|leaf| Some((leaf.index, system_time(leaf.time?)?))));
            }
            request.page_token = page.next_page_token;
        }
    }
}
