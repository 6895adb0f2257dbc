//! The tower layer around every call on both ports.
//!
//! Outermost first: the time limit; timing, so that refusals are counted; the directory; this
//! coordinator's name in a local refusal. Admission control stands inside it.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use http::{Request, Response};
use tonic::body::Body;
use tower::{Layer, Service};

use super::{call_limit, directory, local_refusals};
use crate::{replica::handle::Handle, runtime::clock::Clock, telemetry::CallTimer};

#[derive(Clone)]
pub(crate) struct CallLayer {
    /// The time limit on an idle host, or `None` for none.
    pub(crate) limit: Option<Duration>,
    /// The clock for the `date` header.
    pub(crate) clock: Clock,
    pub(crate) handle: Handle,
}

impl<S> Layer<S> for CallLayer {
    type Service = CallService<S>;

    fn layer(&self, inner: S) -> CallService<S> {
        CallService { layer: self.clone(), inner }
    }
}

/// A service behind a [`CallLayer`].
#[derive(Clone)]
pub(crate) struct CallService<S> {
    layer: CallLayer,
    inner: S,
}

impl<S> Service<Request<Body>> for CallService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = !>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = !;
    type Future = call_limit::Answer;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let CallLayer { limit, clock, handle } = self.layer.clone();
        let timer = CallTimer::start(request.uri().path());
        let is_person = directory::is_from_person(&request);
        let response = self.inner.call(request);
        call_limit::within(limit, async move {
            let mut response = local_refusals::add_name(response.await?, &handle);
            if is_person {
                directory::add(&mut response, &handle);
            }
            timer.finish(&mut response, &clock);
            Ok(response)
        })
    }
}
