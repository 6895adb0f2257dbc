//! The task of a watch, one per caller, and the watch of proposals.
//!
//! That watch starts with the current proposals, so its connection can be closed at any time.

use std::{collections::BTreeMap, time::Duration};

use quorate_attest::id::ProposalId;
use quorate_proto::pb::v1::{
    self as pb, ListProposalsRequest, ProposalState, View, WatchProposalsRequest,
    WatchProposalsResponse, watch_proposals_response::Event as ProposalEvent,
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::{Context, log::known_view, parse};
use crate::admission::Watching;

/// Without news a watch sends a heartbeat.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(10);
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

type ProposalEvents = mpsc::Sender<Result<WatchProposalsResponse, Status>>;

/// Sends what matches, then each change. Ends with an error, or when the watcher leaves.
pub(super) async fn proposals(
    context: Context,
    request: WatchProposalsRequest,
    events: ProposalEvents,
) -> Result<(), Status> {
    let wanted = super::parse_optional::<ProposalId>("id", &request.id)?;
    let full = known_view(request.view, View::Basic)? != View::Basic;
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
        // A coordinator that was behind may have applied its opening and its end between two looks.
        if let Some(id) = wanted.as_ref().filter(|_| !swept || heard.elapsed() >= HEARTBEAT)
            && news.is_empty()
            && shown.is_empty()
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
