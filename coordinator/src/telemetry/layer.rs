//! A tower layer that times, counts and dates every call.
//!
//! HTTP's `date` header comes from this coordinator's clock. hyper would use the system clock,
//! which would make message sizes in a simulation depend on its speed.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Instant,
};

use http::{HeaderValue, Request, Response, header::DATE};
use jiff::{Timestamp, fmt::rfc2822::DateTimePrinter};
use metrics::{counter, histogram};
use tower::{Layer, Service};

use crate::runtime::clock::Clock;

/// The layer.
#[derive(Debug, Clone)]
pub struct Timed {
    /// The clock for the `date` header.
    pub clock: Clock,
}

impl<S> Layer<S> for Timed {
    type Service = TimedService<S>;

    fn layer(&self, inner: S) -> TimedService<S> {
        TimedService { inner, clock: self.clock.clone() }
    }
}

/// A service whose calls are timed.
#[derive(Debug, Clone)]
pub struct TimedService<S> {
    inner: S,
    clock: Clock,
}

impl<S, B, R> Service<Request<B>> for TimedService<S>
where
    S: Service<Request<B>, Response = Response<R>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = TimedFuture<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let method = label(request.uri().path());
        let (clock, started) = (self.clock.clone(), Instant::now());
        TimedFuture { inner: Box::pin(self.inner.call(request)), method, clock, started }
    }
}

/// Returns the time as HTTP writes it; `None` beyond the year 9999.
fn http_date(clock: &Clock) -> Option<HeaderValue> {
    let now = Timestamp::from_millisecond(i64::try_from(clock.now_ms()).ok()?).ok()?;
    DateTimePrinter::new().timestamp_to_rfc9110_string(&now).ok()?.try_into().ok()
}

/// Returns the label of a path: a method of ours, a fixed HTTP path, or `other`, so that callers
/// cannot make label values.
fn label(path: &str) -> &'static str {
    crate::admission::access::known_path(path).unwrap_or("other")
}

/// A call under way.
pub struct TimedFuture<F> {
    inner: Pin<Box<F>>,
    method: &'static str,
    clock: Clock,
    started: Instant,
}

impl<F, R, E> Future for TimedFuture<F>
where
    F: Future<Output = Result<Response<R>, E>>,
{
    type Output = Result<Response<R>, E>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut answer = ready!(self.inner.as_mut().poll(context));
        histogram!("quorate_call_seconds", "method" => self.method)
            .record(self.started.elapsed().as_secs_f64());
        if let Ok(response) = &mut answer {
            if let Some(date) = http_date(&self.clock) {
                response.headers_mut().insert(DATE, date);
            }
            // A refusal travels in the headers; a stream that fails later has answered OK here.
            let code = match response.headers().get("grpc-status") {
                Some(code) => code.to_str().unwrap_or("?").to_owned(),
                None => response.status().as_u16().to_string(),
            };
            counter!("quorate_calls_total", "method" => self.method, "code" => code).increment(1);
        }
        Poll::Ready(answer)
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use super::*;

    #[test]
    fn an_answer_is_dated_by_the_coordinators_own_clock() {
        let clock = Clock::of(Arc::new(|| Duration::from_secs(1_800_000_000)), Arc::default());
        assert_eq!(http_date(&clock).unwrap(), "Fri, 15 Jan 2027 08:00:00 GMT");
    }
}
