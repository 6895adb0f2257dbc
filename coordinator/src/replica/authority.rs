//! Authorization of operators and agents by the charter in force.
//!
//! A TLS certificate outlives its holder's place in the charter. Every method that a `reader` may
//! not call therefore requires a caller that the charter lists, and an agent may name only its own
//! cluster. Reads stay open, because a removed agent learns of its removal from the log.

use quorate_attest::{
    charter::Charter,
    id::{ClusterId, KeyName, ProposalId},
    mutant,
};
use quorate_core::Body;
use quorate_platform::identity::{Identity, Role};
use quorate_proto::{error_code::ErrorCode, problem::Problem};

use super::error::unless_behind;
use crate::{admission::access, replica::handle::Handle};

/// Checks a call before its request is read. Coordinators are checked by their handlers.
pub(crate) fn check_call(
    handle: &Handle,
    caller: &Identity,
    path: &str,
) -> Result<(), Box<Problem>> {
    if caller.role() == Role::Coordinator || access::is_read(path) {
        return Ok(());
    }
    // These work without a quorum, and an agent of a replaced incarnation learns so from them. They
    // take nothing from a caller that the charter does not list.
    if path.starts_with("/quorate.v1.Hosts/") {
        return Ok(());
    }
    // It checks its callers by the newest charter on the disk, which needs no quorum.
    if path.starts_with("/quorate.v1.Mailbox/") {
        return Ok(());
    }
    // This method has always refused a removed operator with another reason.
    if path.ends_with("/ReissueAction") {
        return check_operator(handle, Some(&caller.key_name()));
    }
    check_caller(handle, &caller.key_name(), None)
}

/// Refuses a caller that is no operator of the charter in force, or that may only vote.
pub(crate) fn check_operator(
    handle: &Handle,
    caller: Option<&KeyName>,
) -> Result<(), Box<Problem>> {
    let in_force = handle.in_force().ok_or_else(no_charter)?;
    if caller.is_some_and(|caller| in_force.charter.has_full_rights(caller)) {
        return Ok(());
    }
    let only_votes = caller.is_some_and(|caller| in_force.charter.only_votes(caller));
    let is = if only_votes { "may only vote under" } else { "is not an operator of" };
    let caller = caller.map_or("nobody", KeyName::as_str);
    let what = format!("{caller} {is} charter epoch {}", in_force.charter.epoch);
    let problem = Problem::new(ErrorCode::RoleNotAllowed, what);
    Err(Box::new(problem.with("role", caller).with("admits", "operators")))
}

/// Refuses a caller that the charter in force does not list, and an agent that is not of `cluster`.
pub(crate) fn check_caller(
    handle: &Handle,
    caller: &KeyName,
    cluster: Option<&ClusterId>,
) -> Result<(), Box<Problem>> {
    let in_force = handle.in_force().ok_or_else(no_charter)?;
    // Every check-in passes here, and the charter finds an agent only by a scan.
    if cluster.is_none() && in_force.signers.has_name(caller.as_str()) {
        return Ok(());
    }
    check_name(&in_force.charter, caller, cluster)
        .map_err(|refused| Box::new(unless_behind(handle, *refused)))
}

/// Checks the caller that submits `body`, which others may have signed.
pub(crate) fn check_submitter(
    handle: &Handle,
    caller: &KeyName,
    body: &Body,
) -> Result<(), Box<Problem>> {
    let of_proposal = |id: &ProposalId| {
        let open = handle.machine(|machine| {
            machine.state().open().get(id).map(|open| open.proposal().cluster.clone())
        });
        open.ok().flatten()
    };
    let cluster = match body {
        Body::Vote(vote) => of_proposal(&vote.statement.proposal),
        Body::Veto(veto) => of_proposal(&veto.statement.proposal),
        Body::Override(permit) => Some(permit.statement.cluster.clone()),
        // The caller is the author, whose cluster `verify` or the state machine checks.
        Body::Open(_)
        | Body::Observe(_)
        | Body::Claim(_)
        | Body::Report(_)
        | Body::Preflight(_)
        | Body::Position(_)
        // No agent submits these.
        | Body::Act(_)
        | Body::Pause(_)
        | Body::Amend(_)
        | Body::Continue { .. }
        | Body::Notify(_)
        | Body::Found(_)
        | Body::Refuse(_)
        | Body::Support { .. }
        | Body::Tick
        | Body::Cancel { .. } => None,
    };
    check_caller(handle, caller, cluster.as_ref())
}

/// Refuses a name that `charter` does not list, and an agent that is not of `cluster`.
pub(crate) fn check_name(
    charter: &Charter,
    name: &KeyName,
    cluster: Option<&ClusterId>,
) -> Result<(), Box<Problem>> {
    if charter.operator(name).is_some() {
        return Ok(());
    }
    let Some(agent) = charter.agent(name) else {
        let epoch = charter.epoch;
        let what = format!(
            "{name} is not in the charter of epoch {epoch} and may only read; use the certificate \
             of an operator or agent that `quorate charter show` lists"
        );
        let problem = Problem::new(ErrorCode::UnknownValidator, what);
        return Err(Box::new(problem.with("name", name).with("epoch", epoch)));
    };
    let own = &agent.cluster;
    match cluster.filter(|named| *named != own && !mutant::is("agent-speaks-for-any-cluster")) {
        None => Ok(()),
        Some(named) => {
            let what = format!(
                "{name} is an agent of cluster {own} and cannot speak for cluster {named}; check \
                 `cluster` in its configuration"
            );
            Err(Box::new(Problem::new(ErrorCode::NotYours, what).with("owner", own)))
        }
    }
}

fn no_charter() -> Box<Problem> {
    Box::new(Problem::new(ErrorCode::NoQuorum, "the log has no charter yet"))
}
