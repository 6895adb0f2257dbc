//! Incoming Raft messages, each validated before openraft sees it.
//!
//! The charter must authorize the sender (`roster`), and this host's owner must not ignore it. The
//! envelope must match this coordinator, the sender's certificate and this log's origin, which fences
//! a recovered cluster from its old peers.
//!
//! The codec bounds numbers, and no entry may be dated in the future. A stream ends at its
//! first bad message, since skipping one would shift all later answers.

use std::{pin::Pin, time::Duration};

use futures::{Stream, StreamExt, stream};
use metrics::counter;
use openraft::{
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest},
};
use quorate_attest::failpoint::Failpoint;
use quorate_proto::pb::raft::v1::Envelope;
use quorate_proto::{
    error_code::ErrorCode,
    pb::raft::v1::{Message, ProposeRequest, ProposeResponse, SnapshotPart, raft_server},
    problem::Problem,
};
use quorate_store::{
    SnapshotReceiver, TypeConfig, Vote,
    codec::{ReadLogId, Record, StreamAppendAnswer, TransferLeaderAnswer},
};
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};
use tonic::{Request, Response, Status, Streaming};

use super::skew_check::SkewCheck;
use crate::transport::envelope::EnvelopeRefused;
use crate::{
    admission::{Connection, Verifiers},
    replica::handle::Handle,
};

/// How long a vote that claims a leadership transfer may overtake the leader's own announcement.
const TRANSFER_OVERTAKES: Duration = Duration::from_millis(50);

/// Ten elections a second for thirteen years.
const TERMS_AHEAD_MAX: u64 = 1 << 32;

/// The Raft service of one coordinator.
#[derive(Clone)]
pub(crate) struct RaftServer {
    handle: Handle,
    skew_check: SkewCheck,
    receiver: SnapshotReceiver,
    /// False until peers have confirmed that this disk was not rolled back.
    gate: watch::Receiver<bool>,
    /// The leader's vote and the target of its announced transfer. Without one, its lease applies.
    transfer: watch::Sender<Option<(Vote, u64)>>,
    verifiers: Verifiers,
}

impl RaftServer {
    /// Serves the replica behind `handle`.
    pub(crate) fn new(
        handle: Handle,
        skew_check: SkewCheck,
        receiver: SnapshotReceiver,
        gate: watch::Receiver<bool>,
        verifiers: Verifiers,
    ) -> Self {
        Self { handle, skew_check, receiver, gate, transfer: watch::Sender::new(None), verifiers }
    }

    /// Returns the calling coordinator if it may campaign and lead.
    fn leading_peer<T>(&self, request: &Request<T>) -> Result<u64, Status> {
        let peer = self.peer(request)?;
        self.authorize_leader(peer).map(|()| peer)
    }

    pub(super) fn authorize_leader(&self, peer: u64) -> Result<(), Status> {
        self.handle.peers().check_not_ignored(peer)?;
        self.handle.authorize_leader(peer)
    }

    /// Returns the calling coordinator, identified by its certificate.
    fn peer<T>(&self, request: &Request<T>) -> Result<u64, Status> {
        if !*self.gate.borrow() {
            return Err(Status::unavailable("this replica does not take part yet"));
        }
        let peer = peer_of(request, &self.handle)?;
        self.handle.peers().check_not_ignored(peer).map(|()| peer)
    }

    pub(super) fn open<R: Record>(&self, peer: u64, message: &Message) -> Result<R, Status> {
        self.handle
            .peers()
            .envelopes()
            .open(peer, message)
            .map_err(|refused| refuse(peer, &refused))
    }

    /// Refuses a term that elections cannot have reached. Terms never decrease, so one such message
    /// could end elections for good, even after its sender was removed.
    pub(super) fn check_term(&self, peer: u64, have: u64) -> Result<(), Status> {
        let own = self.raft().metrics().borrow_watched().current_term;
        if have.saturating_sub(own) <= TERMS_AHEAD_MAX {
            return Ok(());
        }
        Err(refuse(peer, &EnvelopeRefused::Term { have, own }))
    }

    pub(super) fn seal<R: Record>(&self, peer: u64, record: &R) -> Message {
        self.handle.peers().envelopes().seal(peer, record)
    }

    fn answer<R: Record>(&self, peer: u64, record: &R) -> Response<Message> {
        Response::new(self.seal(peer, record))
    }

    pub(super) fn raft(&self) -> &super::Raft {
        self.handle.raft()
    }

    pub(super) fn receiver(&self) -> &SnapshotReceiver {
        &self.receiver
    }

    /// Replaces a candidate's claim of a transfer by the vote of the leader that announced it, or
    /// clears the claim. openraft overrides only that leader's lease.
    async fn check_transfer(&self, request: &mut VoteRequest<TypeConfig>, peer: u64) {
        if request.leadership_transfer_from.take().is_none() {
            return;
        }
        // A target campaigns in the next term. An older announcement must not end the wait.
        let Some(term) = request.vote.leader_id().term.checked_sub(1) else { return };
        // The leader gets no announcement, and its vote is needed while a follower is down.
        if self.handle.has_resigned_to(peer, term) {
            request.leadership_transfer_from = Some(Vote::new_committed(term, self.handle.own()));
            return;
        }
        let announced = |transfer: &Option<(Vote, u64)>| {
            transfer
                .is_some_and(|(leader, target)| target == peer && term == leader.leader_id().term)
        };
        let mut transfer = self.transfer.subscribe();
        let limit = self.handle.peers().tempo().stretch(TRANSFER_OVERTAKES);
        if let Ok(Ok(announcement)) = timeout(limit, transfer.wait_for(announced)).await {
            request.leadership_transfer_from = announcement.map(|(leader, _)| leader);
        }
    }
}

/// Returns the coordinator that sent `request`, if it is in the charter or is leaving it.
pub(crate) fn peer_of<T>(request: &Request<T>, handle: &Handle) -> Result<u64, Status> {
    let peer = certified_peer(request, handle)?;
    handle.authorize_peer(peer).map(|()| peer)
}

/// Returns the coordinator that the TLS certificate names. It may have been removed since.
pub(crate) fn certified_peer<T>(request: &Request<T>, handle: &Handle) -> Result<u64, Status> {
    request
        .extensions()
        .get::<Connection>()
        .and_then(|connection| connection.caller.coordinator(handle.network()))
        .ok_or_else(|| {
            Status::permission_denied("only coordinators of this network may use this service")
        })
}

/// Refuses a message of `peer` whose envelope is missing or wrong.
pub(crate) fn check_envelope(
    handle: &Handle,
    peer: u64,
    envelope: Option<&Envelope>,
) -> Result<(), Status> {
    handle.peers().envelopes().check_envelope(peer, envelope).map_err(|no| refuse(peer, &no))
}

/// Counts a refused envelope, so that misconfiguration is visible, and returns its status.
pub(crate) fn refuse(peer: u64, refused: &EnvelopeRefused) -> Status {
    let labels = [("peer", peer.to_string()), ("reason", refused.label().to_owned())];
    counter!("quorate_raft_messages_refused_total", &labels).increment(1);
    tracing::warn!(peer, %refused, "a peer's message is refused");
    let problem = |code| Problem::new(code, refused.to_string());
    match refused {
        EnvelopeRefused::From { want, .. } => problem(ErrorCode::NotYours).with("owner", want),
        EnvelopeRefused::Origin { have, want } => {
            problem(ErrorCode::WrongOrigin).with("have", have).with("want", want)
        }
        EnvelopeRefused::Missing
        | EnvelopeRefused::To { .. }
        | EnvelopeRefused::Codec { .. }
        | EnvelopeRefused::Term { .. }
        | EnvelopeRefused::Body(_) => problem(ErrorCode::Malformed).with("field", refused.label()),
    }
    .into()
}

fn fatal(error: &dyn std::fmt::Display) -> Status {
    Status::unavailable(format!("this replica has stopped: {error}"))
}

type Messages = Pin<Box<dyn Stream<Item = Result<Message, Status>> + Send>>;

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl raft_server::Raft for RaftServer {
    type StreamAppendStream = Messages;

    async fn stream_append(
        &self,
        request: Request<Streaming<Message>>,
    ) -> Result<Response<Messages>, Status> {
        let peer = self.leading_peer(&request)?;
        let (bad, first_bad) = oneshot::channel();
        let incoming = MessageStream {
            messages: request.into_inner(),
            peer,
            server: self.clone(),
            bad: Some(bad),
        };
        let requests = stream::unfold(incoming, MessageStream::next);
        let envelopes = self.handle.peers().envelopes().clone();
        let answers = self.handle.raft().stream_append(requests).map(move |answer| match answer {
            // The wire has no room for a conflict's hint, so the leader searches without one.
            Ok(answer) => Ok(envelopes.seal(peer, &StreamAppendAnswer(answer.map_err(Into::into)))),
            Err(stopped) => Err(fatal(&stopped)),
        });
        // The error comes after the answers to all earlier messages.
        let ending = stream::once(first_bad).filter_map(async |bad| bad.ok().map(Err));
        Ok(Response::new(Box::pin(answers.chain(ending))))
    }

    async fn vote(&self, request: Request<Message>) -> Result<Response<Message>, Status> {
        let peer = self.leading_peer(&request)?;
        let mut vote: VoteRequest<TypeConfig> = self.open(peer, request.get_ref())?;
        if vote.vote.leader_id().voted_for != peer {
            return Err(Status::permission_denied(
                "a coordinator may request votes only for itself",
            ));
        }
        self.check_term(peer, vote.vote.leader_id().term)?;
        self.check_transfer(&mut vote, peer).await;
        let answer = self.handle.raft().vote(vote).await.map_err(|stopped| fatal(&stopped))?;
        Ok(self.answer(peer, &answer))
    }

    async fn pre_vote(&self, request: Request<Message>) -> Result<Response<Message>, Status> {
        let peer = self.leading_peer(&request)?;
        let mut vote: VoteRequest<TypeConfig> = self.open(peer, request.get_ref())?;
        vote.leadership_transfer_from = None;
        self.check_term(peer, vote.vote.leader_id().term)?;
        if self.handle.awaits_slow_leader(peer) {
            return Err(Status::unavailable("this coordinator still waits for its slow leader"));
        }
        let answer = self.handle.raft().pre_vote(vote).await.map_err(|stopped| fatal(&stopped))?;
        Ok(self.answer(peer, &answer))
    }

    async fn transfer_leader(
        &self,
        request: Request<Message>,
    ) -> Result<Response<Message>, Status> {
        let peer = self.peer(&request)?;
        // A leader that was just removed hands over.
        if self.handle.leader() != Some(peer) {
            self.authorize_leader(peer)?;
        }
        let transfer: TransferLeaderRequest<TypeConfig> = self.open(peer, request.get_ref())?;
        let leader = transfer.from_leader();
        if !leader.is_committed() || leader.leader_id().voted_for != peer {
            return Err(Status::permission_denied(
                "only the current leader may transfer leadership",
            ));
        }
        self.check_term(peer, leader.leader_id().term)?;
        self.transfer.send_replace(Some((*leader, *transfer.to_node_id())));
        let answer =
            self.handle.raft().handle_transfer_leader(transfer).await.map_err(|e| fatal(&e))?;
        Ok(self.answer(peer, &TransferLeaderAnswer(answer)))
    }

    type SnapshotStream = super::snapshot::Answers;

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotPart>>,
    ) -> Result<Response<super::snapshot::Answers>, Status> {
        let peer = self.leading_peer(&request)?;
        let answers = super::snapshot::receive(self.clone(), peer, request.into_inner()).await?;
        Ok(Response::new(answers))
    }

    async fn read_index(&self, request: Request<Message>) -> Result<Response<Message>, Status> {
        let peer = self.peer(&request)?;
        self.handle
            .peers()
            .envelopes()
            .check_message(peer, request.get_ref())
            .map_err(|refused| refuse(peer, &refused))?;
        let read_log_id: ReadLogId = self.handle.leader_read_index().await?;
        Ok(self.answer(peer, &read_log_id))
    }

    async fn propose(
        &self,
        request: Request<ProposeRequest>,
    ) -> Result<Response<ProposeResponse>, Status> {
        let peer = self.peer(&request)?;
        self.handle.authorize_listed(peer)?;
        let request = request.into_inner();
        let envelopes = self.handle.peers().envelopes();
        envelopes
            .check_envelope(peer, request.envelope.as_ref())
            .and_then(|()| envelopes.check_codec(request.codec))
            .map_err(|refused| refuse(peer, &refused))?;
        Ok(Response::new(self.handle.forwarded(peer, request, &self.verifiers).await?))
    }
}

/// The messages of one stream, until the first bad one.
struct MessageStream {
    messages: Streaming<Message>,
    peer: u64,
    server: RaftServer,
    bad: Option<oneshot::Sender<Status>>,
}

impl MessageStream {
    async fn next(mut self) -> Option<(AppendEntriesRequest<TypeConfig>, Self)> {
        let status = match self.messages.next().await? {
            Ok(message) => match self.check(&message) {
                Ok(request) => return Some((request, self)),
                Err(status) => status,
            },
            Err(status) => status,
        };
        if let Some(bad) = self.bad.take() {
            // The caller may have gone.
            drop(bad.send(status));
        }
        None
    }

    fn check(&self, message: &Message) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
        // The stream may be older than the amendment that removed its sender.
        self.server.authorize_leader(self.peer)?;
        let request: AppendEntriesRequest<TypeConfig> = self.server.open(self.peer, message)?;
        if request.vote.leader_id().voted_for != self.peer {
            return Err(Status::permission_denied("the leader in the message is not its sender"));
        }
        self.server.check_term(self.peer, request.vote.leader_id().term)?;
        let applied = self.server.handle.applied_index();
        let last = self.server.handle.raft().data_metrics().borrow_watched().last_log;
        // Raft replaces neither a committed entry nor one of the same term.
        let holds = |id: &quorate_store::LogId| {
            id.index <= applied
                || last.is_some_and(|last| id.leader_id == last.leader_id && id.index <= last.index)
        };
        self.server.skew_check.admit_new(&request, holds).map_err(|ahead| {
            counter!("quorate_raft_clock_refusals_total", "peer" => self.peer.to_string())
                .increment(1);
            Status::aborted(ahead.to_string())
        })?;
        let follows = self.server.handle.follows(&request.vote);
        if follows {
            self.server.handle.note_gap(self.peer);
        }
        self.server.handle.hear(self.peer);
        if follows {
            self.server.skew_check.note(&request);
            self.server.handle.hear_commit(request.leader_commit.map_or(0, |log_id| log_id.index));
        }
        if !request.entries.is_empty() {
            Failpoint::EntriesArrived.reach();
        }
        Ok(request)
    }
}
