//! Names the current coordinators in each response to an operator or reader, so that a client
//! configured before an amendment finds the new ones.

use http::{HeaderValue, Request, Response};
use quorate_platform::identity::Role;
use quorate_proto::client::Directory;
use tonic::body::Body;

use crate::{
    admission::{Connection, access::Caller},
    replica::handle::Handle,
};

/// Returns whether the caller is an operator or a reader.
pub(super) fn is_from_person(request: &Request<Body>) -> bool {
    request.extensions().get::<Connection>().is_some_and(|connection| {
        matches!(&connection.caller, Caller::Known(identity)
            if matches!(identity.role(), Role::Operator | Role::Reader))
    })
}

/// Adds the header [`Directory::HEADER`] once the charter was amended.
pub(super) fn add(response: &mut Response<Body>, handle: &Handle) {
    if let Some(value) = header(handle) {
        response.headers_mut().insert(Directory::HEADER, value);
    }
}

fn header(handle: &Handle) -> Option<HeaderValue> {
    let known = handle.roster().charters().known?;
    known.charter.previous?;
    Directory::of(&known.charter).to_string().parse().ok()
}
