//! Maps rejections to gRPC statuses with stable reason codes.
//!
//! The match is exhaustive, so a new variant in `quorate-core` does not compile without its facts
//! here.

use std::time::Duration;

use quorate_attest::hex;
use quorate_attest::log_time::LogTime;
use quorate_core::{Rejection, RuleRefused};
use quorate_proto::{
    error_code::ErrorCode::{self, *},
    problem::Problem,
    wkt::Timestamp,
};
use tonic::Status;

use crate::replica::handle::{Handle, ProposeError, ReadError};

/// Returns a rejection's reason code. A test checks that each of core's reasons has one.
fn code(rejection: &Rejection) -> ErrorCode {
    ErrorCode::from_reason(rejection.reason()).unwrap_or(RuleRefused)
}

/// Converts a rejection. `RetryInfo` counts from `now`.
pub(crate) fn problem(rejection: &Rejection, now: LogTime) -> Problem {
    let problem = facts(rejection, Problem::new(code(rejection), rejection.to_string()));
    let problem = match rejection.remedy() {
        Some(command) => problem.command(command),
        None => problem,
    };
    match rejection.next_allowed() {
        Some(at) => problem.next_allowed(at.into(), now.into()),
        None => problem,
    }
}

/// Adds metadata: a field under its own name, anything else under the name it is given.
macro_rules! with {
    ($problem:expr) => { $problem };
    ($problem:expr, $key:literal = $value:expr $(, $($rest:tt)*)?) => {
        with!($problem.with($key, $value) $(, $($rest)*)?)
    };
    ($problem:expr, $field:ident $(, $($rest:tt)*)?) => {
        with!($problem.with(stringify!($field), $field) $(, $($rest)*)?)
    };
}

/// Returns the metadata of the reason's row, from the facts in the rejection.
#[rustfmt::skip]
fn facts(rejection: &Rejection, problem: Problem) -> Problem {
    use Rejection as R;
    match rejection {
        R::NotFounded => with!(problem, "have" = 0, "need" = 1),
        R::AlreadyFounded => with!(problem, "field" = "size", "have" = "founded", "want" = "empty"),
        R::VersionNotInForce { have, want } => with!(problem, have, "need" = want),
        R::WrongOrigin { have, want } => with!(problem, have, want),
        R::EpochMismatch { have, want } => with!(problem, have, want),
        R::CharterMismatch { have, want } => with!(problem, have, want),
        R::WrongProposal { proposal, field } => with!(problem, "have" = field, "want" = proposal),
        R::Malformed { field, why } => with!(problem, field, why),
        R::ExpiryOutOfRange { have, min, max } => {
            let [have, min, max] = [have, min, max].map(|time| Timestamp::from(*time));
            with!(problem, "field" = "expires", have, min, max)
        }
        R::UnknownTarget { name, nearest } => {
            with!(problem, name, "nearest" = nearest.as_deref().unwrap_or("-"))
        }
        R::UnknownProposal { proposal } => with!(problem, "name" = proposal),
        R::UnknownDecision { cluster, number } => {
            with!(problem, "name" = format!("{cluster}/{number}"))
        }
        R::SlotFree { cluster } => with!(problem, "name" = cluster),
        R::UnknownValidator { name, epoch } => with!(problem, name, epoch),
        R::RoleNotAllowed { name, admits } => with!(problem, "role" = name, admits),
        R::NotYours { name, owner } => with!(problem, name, owner),
        R::ProposalClosed { proposal, ending } => with!(problem, proposal, "state" = ending.as_str()),
        R::CallerLimited { proposer, limit, .. } => with!(problem, "caller" = proposer, limit),
        R::Overloaded { cluster, limit, .. } => with!(problem, cluster, limit),
        R::Equivocation { key, proposal, evidence } => with!(problem, key, proposal, evidence),
        R::ReportConflict { token, agent, first, second, evidence } => {
            let problem = with!(problem, token, agent, "recorded" = first, "have" = second);
            evidence.iter().fold(problem, |problem, evidence| with!(problem, evidence))
        }
        R::JournalRolledBack { agent, held, instance, recorded, have } => {
            with!(problem, agent, held, instance, recorded, have)
        }
        R::StaleEvidence { age, window } => with!(problem, age, window),
        R::StaleObservation { agent, have, newest } => {
            let (age, window) = (format!("sequence {have}"), format!("above sequence {newest}"));
            with!(problem, agent, age, window)
        }
        R::Superseded { proposal, why } => with!(problem, proposal, "state" = "superseded", why),
        R::StaleToken { token, highest } => with!(problem, token, highest),
        R::SlotBusy { cluster, by, since, awaited } => {
            let awaited = awaited.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
            let (decision, since) = (by.number, Timestamp::from(*since));
            with!(problem, cluster, decision, "token" = by, since, awaited)
        }
        R::BreakerOpen { cluster, target, attempts, cap, .. } => {
            with!(problem, "key" = format!("{cluster}/target/{target}"), attempts, cap)
        }
        R::DeclaredDead { cluster, member, decision } => with!(problem, cluster, member, decision),
        R::AlreadyDeclared { cluster, decision } => with!(problem, cluster, decision),
        R::OutsideWindow { now, not_before, expires } => {
            let [clock, not_before, expires] = [now, not_before, expires].map(|at| Timestamp::from(*at));
            with!(problem, clock, not_before, expires)
        }
        R::Rule(refused) => rule_facts(refused, problem),
        R::BudgetExhausted { key, burst, period, .. } => {
            with!(problem, key, "limit" = burst, period)
        }
        R::Cooldown { key, by, .. } => with!(problem, key, "decision" = by),
        R::EvidenceRequired { incident, found } => with!(problem, incident, "have" = found, "want" = 1),
        R::RequestIdReused { id } => with!(problem, "request_id" = hex(id)),
        R::LeafRefused { rule, why } => with!(problem, rule, "facts" = why),
        R::UpgradePending { have } => {
            with!(problem, "rule" = "upgrade-pending", "facts" = format!("version={}", have.0))
        }
    }
}

fn rule_facts(refused: &RuleRefused, problem: Problem) -> Problem {
    let facts = refused.readable_facts();
    // Clients branch on these two, so they also stand by themselves.
    let typed = refused.facts.iter().filter(|(name, _)| matches!(name.as_str(), "state" | "hosts"));
    problem
        .with_all(typed.cloned())
        .with("rule", &refused.rule)
        .with("cluster", &refused.cluster)
        .with("facts", facts.join(" "))
}

/// Converts the error of a write.
pub(crate) fn propose_status(error: ProposeError, handle: &Handle) -> Status {
    let what = error.to_string();
    match error {
        ProposeError::NotLeader { leader, .. } => Problem::new(NotLeader, what)
            .with("leader_id", leader)
            .with("leader_addr", handle.client_address(leader).as_deref().unwrap_or("-"))
            .into(),
        ProposeError::NoQuorum | ProposeError::ClockAhead => no_quorum(what).into(),
        ProposeError::OutcomeUnknown { .. } => Problem::new(OutcomeUnknown, what).into(),
        ProposeError::TooLarge(too_large) => {
            Problem::new(Malformed, what).with("field", "size").with("have", too_large.bytes).into()
        }
        ProposeError::Faulted { fault } => faulted(&fault),
        // The leader's own refusal is passed on as it is, with its details.
        ProposeError::Leader(status) => *status,
    }
}

impl From<ReadError> for Status {
    fn from(error: ReadError) -> Self {
        match &error {
            ReadError::NoQuorum => no_quorum(error.to_string()).into(),
            ReadError::Faulted { fault } => faulted(fault),
        }
    }
}

/// Turns a refusal that newer state might lift into `NO_QUORUM` while this replica may be behind,
/// because it is cut off or was removed. The client then tries another coordinator.
pub(crate) fn unless_behind(handle: &Handle, refused: Problem) -> Problem {
    let may_pass = matches!(refused.code(), EpochMismatch | UnknownValidator | UnknownDecision);
    if !may_pass || !handle.may_be_behind() {
        return refused;
    }
    let (why, own) = (refused.message(), handle.own());
    no_quorum(format!("{why}, says coordinator {own}, which is cut off")).with("coordinator", own)
}

/// Makes a dry run's refusal local if this follower's clock differs from the leader's, which would
/// date the real request.
pub(crate) fn unless_clock_differs(handle: &Handle, refused: Problem) -> Problem {
    let Some(leader) = handle.leader_with_another_time() else { return refused };
    let why = refused.message();
    let what = format!("its clock differs from that of leader {leader}; by its own clock, {why}");
    no_quorum(what)
}

fn no_quorum(what: String) -> Problem {
    Problem::new(NoQuorum, what).retry_after(Duration::from_millis(200))
}

fn faulted(fault: &str) -> Status {
    let what = format!("this coordinator has stopped: {fault}");
    Problem::new(ReplicaFaulted, what).with("fault", fault).into()
}

/// Returns `MALFORMED` for an invalid field.
pub(crate) fn malformed(field: &str, why: impl std::fmt::Display) -> Status {
    Problem::new(ErrorCode::Malformed, format!("`{field}`: {why}")).with("field", field).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_of_a_rejection_is_an_error_code() {
        let source = include_str!("../../core/src/message/rejection/meaning.rs");
        let (_, table) = source.split_once("pub fn reason(").unwrap();
        let (table, _) = table.split_once("pub fn ").unwrap();
        let reasons: Vec<&str> = table.split('"').skip(1).step_by(2).collect();
        assert!(reasons.contains(&"SLOT_BUSY"), "{reasons:?}");
        for reason in reasons {
            assert!(ErrorCode::from_reason(reason).is_some(), "{reason}");
        }
    }
}
