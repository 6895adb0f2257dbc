//! Watches of decisions and proposals, one task per caller.
//!
//! A watch resumes by index, or starts with the current proposals, so connections can be closed at
//! any time.

use std::{collections::BTreeMap, time::Duration};

use futures::future::try_join_all;
use quorate_attest::{id::ProposalId, leaf::LeafKind as Kind};
use quorate_proto::pb::v1::{
    self as pb, ListDecisionsRequest, ListProposalsRequest, ProposalState, View,
    WatchDecisionsRequest, WatchDecisionsResponse, WatchProposalsRequest, WatchProposalsResponse,
    watch_decisions_response, watch_proposals_response::Event as ProposalEvent,
};
use quorate_store::LeavesView;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::{
    Context, history, leaves,
    log::{known_view, wanted},
    off_runtime, parse,
};
use crate::admission::Watching;

/// Without news a watch sends a heartbeat.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(10);
/// The most sent decisions whose changes a watch follows. All are checked before one is dropped.
pub(crate) const FOLLOWED_MAX: usize = history::TOGETHER_MAX;
/// The polling interval for running decisions.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// A watch of proposals looks again at most this often, whatever happens.
const PAUSE: Duration = Duration::from_millis(50);

/// Runs a watch until it ends, the caller leaves, or the process stops.
pub(super) fn spawn<T: Send + 'static>(
    stop: CancellationToken,
    watching: Watching,
    events: mpsc::Sender<Result<T, Status>>,
    watch: impl Future<Output = Result<(), Status>> + Send + 'static,
) {
    quorate_platform::task::spawn(async move {
        let _watching = watching;
        let ended = tokio::select! {
            () = stop.cancelled() => Ok(()),
            ended = watch => ended,
        };
        if let Err(status) = ended
            && events.send(Err(status)).await.is_err()
        {
            tracing::trace!("a watcher has gone");
        }
    });
}

type DecisionEvents = mpsc::Sender<Result<WatchDecisionsResponse, Status>>;

/// Streams decisions from a leaf index on, and each again when it changes.
pub(super) async fn decisions(
    context: Context,
    request: WatchDecisionsRequest,
    events: DecisionEvents,
) -> Result<(), Status> {
    use watch_decisions_response::Event;
    let full = known_view(request.view, View::Basic)? != View::Basic;
    let filter = ListDecisionsRequest {
        cluster: request.cluster,
        kind: request.kind,
        target: request.target,
        ..ListDecisionsRequest::default()
    };
    let mut next = request.from_index;
    let mut followed: BTreeMap<u64, pb::Decision> = BTreeMap::new();
    let mut heard = Instant::now();
    let mut applied = context.handle.applied();
    let mut heads = context.signer.certified();
    loop {
        applied.borrow_and_update();
        heads.borrow_and_update();
        let size = context.handle.leaves().size().get();
        let view = context.view()?;
        let fresh = off_runtime(move || decision_leaves(&view, next, size)).await?;
        next = size;
        let known: Vec<u64> = followed.keys().copied().chain(fresh.iter().copied()).collect();
        for some in known.chunks(history::TOGETHER_MAX) {
            let (view, catalog, some) = (context.view()?, context.catalog.clone(), some.to_vec());
            let placed = off_runtime(move || history::place(&view, &catalog, &some)).await?;
            // All at once: while a slow watcher is waited for, the live state would outrun the
            // histories.
            let shown = placed.into_iter().map(|placed| context.show_decision(placed, full));
            for shown in try_join_all(shown).await? {
                if !wanted(&shown, &filter) || followed.get(&shown.leaf_index) == Some(&shown) {
                    continue;
                }
                heard = Instant::now();
                followed.insert(shown.leaf_index, shown.clone());
                // A watch that breaks here resumes at the first decision that it has not been sent.
                let unsent = fresh.get(fresh.partition_point(|index| *index <= shown.leaf_index));
                let resume = unsent.copied().unwrap_or(next);
                if !send_decision(&events, Event::Decision(shown), resume).await {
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
            let heartbeat = context.heartbeat().await?;
            if !send_decision(&events, Event::Heartbeat(heartbeat), next).await {
                return Ok(());
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return Ok(()) },
            changed = heads.changed() => if changed.is_err() { return Ok(()) },
            () = sleep_until(heard + HEARTBEAT) => {}
            () = events.closed() => return Ok(()),
        }
    }
}

fn is_under_way(decision: &pb::Decision) -> bool {
    use pb::DecisionState::{Certified, Decided, Executing};
    matches!(decision.state(), Decided | Certified | Executing)
}

fn decision_leaves(view: &LeavesView, from: u64, to: u64) -> Vec<u64> {
    let mut found = Vec::new();
    leaves::forwards(view, from, to.saturating_sub(from), |index, bytes| {
        if Kind::of_entry(bytes) == Some(Kind::Decision) {
            found.push(index);
        }
        None::<()>
    });
    found
}

/// Sends a decision. Returns whether the watcher is still connected.
async fn send_decision(
    events: &DecisionEvents,
    event: watch_decisions_response::Event,
    next_index: u64,
) -> bool {
    events.send(Ok(WatchDecisionsResponse { event: Some(event), next_index })).await.is_ok()
}

type ProposalEvents = mpsc::Sender<Result<WatchProposalsResponse, Status>>;

/// Sends what matches, then each change. Ends with an error, or when the watcher leaves.
pub(super) async fn proposals(
    context: Context,
    request: WatchProposalsRequest,
    events: ProposalEvents,
) -> Result<(), Status> {
    let wanted = super::parse_optional::<ProposalId>("id", &request.id)?;
    let full = matches!(View::try_from(request.view), Ok(View::Full | View::WithProof));
    let list = ListProposalsRequest { cluster: request.cluster, ..ListProposalsRequest::default() };
    let mut applied = context.handle.applied();
    let mut shown: BTreeMap<String, pb::Proposal> = BTreeMap::new();
    let mut swept = false;
    let mut heard = Instant::now();
    loop {
        applied.borrow_and_update();
        let mut open = context.open_proposals(&list, full).await?;
        open.retain(|proposal| wanted.is_none_or(|id| id.to_string() == proposal.id));
        let mut news: Vec<pb::Proposal> = Vec::new();
        let gone: Vec<String> = shown
            .keys()
            .filter(|id| !open.iter().any(|proposal| proposal.id == **id))
            .cloned()
            .collect();
        for id in gone {
            shown.remove(&id);
            if let Some(ended) = context.ended(&parse("id", &id)?, full).await? {
                news.push(ended);
            }
        }
        for proposal in open {
            if shown.get(&proposal.id) != Some(&proposal) {
                shown.insert(proposal.id.clone(), proposal.clone());
                news.push(proposal);
            }
        }
        if let (false, Some(id)) = (swept, &wanted)
            && news.is_empty()
            && let Some(ended) = context.ended(id, full).await?
        {
            news.push(ended);
        }
        for proposal in news {
            heard = Instant::now();
            let ended = is_ended(&proposal);
            if !send_proposal(&events, ProposalEvent::Proposal(proposal)).await {
                return Ok(());
            }
            // The one that was asked for has ended: nothing more will happen to it.
            if ended && wanted.is_some() {
                return Ok(());
            }
        }
        if !swept || heard.elapsed() >= HEARTBEAT {
            let label = context.label(pb::Consistency::Stale).await?;
            if !send_proposal(&events, ProposalEvent::Heartbeat(label)).await {
                return Ok(());
            }
            (swept, heard) = (true, Instant::now());
        }
        sleep(PAUSE).await;
        let left = HEARTBEAT.saturating_sub(heard.elapsed());
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(left) => {}
            () = events.closed() => return Ok(()),
        }
    }
}

fn is_ended(proposal: &pb::Proposal) -> bool {
    !matches!(
        ProposalState::try_from(proposal.state),
        Ok(ProposalState::Open | ProposalState::Approved | ProposalState::Unspecified)
    )
}

/// Sends a proposal. Returns whether the watcher is still connected.
async fn send_proposal(events: &ProposalEvents, event: ProposalEvent) -> bool {
    events.send(Ok(WatchProposalsResponse { event: Some(event) })).await.is_ok()
}
