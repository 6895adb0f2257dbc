//! A tower layer that limits the time until a call's answer begins. Unlike tonic's own limit, it is
//! longer on a slow host.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use http::{Request, Response};
use quorate_platform::pace;
use tokio::time::timeout;
use tonic::{Status, body::Body};
use tower::{Layer, Service};

/// The limit on an idle host, or `None` for none.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CallLimit(pub(crate) Option<Duration>);

impl<S> Layer<S> for CallLimit {
    type Service = CallLimitService<S>;

    fn layer(&self, inner: S) -> CallLimitService<S> {
        CallLimitService { limit: self.0, inner }
    }
}

/// A service whose late calls end with `CANCELLED`, as under tonic's limit.
#[derive(Debug, Clone)]
pub(crate) struct CallLimitService<S> {
    limit: Option<Duration>,
    inner: S,
}

impl<S> Service<Request<Body>> for CallLimitService<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = self.inner.call(request);
        let Some(limit) = self.limit else { return Box::pin(response) };
        let answer = timeout(pace::extend(limit), response);
        Box::pin(async move {
            answer.await.unwrap_or_else(|_| Ok(Status::cancelled("Timeout expired").into_http()))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use tokio::time::sleep;
    use tonic::Code;
    use tower::{ServiceExt as _, service_fn};

    use super::*;

    /// Returns the status of a call that takes `seconds`, if it has one.
    async fn status(limit: CallLimit, seconds: u64) -> Option<Code> {
        let slow = service_fn(move |_: Request<Body>| async move {
            sleep(Duration::from_secs(seconds)).await;
            Ok::<_, Infallible>(Response::new(Body::empty()))
        });
        let response = limit.layer(slow).oneshot(Request::new(Body::empty())).await.unwrap();
        Status::from_header_map(response.headers()).map(|status| status.code())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_call_beyond_the_limit_is_cancelled() {
        let limit = CallLimit(Some(Duration::from_secs(5)));
        assert_eq!(status(limit, 4).await, None);
        assert_eq!(status(limit, 6).await, Some(Code::Cancelled));
        assert_eq!(status(CallLimit(None), 600).await, None);
    }
}
