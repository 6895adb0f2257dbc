//! Outgoing Raft messages: openraft's network traits over tonic.
//!
//! openraft waits without limit for every call, so each answer has a deadline here, which is longer
//! while a host is slow. Every failure is `Unreachable`, the only error on which openraft backs off
//! at once.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::{Stream, StreamExt, stream};
use metrics::counter;
use openraft::{
    OptionalSend, RaftNetworkFactory,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, Unreachable},
    network::{Backoff, NetBackoff, NetStreamAppend, NetTransferLeader, NetVote, RPCOption},
    raft::{
        AppendEntriesRequest, AppendResult, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use quorate_attest::failpoint::Failpoint;
use quorate_proto::pb::raft::v1::{Message, raft_client::RaftClient};
use quorate_store::{
    PeerNode, TypeConfig,
    codec::{Record, StreamAppendAnswer, TransferLeaderAnswer},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tonic::{Code, Response, Status, transport::Channel};

use super::{heartbeat::Line, piggyback};
use crate::transport::{
    envelope::EnvelopeRefused,
    peers::{Lane, Peers},
};

pub(super) type RpcResult<T> = Result<T, RPCError<TypeConfig>>;
type Answers = BoxStream<'static, RpcResult<AppendResult<TypeConfig>>>;

/// The most refusals in a row that a binary search for the end of a peer's log can cause.
const SEARCH_REFUSALS_MAX: u64 = 64;
/// The pause after each further one. openraft retries at once and without end if a peer has lost
/// entries that it acknowledged.
const REFUSAL_PAUSE: Duration = Duration::from_millis(500);

/// The number of appends that a peer has refused in a row.
#[derive(Default)]
struct Refusals(AtomicU64);

impl Refusals {
    /// Counts one more, and pauses if no search explains so many.
    async fn count(&self) {
        if self.0.fetch_add(1, Ordering::Relaxed) >= SEARCH_REFUSALS_MAX {
            sleep(REFUSAL_PAUSE).await;
        }
    }

    fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// Makes a lane for each purpose and peer.
#[derive(Clone)]
pub(crate) struct Network {
    peers: Peers,
    /// The least time an answer on the log lane may take: more than a heartbeat, because a
    /// follower answers only after its fsync.
    answer_within: Duration,
    /// The size of the decision log.
    leaves: watch::Receiver<u64>,
}

impl Network {
    /// Creates a network over `peers`.
    pub(crate) fn new(peers: Peers, answer_within: Duration, leaves: watch::Receiver<u64>) -> Self {
        Self { peers, answer_within, leaves }
    }

    fn lane(&self, to: u64, lane: Lane) -> PeerLane {
        PeerLane { to, lane, network: self.clone(), line: None, refusals: Arc::default() }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerLane;

    async fn new_client(&mut self, target: u64, _: &PeerNode) -> PeerLane {
        self.lane(target, Lane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _: &PeerNode) -> PeerLane {
        self.lane(target, Lane::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, _: &PeerNode) -> PeerLane {
        self.lane(target, Lane::Snapshot)
    }
}

/// One lane to one peer.
pub(crate) struct PeerLane {
    to: u64,
    lane: Lane,
    network: Network,
    /// Heartbeats only: the stream of the last one.
    pub(super) line: Option<Line>,
    refusals: Arc<Refusals>,
}

impl PeerLane {
    pub(super) fn client(&self) -> RpcResult<RaftClient<Channel>> {
        self.network.peers.check_not_ignored(self.to).map_err(|status| self.failed(status))?;
        self.network.peers.raft(self.to, self.lane).map_err(|error| {
            tracing::error!(peer = self.to, %error, "a coordinator of the charter has no address");
            RPCError::Unreachable(Unreachable::new(&error))
        })
    }

    pub(super) fn seal<R: Record>(&self, record: &R) -> Message {
        self.network.peers.envelopes().seal(self.to, record)
    }

    pub(super) fn destination(&self) -> (&Peers, u64) {
        (&self.network.peers, self.to)
    }

    /// Returns the limit of a heartbeat or a vote. It is twice openraft's `ttl`, because only an
    /// answer that arrives shows how slow a peer is.
    fn limit(&self, ttl: Duration) -> Duration {
        self.network.peers.tempo().stretch(ttl * 2)
    }

    /// One request, one answer.
    async fn call<Q: Record, A: Record, F>(
        &self,
        request: &Q,
        ttl: Duration,
        send: impl FnOnce(RaftClient<Channel>, Message) -> F,
    ) -> RpcResult<A>
    where
        F: Future<Output = Result<Response<Message>, Status>>,
    {
        let sent = send(self.client()?, self.seal(request));
        let answer = within(self.limit(ttl), sent).await?.map_err(|status| self.failed(status))?;
        self.open(answer.into_inner())
    }

    pub(super) fn open<A: Record>(&self, message: Message) -> RpcResult<A> {
        open(&self.network.peers, self.to, &message)
    }

    pub(super) fn failed(&self, status: Status) -> RPCError<TypeConfig> {
        failed(self.to, status)
    }
}

fn open<A: Record>(peers: &Peers, from: u64, message: &Message) -> RpcResult<A> {
    // The stream may be older than the owner's order. An answer with a higher term would depose us.
    peers.check_not_ignored(from).map_err(|status| failed(from, status))?;
    peers.envelopes().open(from, message).map_err(|refused: EnvelopeRefused| {
        // A version clash must be visible and must not become a tight loop.
        let labels = [("peer", from.to_string()), ("reason", refused.label().to_owned())];
        counter!("quorate_raft_messages_refused_total", &labels).increment(1);
        tracing::error!(peer = from, %refused, "a peer's answer is invalid");
        RPCError::Unreachable(Unreachable::new(&refused))
    })
}

async fn within<T>(ttl: Duration, call: impl Future<Output = T>) -> RpcResult<T> {
    timeout(ttl, call).await.map_err(|elapsed| RPCError::Unreachable(Unreachable::new(&elapsed)))
}

/// Maps every failed call to `Unreachable`, so that openraft backs off.
fn failed(peer: u64, status: Status) -> RPCError<TypeConfig> {
    match status.code() {
        // The skew check answers with `Aborted`.
        Code::Unavailable
        | Code::DeadlineExceeded
        | Code::Cancelled
        | Code::Unknown
        | Code::Aborted => RPCError::Unreachable(Unreachable::new(&status)),
        Code::FailedPrecondition
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::InvalidArgument => {
            // Misconfiguration, or a peer of another log: this needs an operator.
            tracing::error!(peer, %status, "a peer refuses our messages");
            RPCError::Unreachable(Unreachable::new(&status))
        }
        Code::Ok
        | Code::NotFound
        | Code::AlreadyExists
        | Code::ResourceExhausted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Internal
        | Code::DataLoss => RPCError::Network(NetworkError::new(&status)),
    }
}

impl NetBackoff<TypeConfig> for PeerLane {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetStreamAppend<TypeConfig> for PeerLane {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // A peer is dialed only once there is something to send.
            let Some(first) = input.next().await else {
                let none: Answers = Box::pin(stream::empty());
                return Ok(none);
            };
            if self.lane == Lane::Heartbeat {
                // openraft's limit for a heartbeat is half of the election timeout.
                let (begun, ttl) = (Instant::now(), option.hard_ttl());
                let limit = self.limit(ttl);
                let answer = within(limit, self.beat(&first, ttl)).await??;
                let (took, lease) = (begun.elapsed(), ttl * 2);
                self.network.peers.tempo().note(took, lease);
                if took >= lease {
                    tracing::warn!(
                        peer = self.to,
                        ?took,
                        "a heartbeat took longer than the leader's lease; if writes fail, give the \
                         coordinators priority or raise raft.election_min_ms and election_max_ms"
                    );
                }
                let answers: Answers = Box::pin(stream::iter([Ok(answer)]));
                return Ok(answers);
            }
            let mut client = self.client()?;
            let sent = Arc::new(AtomicU64::new(0));
            let (envelopes, to) = (self.network.peers.envelopes().clone(), self.to);
            let count = sent.clone();
            let input = stream::iter([first]).chain(input);
            let input = piggyback::commits(input, self.network.leaves.clone());
            let requests = input.map(move |request| {
                count.fetch_add(1, Ordering::Relaxed);
                if !request.entries.is_empty() {
                    Failpoint::EntriesToSend.reach();
                }
                envelopes.seal(to, &request)
            });
            let within_time = self.answer_within(&option);
            let answers = within(within_time, client.stream_append(requests))
                .await?
                .map_err(|status| self.failed(status))?;
            let answers = AnswerStream {
                answers: answers.into_inner(),
                sent,
                answered: 0,
                refusals: Arc::clone(&self.refusals),
                within: within_time,
                peer: self.to,
                network: self.network.clone(),
            };
            let answers: Answers = Box::pin(stream::unfold(Some(answers), AnswerStream::next));
            Ok(answers)
        })
    }
}

impl PeerLane {
    fn answer_within(&self, option: &RPCOption) -> Duration {
        self.network.peers.tempo().stretch(option.hard_ttl().max(self.network.answer_within))
    }
}

/// The answers of an open stream, each with a deadline while one is owed.
struct AnswerStream {
    answers: tonic::Streaming<Message>,
    sent: Arc<AtomicU64>,
    answered: u64,
    refusals: Arc<Refusals>,
    within: Duration,
    peer: u64,
    network: Network,
}

impl AnswerStream {
    async fn next(
        state: Option<Self>,
    ) -> Option<(RpcResult<AppendResult<TypeConfig>>, Option<Self>)> {
        let mut state = state?;
        loop {
            let sent_before = state.sent.load(Ordering::Relaxed);
            match timeout(state.within, state.answers.next()).await {
                Ok(None) => return None,
                Ok(Some(Ok(message))) => {
                    state.answered += 1;
                    let answer =
                        open::<StreamAppendAnswer>(&state.network.peers, state.peer, &message);
                    return match answer {
                        Ok(StreamAppendAnswer(Ok(matching))) => {
                            state.refusals.reset();
                            Some((Ok(Ok(matching)), Some(state)))
                        }
                        // A conflict or a higher vote ends the stream, as openraft expects.
                        Ok(StreamAppendAnswer(Err(refused))) => {
                            state.refusals.count().await;
                            Some((Ok(Err(refused.into())), None))
                        }
                        Err(error) => Some((Err(error), None)),
                    };
                }
                Ok(Some(Err(status))) => {
                    let error = failed(state.peer, status);
                    return Some((Err(error), None));
                }
                // Something sent before this period began is still unanswered after it.
                Err(elapsed) if sent_before > state.answered => {
                    return Some((Err(RPCError::Unreachable(Unreachable::new(&elapsed))), None));
                }
                Err(_) => {}
            }
        }
    }
}

impl NetVote<TypeConfig> for PeerLane {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let begun = Instant::now();
        let answer: VoteResponse<TypeConfig> = self
            .call(&request, option.hard_ttl(), |mut client, message| async move {
                client.vote(message).await
            })
            .await?;
        if answer.vote_granted {
            // A voter fsyncs before it answers, so this shows a slow disk before anyone leads.
            self.network.peers.tempo().note(begun.elapsed(), option.hard_ttl());
            self.network.peers.note_vote(self.to, request.vote.leader_id().term);
        }
        Ok(answer)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.call(&request, option.hard_ttl(), |mut client, message| async move {
            client.pre_vote(message).await
        })
        .await
    }
}

impl NetTransferLeader<TypeConfig> for PeerLane {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        let TransferLeaderAnswer(answer) = self
            .call(&request, option.hard_ttl(), |mut client, message| async move {
                client.transfer_leader(message).await
            })
            .await?;
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_leader_searches_without_a_pause_and_slows_down_for_a_rolled_back_follower() {
        let refusals = Refusals::default();
        for (count, paused_seconds) in [(64, 0), (84, 10), (64, 0)] {
            let began = Instant::now();
            for _ in 0..count {
                refusals.count().await;
            }
            assert_eq!(began.elapsed(), Duration::from_secs(paused_seconds));
            refusals.reset();
        }
    }
}
