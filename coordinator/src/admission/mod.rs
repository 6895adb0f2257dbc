//! Admission control: authorization, rate limits and concurrency limits before Raft.
//!
//! One tower layer checks every call's role, then its caller's rate limit, then waits for a permit. It
//! reads only headers, so a rejection is cheap. These limits protect one process; budgets are
//! enforced in the log.

pub mod access;
pub(crate) mod permits;
mod retry_delay;
mod unread;
pub(crate) mod write_limit;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    num::NonZeroU32,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use axum::response::IntoResponse;
use governor::{
    Quota, RateLimiter,
    clock::{Clock as _, DefaultClock},
    state::keyed::HashMapStateStore,
};
use http::{Request, Response, StatusCode, header};
use metrics::{counter, gauge};
use quorate_attest::id::NetworkName;
use quorate_platform::{
    blocking,
    identity::{Identity, Role},
};
use quorate_proto::{error_code::ErrorCode, problem::Problem};
use tokio::sync::{Semaphore, watch};
use tonic::{Status, body::Body};
use tower::{Layer, Service};

use crate::runtime::config::LimitsConfig;

pub use self::permits::{Lane, Permits};
use self::{
    access::{Admitted, Caller},
    permits::Flow,
};

pub(crate) type Limiter = RateLimiter<Identity, HashMapStateStore<Identity>, DefaultClock>;

/// The tower layer that admits calls to a port. Cheap to clone.
#[derive(Clone)]
pub struct AdmissionLayer {
    inner: Arc<Inner>,
    authorize: Option<Arc<AccessCheck>>,
}

/// A check of a caller and a path, after the caller's role was accepted.
type AccessCheck = dyn Fn(&Identity, &str) -> Result<(), Box<Problem>> + Send + Sync;

struct Inner {
    network: NetworkName,
    limiter: Limiter,
    per_second: u32,
    places: Permits,
}

impl AdmissionLayer {
    /// Creates the layer for `network`.
    pub fn new(network: NetworkName, limits: &LimitsConfig, places: Permits) -> Self {
        let at_least_one = |count| NonZeroU32::new(count).unwrap_or(NonZeroU32::MIN);
        let quota = Quota::per_second(at_least_one(limits.caller_per_second))
            .allow_burst(at_least_one(limits.caller_burst));
        let limiter = RateLimiter::hashmap(quota);
        let per_second = limits.caller_per_second;
        Self { inner: Arc::new(Inner { network, limiter, per_second, places }), authorize: None }
    }

    /// Adds a check that every call with a client certificate must pass.
    pub(crate) fn authorizing(
        self,
        authorize: impl Fn(&Identity, &str) -> Result<(), Box<Problem>> + Send + Sync + 'static,
    ) -> Self {
        Self { authorize: Some(Arc::new(authorize)), ..self }
    }

    fn admit(
        &self,
        path: &str,
        connection: Option<&Connection>,
    ) -> Result<(Admitted, Flow), Box<Problem>> {
        let caller = connection.map_or(&Caller::Anonymous, |connection| &connection.caller);
        let admitted = access::admit(caller, path, &self.inner.network)?;
        let mut flow =
            Flow { lane: access::lane(path), priority: access::priority(path), caller: None };
        if let Admitted::Identity(identity) = &admitted {
            flow.caller = (flow.lane != Lane::Free).then(|| identity.key_name());
            self.limit(identity)?;
            self.authorize.as_ref().map_or(Ok(()), |authorize| authorize(identity, path))?;
        }
        Ok((admitted, flow))
    }

    /// Applies the per-identity rate limit. Coordinators are exempt, because Raft limits itself.
    fn limit(&self, identity: &Identity) -> Result<(), Box<Problem>> {
        if identity.role() == Role::Coordinator {
            return Ok(());
        }
        let Err(not_until) = self.inner.limiter.check_key(identity) else { return Ok(()) };
        let wait = not_until.wait_time_from(DefaultClock::default().now());
        counter!("quorate_calls_limited_total", "reason" => "CALLER_LIMITED").increment(1);
        let limit = self.inner.per_second;
        let what = format!("{identity} exceeds the limit of {limit} calls a second");
        Err(Box::new(
            Problem::new(ErrorCode::CallerLimited, what)
                .with("limit", limit)
                .retry_after(wait.max(Duration::from_millis(10))),
        ))
    }
}

impl<S> Layer<S> for AdmissionLayer {
    type Service = Admitting<S>;

    fn layer(&self, inner: S) -> Admitting<S> {
        Admitting { layer: self.clone(), inner }
    }
}

/// A service behind admission control.
#[derive(Clone)]
pub struct Admitting<S> {
    layer: AdmissionLayer,
    inner: S,
}

type Answer<E> = Pin<Box<dyn Future<Output = Result<Response<Body>, E>> + Send>>;

impl<S> Service<Request<Body>> for Admitting<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = !>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = !;
    type Future = Answer<!>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let is_grpc = is_grpc(request.headers());
        let path = request.uri().path().to_owned();
        // Raft's streams never end by themselves.
        if is_grpc && !path.starts_with("/quorate.raft.") {
            request = request.map(unread::drained_on_drop);
        }
        match self.layer.admit(&path, request.extensions().get::<Connection>()) {
            // axum would answer 404 without a gRPC status.
            Ok((Admitted::Unrouted, _)) if is_grpc => {
                let status = Status::unimplemented(format!("there is no method {path}"));
                Box::pin(std::future::ready(Ok(status.into_http())))
            }
            Ok((admitted, flow)) => {
                request.extensions_mut().insert(admitted);
                // The handler does nothing until its future is polled.
                let (answer, places) = (self.inner.call(request), self.layer.inner.places.clone());
                Box::pin(async move {
                    let permit = match places.enter(flow).await {
                        Ok(permit) => permit,
                        Err(problem) => return Ok(refusal(*problem, is_grpc)),
                    };
                    let answer = answer.await;
                    // A refusal travels in the headers.
                    let is_good = answer
                        .as_ref()
                        .is_ok_and(|answer| !answer.headers().contains_key(Status::GRPC_STATUS));
                    permit.leave(is_good);
                    answer
                })
            }
            Err(problem) => Box::pin(std::future::ready(Ok(refusal(*problem, is_grpc)))),
        }
    }
}

pub(crate) fn is_grpc(headers: &http::HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Renders a refusal as a gRPC status, or as JSON with the mapped HTTP code.
pub(crate) fn refusal(problem: Problem, is_grpc: bool) -> Response<Body> {
    if is_grpc {
        return Status::from(problem).into_http();
    }
    problem_response(&problem)
}

/// A bounded pool for signature verification, which limits the cost of a flood of forged votes.
/// Single signatures are cheap enough to verify inline.
#[derive(Debug, Clone)]
pub struct Verifiers {
    /// One permit for each check that waits or runs.
    admitted: Arc<Semaphore>,
    /// One permit for each running check, because every thread has its own memory.
    running: Arc<Semaphore>,
}

/// The most checks that may wait.
pub(crate) const VERIFICATIONS_WAITING_MAX: usize = 512;

/// Concurrent checks per CPU. With only one, the CPU would idle between checks.
const RUNNING_PER_PROCESSOR: usize = 4;

impl Default for Verifiers {
    /// Creates a pool sized for this host.
    fn default() -> Self {
        let processors = std::thread::available_parallelism().map_or(2, |count| count.get().max(2));
        let running = processors * RUNNING_PER_PROCESSOR;
        Self {
            admitted: Arc::new(Semaphore::new(running + VERIFICATIONS_WAITING_MAX)),
            running: Arc::new(Semaphore::new(running)),
        }
    }
}

impl Verifiers {
    /// Runs a check off the runtime's threads.
    pub async fn run<T: Send + 'static>(
        &self,
        check: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let Ok(admitted) = self.admitted.clone().try_acquire_owned() else {
            counter!("quorate_calls_limited_total", "reason" => "OVERLOADED").increment(1);
            let what = "too many signatures are waiting for verification";
            return Err(Problem::new(ErrorCode::Overloaded, what)
                .with("limit", VERIFICATIONS_WAITING_MAX)
                .retry_after(Duration::from_millis(50))
                .into());
        };
        let running = self.running.clone().acquire_owned().await;
        let checked = blocking::run(move || {
            let _permits = (admitted, running);
            check()
        });
        checked.await.map_err(|error| Status::internal(error.to_string()))
    }
}

/// Counts open watches per caller.
#[derive(Debug, Clone)]
pub struct Watches {
    open: watch::Sender<BTreeMap<Identity, u32>>,
    total: Arc<AtomicU32>,
    max: u32,
}

/// An open watch, counted until it is dropped.
#[derive(Debug)]
pub struct Watching {
    watches: Watches,
    identity: Identity,
}

impl Watches {
    /// Allows `max` watches per caller.
    pub fn new(max: u32) -> Self {
        Self { open: watch::Sender::new(BTreeMap::new()), total: Arc::default(), max }
    }

    /// Opens one for `identity`.
    ///
    /// # Errors
    /// `CALLER_LIMITED`.
    pub fn open(&self, identity: &Identity) -> Result<Watching, Status> {
        let max = self.max;
        let opened = self.open.send_if_modified(|open| {
            let count = open.entry(identity.clone()).or_default();
            let admitted = *count < max;
            *count += u32::from(admitted);
            admitted
        });
        if !opened {
            counter!("quorate_calls_limited_total", "reason" => "CALLER_LIMITED").increment(1);
            let what = format!("{identity} holds {max} watches already");
            return Err(Problem::new(ErrorCode::CallerLimited, what)
                .with("limit", max)
                .retry_after(Duration::from_secs(1))
                .into());
        }
        let total = self.total.fetch_add(1, Ordering::Relaxed) + 1;
        gauge!("quorate_watches").set(f64::from(total));
        Ok(Watching { watches: self.clone(), identity: identity.clone() })
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.watches.open.send_modify(|open| {
            if let Some(count) = open.get_mut(&self.identity) {
                *count -= 1;
                if *count == 0 {
                    open.remove(&self.identity);
                }
            }
        });
        let total = self.watches.total.fetch_sub(1, Ordering::Relaxed) - 1;
        gauge!("quorate_watches").set(f64::from(total));
    }
}

/// The connection's details, attached to each of its requests.
#[derive(Debug, Clone)]
pub struct Connection {
    /// The other end.
    pub remote: SocketAddr,
    /// The caller.
    pub caller: Caller,
}

/// Renders a refusal as JSON, with the HTTP code that its gRPC code maps to.
fn problem_response(problem: &Problem) -> Response<Body> {
    let code = StatusCode::from_u16(problem.code().grpc().http_status())
        .unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    // The document holds text and maps of text only.
    let body = serde_json::to_string(&problem.document()).unwrap_or_default();
    let mut response =
        (code, [(header::CONTENT_TYPE, "application/json")], body).into_response().map(Body::new);
    if let Some(delay) = problem.delay() {
        let seconds = delay.as_secs() + u64::from(delay.subsec_nanos() > 0);
        response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
    }
    response
}
