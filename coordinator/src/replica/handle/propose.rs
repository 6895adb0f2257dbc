//! Writes: appended here if this replica leads, or else forwarded once to the leader.
//!
//! An unknown outcome is reported as unknown, never as failed. A retry with the same request id has
//! at most one effect.

use std::time::Duration;

use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};
use prost::bytes::Bytes;
use quorate_attest::failpoint::Failpoint;
use quorate_attest::id::{Digest, KeyName};
use quorate_core::{Body, Command, Outcome, Rejection, Request};
use quorate_platform::pace;
use quorate_proto::pb::raft::v1::{ProposeRequest, ProposeResponse};
use quorate_store::{Answer, LogId, Proposed, Reply, TypeConfig};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

use super::Handle;
use crate::{
    admission::{
        self, Verifiers,
        permits::{Flow, Priority},
    },
    replica::{error, forwarded, raft::roster},
    transport::{envelope::CODEC, peers::Lane},
};

/// A write has to be answered within this time, all hops together; below the server's own limit.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_millis(4_500);
/// The longest wait for this replica to apply a forwarded write.
const CATCH_UP: Duration = Duration::from_secs(1);

/// A command body with its caller.
#[derive(Debug, Clone)]
pub struct Submission {
    /// The operation.
    pub body: Body,
    /// The authenticated caller; `None` for the coordinator itself.
    pub caller: Option<KeyName>,
    /// The caller's id for this request, for deduplication inside the state machine.
    pub request_id: Option<[u8; 16]>,
}

impl Submission {
    /// Creates a submission by this coordinator itself.
    pub fn internally(body: Body) -> Self {
        Self { body, caller: None, request_id: None }
    }

    fn request(&self) -> Option<Request> {
        let (id, caller) = (self.request_id?, self.caller.clone()?);
        Some(Request { id, caller, digest: body_digest(&self.body) })
    }
}

/// Returns the body's digest, which detects a reused request id.
fn body_digest(body: &Body) -> Digest {
    Digest::of(&encode_body(body))
}

fn encode_body(body: &Body) -> Vec<u8> {
    // Writing into memory cannot fail; an empty digest would only refuse a repeated id.
    borsh::to_vec(body).unwrap_or_default()
}

/// A write that was committed and applied.
#[derive(Debug, Clone)]
pub struct Written {
    /// The state machine's answer.
    pub outcome: Result<Outcome, Rejection>,
    /// The leaves it added, as indexes.
    pub leaves: std::ops::Range<u64>,
    /// Its entry.
    pub term: u64,
    /// Its log index.
    pub index: u64,
}

/// The reason why a write got no answer from the state machine.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub enum ProposeError {
    /// The leader could not be reached. Nothing was appended.
    #[error("coordinator {leader} leads, and this one could not reach it: {why}")]
    NotLeader { leader: u64, why: String },
    /// There is no leader with a majority. Nothing was appended.
    #[error("no coordinator leads with a majority")]
    NoQuorum,
    /// This leader's clock is so far ahead that a majority would refuse the entry. Nothing was
    /// appended, and another leader will be elected.
    #[error("this coordinator leads, and its clock is more than 2 s ahead of a majority's")]
    ClockAhead,
    /// Appended, but whether it will be committed is not known.
    #[error("whether the request took effect is not known: {why}")]
    OutcomeUnknown { why: String },
    /// The command is larger than an entry may be. Nothing was appended.
    #[error(transparent)]
    TooLarge(#[from] quorate_store::CommandTooLarge),
    #[error("this replica has stopped: {fault}")]
    Faulted { fault: String },
    /// The leader refused the forwarded call with a status of its own.
    #[error("the leader refused: {0}")]
    Leader(Box<Status>),
}

impl Handle {
    /// Submits a command through the Raft log and returns its result.
    pub async fn propose(&self, asked: Submission) -> Result<Written, ProposeError> {
        let deadline = Instant::now() + pace::extend(WRITE_TIMEOUT);
        let is_amendment = matches!(asked.body, Body::Amend(_));
        let written = match self.write_here(&asked, deadline).await {
            Err(WriteError::ForwardTo(leader)) => self.forward(leader, asked, deadline).await,
            Err(WriteError::Refused(error)) => Err(error),
            Ok(written) => Ok(written),
        };
        // A removal takes effect before it is acknowledged.
        if is_amendment {
            self.refresh_in_force();
        }
        written
    }

    /// Appends on this replica, which has to lead.
    async fn write_here(
        &self,
        asked: &Submission,
        deadline: Instant,
    ) -> Result<Written, WriteError> {
        if let Some(fault) = self.faulted() {
            return Err(ProposeError::Faulted { fault }.into());
        }
        // A follower would stamp and encode for nothing.
        match self.leader() {
            Some(leader) if leader == self.own() => {}
            Some(leader) => return Err(WriteError::ForwardTo(leader)),
            None => return Err(ProposeError::NoQuorum.into()),
        }
        let request = asked.request();
        if let Some(answered) = self.answer_without_entry(asked, request.as_ref()).await {
            return Ok(answered);
        }
        let response = loop {
            let proposed = self.stamped(&asked.body, request.as_ref())?;
            Failpoint::CommandAsked.reach();
            let written = timeout_at(deadline, self.inner.batches.write(proposed))
                .await
                .map_err(|_| ProposeError::OutcomeUnknown { why: "no answer in time".to_owned() })?
                .ok_or_else(|| ProposeError::Faulted {
                    fault: self.faulted().unwrap_or_else(|| "Raft has stopped".to_owned()),
                })?;
            // Nothing was appended then, and a slow leader's lease lapses between two heartbeats.
            let has_lapsed = written.as_ref().is_err_and(is_lease_expired);
            if !has_lapsed || !Box::pin(self.is_confirmed_again(deadline)).await {
                break written.map_err(refused)?;
            }
        };
        Failpoint::CommandApplied.reach();
        answer(response.response, response.log_id)
    }

    /// Makes a command with the present time and rules version.
    fn stamped(&self, body: &Body, request: Option<&Request>) -> Result<Proposed, ProposeError> {
        let version = self
            .machine(|machine| machine.state().versions().in_force())
            .map_err(|error| ProposeError::Faulted { fault: error.to_string() })?;
        let time = self.stamp().ok_or(ProposeError::ClockAhead)?;
        let command = Command { version, time, request: request.cloned(), body: body.clone() };
        Proposed::new(command).map_err(ProposeError::TooLarge)
    }

    /// Answers a rejected or repeated command without a Raft entry, so that bad input leaves no
    /// trace. A quorum first confirms that this replica leads.
    async fn answer_without_entry(
        &self,
        asked: &Submission,
        request: Option<&Request>,
    ) -> Option<Written> {
        asked.caller.as_ref()?;
        // Evaluated twice, so that only commands without an entry wait for the quorum.
        let _provisional = self.consider(&asked.body, request)?;
        self.current().await.ok()?;
        let outcome = self.consider(&asked.body, request)?;
        let view = self.raft_view();
        Some(Written { outcome, leaves: 0..0, term: view.term, index: view.applied_index })
    }

    /// Returns the answer to a command that is not worth an entry.
    fn consider(
        &self,
        body: &Body,
        request: Option<&Request>,
    ) -> Option<Result<Outcome, Rejection>> {
        let now = self.clock().now();
        let considered = self.machine(|machine| {
            if let Some(answered) = request.and_then(|request| machine.answered(request)) {
                return Some(answered);
            }
            // Before the first charter every command is rejected, which says nothing about this
            // one.
            machine.state().ledger()?;
            if machine.is_new_vote(body) {
                return None;
            }
            let considered = machine.consider(now, body);
            // Our clock may be wrong, so a rejection must also hold at log time.
            let is_worth = considered.is_worth_an_entry()
                || machine.consider(machine.state().time(), body).is_worth_an_entry();
            (!is_worth).then_some(considered.outcome)
        });
        considered.ok().flatten()
    }

    async fn forward(
        &self,
        leader: u64,
        asked: Submission,
        deadline: Instant,
    ) -> Result<Written, ProposeError> {
        let not_leader = |why: String| ProposeError::NotLeader { leader, why };
        let mut client =
            self.peers().raft(leader, Lane::Call).map_err(|error| not_leader(error.to_string()))?;
        let request = ProposeRequest {
            envelope: Some(self.peers().envelopes().envelope(leader)),
            codec: CODEC,
            body: Bytes::from(encode_body(&asked.body)),
            caller: asked.caller.map(|name| name.to_string()).unwrap_or_default(),
            request_id: Bytes::from(asked.request_id.map(Vec::from).unwrap_or_default()),
        };
        Failpoint::CommandForwarded.reach();
        let response = timeout_at(deadline, client.propose(request))
            .await
            .map_err(|_| ProposeError::OutcomeUnknown { why: "no answer in time".to_owned() })?
            .map_err(|status| {
                if roster::is_refusal(&status) {
                    return not_leader(status.message().to_owned());
                }
                forward_failed(status)
            })?
            .into_inner();
        Failpoint::CommandAnswered.reach();
        let (outcome, start, end): (Result<Outcome, Rejection>, u64, u64) =
            borsh::from_slice(&response.reply).map_err(|error| ProposeError::OutcomeUnknown {
                why: format!("the leader's reply does not decode: {error}"),
            })?;
        let written =
            Written { outcome, leaves: start..end, term: response.term, index: response.index };
        self.applied_here(written.index).await;
        Ok(written)
    }

    /// Waits briefly until this replica has applied `index`, so that a client reads its own write.
    /// Not needed for safety: linearizable reads check for themselves.
    async fn applied_here(&self, index: u64) {
        let wait = self.raft().wait(Some(pace::extend(CATCH_UP)));
        if wait.applied_index_at_least(Some(index), "forwarded write").await.is_err() {
            tracing::debug!(index, "this replica trails what it forwarded");
        }
    }

    /// Handles a forwarded command on the leader. It is verified again, because the peer may be
    /// Byzantine, and never forwarded further.
    pub(crate) async fn forwarded(
        &self,
        peer: u64,
        request: ProposeRequest,
        verifiers: &Verifiers,
    ) -> Result<ProposeResponse, Status> {
        let malformed = |what: &str| {
            Status::invalid_argument(format!("{what} of coordinator {peer} is malformed"))
        };
        let body: Body = borsh::from_slice(&request.body).map_err(|_| malformed("a command"))?;
        let caller: Option<KeyName> = match request.caller.as_str() {
            "" => None,
            name => Some(name.parse().map_err(|_| malformed("the caller"))?),
        };
        let request_id = match request.request_id.len() {
            0 => None,
            _ => Some(<[u8; 16]>::try_from(&*request.request_id).map_err(|_| malformed("the id"))?),
        };
        let flow = Flow { lane: lane(&body), priority: priority(&body), caller: caller.clone() };
        let place = self.places().enter(flow).await.map_err(|refused| Status::from(*refused))?;
        let body = forwarded::verify(self, verifiers, peer, caller.as_ref(), body).await?;
        let asked = Submission { body, caller, request_id };
        let written = self.write_here(&asked, Instant::now() + pace::extend(WRITE_TIMEOUT)).await;
        place.leave(written.is_ok());
        if matches!(asked.body, Body::Amend(_)) {
            self.refresh_in_force();
        }
        let written = written.map_err(|error| match error {
            WriteError::ForwardTo(leader) => {
                let why = "it was forwarded to a coordinator that does not lead".to_owned();
                error::propose_status(ProposeError::NotLeader { leader, why }, self)
            }
            WriteError::Refused(error) => error::propose_status(error, self),
        })?;
        let reply = borsh::to_vec(&(written.outcome, written.leaves.start, written.leaves.end));
        let reply = reply.map_err(|error| Status::internal(error.to_string()))?;
        Ok(ProposeResponse {
            codec: CODEC,
            reply: Bytes::from(reply),
            term: written.term,
            index: written.index,
        })
    }
}

/// Returns the priority that the command would have had if sent here directly.
fn priority(body: &Body) -> Priority {
    if matches!(body, Body::Claim(_) | Body::Veto(_)) {
        Priority::Urgent
    } else if matches!(body, Body::Open(_) | Body::Vote(_)) {
        Priority::Decision
    } else {
        Priority::Routine
    }
}

/// Returns the lane that the command would have taken if sent here directly.
fn lane(body: &Body) -> admission::Lane {
    use admission::Lane;
    match body {
        Body::Observe(_)
        | Body::Claim(_)
        | Body::Report(_)
        | Body::Preflight(_)
        | Body::Position(_) => Lane::Agents,
        Body::Open(_)
        | Body::Vote(_)
        | Body::Veto(_)
        | Body::Override(_)
        | Body::Act(_)
        | Body::Pause(_)
        | Body::Amend(_)
        | Body::Notify(_)
        | Body::Continue { .. } => Lane::Texts,
        // Coordinators submit these for themselves.
        Body::Found(_)
        | Body::Refuse(_)
        | Body::Support { .. }
        | Body::Tick
        | Body::Cancel { .. } => Lane::Free,
    }
}

/// The reason why a local append failed.
enum WriteError {
    ForwardTo(u64),
    Refused(ProposeError),
}

impl From<ProposeError> for WriteError {
    fn from(error: ProposeError) -> Self {
        Self::Refused(error)
    }
}

/// Maps the status of a failed call to the leader.
fn forward_failed(status: Status) -> ProposeError {
    use Code::{Cancelled, DeadlineExceeded, Unavailable, Unknown};
    let is_ours = !status.details().is_empty();
    // The call may have arrived before the connection broke.
    if !is_ours && matches!(status.code(), Unavailable | Unknown | Cancelled | DeadlineExceeded) {
        return ProposeError::OutcomeUnknown { why: status.message().to_owned() };
    }
    ProposeError::Leader(Box::new(status))
}

fn is_lease_expired(error: &ClientWriteError<TypeConfig>) -> bool {
    matches!(error, ClientWriteError::ForwardToLeader(to) if to.reason == ForwardReason::LeaseExpired)
}

/// Maps openraft's write errors.
fn refused(error: ClientWriteError<TypeConfig>) -> WriteError {
    match error {
        ClientWriteError::ForwardToLeader(ForwardToLeader { leader_id: Some(leader), .. }) => {
            WriteError::ForwardTo(leader)
        }
        // No leader known, or a leader whose lease ran out.
        ClientWriteError::ForwardToLeader(ForwardToLeader { leader_id: None, .. }) => {
            ProposeError::NoQuorum.into()
        }
        ClientWriteError::LogEntryDiscarded(_) => {
            let why = "the leader changed while it was being replicated".to_owned();
            ProposeError::OutcomeUnknown { why }.into()
        }
        // Neither is an answer to a command of ours.
        ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_) => {
            ProposeError::OutcomeUnknown { why: error.to_string() }.into()
        }
    }
}

fn answer(reply: Reply, log_id: LogId) -> Result<Written, WriteError> {
    match reply {
        Reply::Answer(answer) => {
            let Answer { outcome, leaves } = *answer;
            Ok(Written { outcome, leaves, term: log_id.leader_id.term, index: log_id.index })
        }
        Reply::Nothing => {
            let why = "a command was answered as a blank entry".to_owned();
            Err(ProposeError::OutcomeUnknown { why }.into())
        }
    }
}
