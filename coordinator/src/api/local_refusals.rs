//! Names this coordinator in every gRPC refusal that another one might not give.
//!
//! Clients try the next coordinator after such a refusal. This applies to both ports, so a
//! leader's refusal of a forwarded write names the leader.

use http::Response;
use quorate_proto::{error_code::ErrorCode, problem::Problem};
use tonic::{Code, Status, body::Body};

use crate::replica::handle::Handle;

/// Refusals that always stem from the state of one coordinator.
const LOCAL: [ErrorCode; 6] = [
    ErrorCode::NoQuorum,
    ErrorCode::NotCertifiedYet,
    ErrorCode::RecordConflict,
    ErrorCode::ReplicaFaulted,
    ErrorCode::StoreQuota,
    ErrorCode::UnknownRecord,
];

/// Refusals that a newer log or charter might lift.
const LOCAL_WHILE_BEHIND: [ErrorCode; 8] = [
    ErrorCode::CertificateNotAccepted,
    ErrorCode::EpochMismatch,
    ErrorCode::IndexOutOfRange,
    ErrorCode::RoleNotAllowed,
    ErrorCode::UnknownDecision,
    ErrorCode::UnknownProposal,
    ErrorCode::UnknownTarget,
    ErrorCode::UnknownValidator,
];

/// Adds this coordinator's name to `response`, if that is a local refusal.
pub(super) fn add_name(response: Response<Body>, handle: &Handle) -> Response<Body> {
    // A refusal travels in the headers.
    let refusal = Status::from_header_map(response.headers());
    refusal.and_then(|status| named(&status, handle)).map_or(response, Status::into_http)
}

/// Returns `status` with this coordinator's name, if it is local and names no coordinator yet.
fn named(status: &Status, handle: &Handle) -> Option<Status> {
    let (code, own) = (status.code(), handle.own());
    let Some(problem) = Problem::from_status(status) else {
        let is_local = matches!(code, Code::Internal | Code::Unavailable);
        return is_local
            .then(|| Status::new(code, format!("coordinator {own}: {}", status.message())));
    };
    let code = problem.code();
    // The state machine's own limits, which hold at every coordinator, name a cluster or a caller.
    let is_admission = matches!(code, ErrorCode::Overloaded | ErrorCode::CallerLimited)
        && problem.fact("cluster").or(problem.fact("caller")).is_none();
    let is_local = is_admission
        || LOCAL.contains(&code)
        || LOCAL_WHILE_BEHIND.contains(&code) && handle.may_be_behind();
    (is_local && problem.coordinator().is_none()).then(|| problem.local_to(own).into())
}
