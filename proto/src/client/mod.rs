//! The client of `quorate.v1`, which follows the leader and retries with backoff.
//!
//! Every write carries a request id that the state machine deduplicates, so a call with an unknown
//! outcome is safely retried, at any coordinator, until its deadline. Reads are always retried. A
//! refusal is returned at once, unless it is local to one coordinator; then the others are tried
//! first. A client [with a roll call](Client::with_roll_call) first asks all coordinators at once.

mod channel;
mod check_ins;
mod deadline;
mod directory;
mod error;
mod evidence;
mod exclude;
mod executors;
mod hosts;
mod mailbox;
mod methods;
mod nodes;
mod notifications;
mod retries;
mod roll;
mod roll_call;
mod round;
mod sender;
mod watch;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

pub use channel::{
    BadAddress, ChannelOptions, Dial, DialError, Dialing, Endpoint, Io, REMEMBER_GIVEN_UP,
    Transport, WrongPeer, channel, tcp,
};
pub use check_ins::CheckIns;
pub use directory::Directory;
pub use error::{Attempt, AttemptCause, Attempts, CallError};
pub use mailbox::{RENEWAL_TOPIC, grant_topic, late_vote_topic};
pub use methods::{Answer, request_id};
pub use nodes::ADDED_MAX;
pub use roll_call::ACCEPT_WITHIN;
pub use watch::{DecisionWatch, LogWatch, ProposalWatch, Watch, Watched};

use nodes::{Node, Nodes};
use retries::Retries;

use quorate_platform::resolve;

/// Largest answer that is decoded, in bytes.
pub const DECODE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A call waits up to this many times its deadline for the first name lookup, before the deadline starts.
const LOOKUP_DEADLINES: u32 = 3;

/// The time that a removed coordinator gets when all are called.
const REMOVED_DEADLINE: Duration = Duration::from_secs(1);

/// Timeouts of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientOptions {
    /// One call with all its attempts.
    pub deadline: Duration,
    /// One attempt.
    pub attempt_timeout: Duration,
    /// The minimum time left for a retry. A shorter one would end with an unknown outcome and hide
    /// the previous error.
    pub attempt_min: Duration,
    /// First pause between attempts; it doubles, with jitter.
    pub backoff_min: Duration,
    /// Longest pause.
    pub backoff_max: Duration,
    /// The connections.
    pub channel: ChannelOptions,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            deadline: Duration::from_secs(10),
            attempt_timeout: Duration::from_secs(5),
            attempt_min: Duration::from_millis(250),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(1),
            channel: ChannelOptions::default(),
        }
    }
}

/// The recipient of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// The leader, or a coordinator that forwards to it.
    Leader,
    /// Any coordinator, for stale reads.
    Any,
    /// This coordinator alone, by Raft node id.
    Only(u64),
}

/// A client of one deployment. Cheap to clone; clones share connections and the known leader.
#[derive(Clone)]
pub struct Client {
    nodes: Arc<Nodes>,
    /// Position of the coordinator that answered last.
    preferred: Arc<AtomicUsize>,
    options: ClientOptions,
    observer: Option<directory::Observer>,
    /// The coordinators that were reported as removed.
    removed: Arc<[u64]>,
    roll_call: Option<Arc<roll_call::Questions>>,
    /// Whether calls give up on the coordinators that the roll call finds silent.
    only_reads: bool,
}

impl Client {
    /// Creates a client for `endpoints`, which should list all coordinators. It starts the name
    /// lookups but does not connect yet.
    ///
    /// # Errors
    /// There is no address, or one is not `host:port`.
    pub fn new(
        endpoints: impl IntoIterator<Item = Endpoint>,
        transport: &Transport,
        options: ClientOptions,
    ) -> Result<Self, BadAddress> {
        let client = Self::with_dial(endpoints, transport, options, &tcp())?;
        client.endpoints().for_each(|endpoint| resolve::prefetch(&endpoint.address));
        Ok(client)
    }

    /// Like [`Client::new`], with a custom transport.
    pub fn with_dial(
        endpoints: impl IntoIterator<Item = Endpoint>,
        transport: &Transport,
        options: ClientOptions,
        dial: &Dial,
    ) -> Result<Self, BadAddress> {
        let nodes = Nodes::new(endpoints.into_iter().collect(), transport, options.channel, dial)?;
        Ok(Self {
            nodes: Arc::new(nodes),
            preferred: Arc::default(),
            options,
            observer: None,
            removed: Arc::default(),
            roll_call: None,
            only_reads: false,
        })
    }

    /// Sets the deadline of each call.
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.options.deadline = deadline;
        self
    }

    /// Returns the coordinators it knows.
    pub fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.nodes.iter().map(|node| &node.endpoint)
    }

    /// Retries a call until it succeeds, is finally refused, or the deadline passes. `request_id`
    /// is reported with an unknown outcome, and is empty for reads.
    pub async fn call<T, R, F, Fut>(
        &self,
        route: Route,
        request_id: &str,
        message: T,
        send: F,
    ) -> Result<R, CallError>
    where
        T: Clone,
        F: Fn(Channel, Request<T>) -> Fut,
        Fut: Future<Output = Result<Response<R>, Status>>,
    {
        self.resolved().await;
        let mut retries = Retries::new(self, route, request_id)?;
        loop {
            if self.roll_call.is_some() {
                retries.consult_roll().await?;
            }
            let (channel, limit) = retries.begin()?;
            let mut request = Request::new(message.clone());
            request.set_timeout(limit);
            let status = match tokio::time::timeout(limit, send(channel, request)).await {
                Ok(Ok(response)) => {
                    retries.succeeded(response.metadata());
                    return Ok(response.into_inner());
                }
                Ok(Err(status)) => Some(status),
                Err(_) => None,
            };
            retries.failed(status, limit).await?;
        }
    }

    /// Waits until the first name lookup has ended, so that a slow resolver uses up no deadline.
    async fn resolved(&self) {
        let addresses: Vec<&str> = self.endpoints().map(|one| one.address.as_str()).collect();
        resolve::any(&addresses, self.options.deadline.saturating_mul(LOOKUP_DEADLINES)).await;
    }

    /// Calls every coordinator at once, each with its own deadline, and returns every answer by
    /// Raft node id.
    pub(crate) async fn call_each<T, R, F, Fut>(
        &self,
        message: T,
        send: F,
    ) -> Vec<(u64, Result<R, CallError>)>
    where
        T: Clone + Send + 'static,
        R: Send + 'static,
        F: Fn(Channel, Request<T>) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<Response<R>, Status>> + Send + 'static,
    {
        let mut calls = tokio::task::JoinSet::new();
        for id in self.endpoints().map(|endpoint| endpoint.id) {
            let (mut client, message, send) = (self.clone(), message.clone(), send.clone());
            if self.removed.contains(&id) {
                client.options.deadline = self.options.deadline.min(REMOVED_DEADLINE);
            }
            calls.spawn(async move { (id, client.call(Route::Only(id), "", message, send).await) });
        }
        let mut answers = calls.join_all().await;
        answers.sort_by_key(|(id, _)| *id);
        answers
    }

    fn pauses(&self) -> ExponentialBackoff {
        ExponentialBuilder::default()
            .with_min_delay(self.options.backoff_min)
            .with_max_delay(self.options.backoff_max)
            .with_jitter()
            .without_max_times()
            .build()
    }

    fn position(&self, id: u64) -> Option<usize> {
        self.nodes.iter().position(|node| node.endpoint.id == id)
    }

    fn first(&self, route: Route) -> Result<usize, CallError> {
        match route {
            Route::Leader | Route::Any => Ok(self.preferred.load(Ordering::Relaxed)),
            Route::Only(id) => self.position(id).ok_or_else(|| {
                let mut attempts = Attempts::default();
                let unknown = Endpoint { id, address: format!("coordinator {id}") };
                attempts.note(&unknown, "its address is not known".to_owned(), false);
                CallError::Unreachable { attempts }
            }),
        }
    }

    /// Prefers this coordinator for later calls, unless the call was routed to it alone.
    fn remember(&self, at: usize, route: Route) {
        match route {
            Route::Leader | Route::Any => self.preferred.store(at, Ordering::Relaxed),
            Route::Only(_) => {}
        }
    }

    /// Stops preferring coordinator `id`, whose state is too old.
    pub fn avoid(&self, id: u64) {
        if let Some(at) = self.position(id) {
            self.leave(at, Route::Any);
        }
    }

    /// Prefers the next coordinator, because the last answer did not verify.
    pub fn prefer_next(&self) {
        self.leave(self.preferred.load(Ordering::Relaxed), Route::Any);
    }

    /// Stops preferring a coordinator that did not respond, unless another call already did so.
    fn leave(&self, at: usize, route: Route) {
        let next = self.after(at, route);
        let order = Ordering::Relaxed;
        let _moved = self.preferred.compare_exchange(at, next, order, order);
    }

    fn after(&self, at: usize, route: Route) -> usize {
        match route {
            Route::Leader | Route::Any => (at + 1) % self.nodes.len(),
            Route::Only(_) => at,
        }
    }
}
