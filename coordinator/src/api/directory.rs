//! A tower layer that names the current coordinators in each response to an operator or reader, so
//! that a client configured before an amendment finds the new ones.

use std::task::{Context, Poll};

use futures::future::{BoxFuture, Either};
use http::{HeaderValue, Request, Response};
use quorate_platform::identity::Role;
use quorate_proto::client::Directory;
use tonic::body::Body;
use tower::{Layer, Service};

use crate::{
    admission::{Connection, access::Caller},
    replica::handle::Handle,
};

#[derive(Clone)]
pub(crate) struct DirectoryLayer(pub(crate) Handle);

impl<S> Layer<S> for DirectoryLayer {
    type Service = WithDirectory<S>;

    fn layer(&self, inner: S) -> WithDirectory<S> {
        WithDirectory { handle: self.0.clone(), inner }
    }
}

/// A service whose responses carry the header [`Directory::HEADER`] once the charter was amended.
#[derive(Clone)]
pub(crate) struct WithDirectory<S> {
    handle: Handle,
    inner: S,
}

impl<S> Service<Request<Body>> for WithDirectory<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let is_person = request.extensions().get::<Connection>().is_some_and(|connection| {
            matches!(&connection.caller, Caller::Known(identity)
                if matches!(identity.role(), Role::Operator | Role::Reader))
        });
        let response = self.inner.call(request);
        if !is_person {
            return Either::Left(response);
        }
        let handle = self.handle.clone();
        Either::Right(Box::pin(async move {
            let mut response = response.await?;
            if let Some(value) = header(&handle) {
                response.headers_mut().insert(Directory::HEADER, value);
            }
            Ok(response)
        }))
    }
}

fn header(handle: &Handle) -> Option<HeaderValue> {
    let known = handle.roster().charters().known?;
    known.charter.previous?;
    Directory::of(&known.charter).to_string().parse().ok()
}
