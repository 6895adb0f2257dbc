//! Conversion of coordinators' errors to failures.

use std::io::ErrorKind;
use std::net::SocketAddr;

use quorate_coordinator::app::suspended::IS_SUSPENDED;
use quorate_proto::client::{Attempt, AttemptCause, Attempts, CallError};
use quorate_proto::error_code::ErrorCode;
use quorate_proto::exit_code::ExitCode;
use quorate_proto::problem::Problem;

use crate::failure::exit::Exit;
use crate::failure::{Facts, Failure, LocalReason, chain};

const STALE: &str = "`--stale` reads from any coordinator that answers";
/// The next step for a caller whose certificate the coordinators refuse.
pub(crate) const REJECTED: &str = "coordinators run, but refuse your certificate: your party has been \
    removed from the charter, or they no longer trust its authority. Ask another operator for \
    `quorate charter show`, and recover nothing";

impl From<ExitCode> for Exit {
    fn from(code: ExitCode) -> Self {
        match code {
            ExitCode::Ok | ExitCode::Error => Exit::Error,
            ExitCode::Usage => Exit::Usage,
            ExitCode::Negative => Exit::Negative,
            ExitCode::NoQuorum => Exit::NoQuorum,
            ExitCode::RateLimited => Exit::RateLimited,
            ExitCode::NotConfirmed => Exit::NotConfirmed,
            ExitCode::Precondition => Exit::Precondition,
            ExitCode::NotAuthorised => Exit::NotAuthorised,
            ExitCode::WaitTimedOut => Exit::WaitTimedOut,
        }
    }
}

impl From<&Problem> for Failure {
    fn from(problem: &Problem) -> Self {
        let object = problem.document().error;
        let help = problem.fact("command").map_or(object.help, str::to_owned);
        Failure::from(Facts {
            kind: problem.exit_code().into(),
            code: object.code,
            reason: object.reason,
            message: object.message,
            metadata: object.metadata,
            next_allowed: object.next_allowed,
            remedy: Some(problem.code().row().remedy),
            unconfirmed: None,
            help: Some(help),
        })
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match &error {
            CallError::Refused(problem) => problem.as_ref().into(),
            CallError::Unreachable { attempts } => no_quorum(attempts),
            CallError::OutcomeUnknown { request_id, attempts } if request_id.is_empty() => {
                no_quorum(attempts)
            }
            CallError::NotServed { .. } => Failure::local(LocalReason::NotServed, chain(&error)),
            CallError::OutcomeUnknown { request_id, .. } => {
                Failure::known(ErrorCode::OutcomeUnknown, chain(&error))
                    .with("request_id", request_id)
            }
            CallError::Status(status) => {
                let code = format!("{:?}", status.code());
                Failure::bare(error.exit_code().into(), &code, &code, chain(&error))
            }
        }
    }
}

/// Builds the no-quorum failure: which coordinators answered, why the others did not, and the next
/// step.
fn no_quorum(attempts: &Attempts) -> Failure {
    let (answered, silent): (Vec<_>, Vec<_>) = attempts.0.iter().partition(|one| one.answered);
    let (have, all) = (answered.len(), attempts.0.len());
    let list = |some: &[&Attempt]| {
        let mut some: Vec<_> = some.iter().map(|one| (one.id, one.cause.to_string())).collect();
        some.sort();
        some.iter().map(|(id, why)| format!("{id} ({why})")).collect::<Vec<_>>().join(", ")
    };
    let majority = all / 2 + 1;
    let message = if silent.is_empty() {
        format!("{have} of {all} coordinators answered, none could serve: {}", list(&answered))
    } else if have >= majority {
        format!(
            "{have} of {all} coordinators answered, none could serve: {}; not answering: {}",
            list(&answered),
            list(&silent)
        )
    } else {
        format!(
            "{have} of {all} coordinators answered, a majority is {majority}; not answering: {}",
            list(&silent)
        )
    };
    let start = "start the others: `systemctl start quorate-coordinator` (without systemd, \
                 `quorate coordinator run --config …`)";
    let recover = format!(
        "if most are lost for good, run `quorate declare-dead`, or `{}` on a surviving \
         coordinator's host",
        quorate_attest::shell::quorate("recover collect").option("--out", "survivor.collection")
    );
    let restore = quorate_attest::shell::quorate("recover collect")
        .option("--backup", "BACKUP")
        .option("--out", "survivor.collection");
    let hosts_on = have + silent.iter().filter(|attempt| has_running_host(attempt)).count();
    let help = if let Some(one) = answered.iter().find(|one| one.why.contains(IS_SUSPENDED)) {
        one.why.clone()
    } else if have < majority && silent.iter().any(|one| Attempt::is_rejection(&one.why)) {
        REJECTED.to_owned()
    } else if have < majority && hosts_on >= majority {
        let last = if have == 0 {
            format!("if every store is lost, run `{restore}`")
        } else {
            STALE.to_owned()
        };
        format!(
            "most of their hosts are on: run `quorate doctor` there, remove the cause that it \
             names, such as a full disk, and {start}; `quorate help recover` is only for lost \
             stores; {last}"
        )
    } else if have == 0 {
        format!(
            "if the coordinators were replaced since your last command, add a current one to \
             `endpoints` in your configuration; otherwise {start}; \
             {recover}; if you have collected, continue with `quorate recover plan`; if every \
             coordinator's store is lost, run `{restore}` instead"
        )
    } else if have >= majority {
        "repeat the command after the election; if it fails again, check that the coordinators can \
         connect to each other's peer ports; `--stale` reads from any coordinator that answers"
            .to_owned()
    } else {
        format!("{start}; {recover}; {STALE}")
    };
    Failure::known(ErrorCode::NoQuorum, message).help(help)
}

/// Returns whether another host has refused the connection, which one that is off cannot do.
fn has_running_host(attempt: &Attempt) -> bool {
    let is_local = attempt.address.starts_with("localhost:")
        || attempt.address.parse().is_ok_and(|it: SocketAddr| it.ip().is_loopback());
    !is_local && attempt.cause == AttemptCause::Os(ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(id: u64, cause: AttemptCause, answered: bool) -> Attempt {
        let address = format!("192.0.2.{id}:7700");
        Attempt { id, why: format!("{address}: {cause}"), cause, address, answered }
    }

    #[test]
    fn no_recovery_is_offered_while_most_hosts_are_on() {
        for (kind, is_offered) in
            [(ErrorKind::ConnectionRefused, false), (ErrorKind::HostUnreachable, true)]
        {
            let failed = |id| attempt(id, AttemptCause::Os(kind), false);
            let help = no_quorum(&Attempts([1, 2, 3].map(failed).into())).help.clone().unwrap();
            assert_eq!(help.contains("recover collect --out"), is_offered, "{help}");
        }
    }

    #[test]
    fn a_caller_whose_certificate_is_refused_is_offered_no_recovery() {
        let other = |id, why: &str| attempt(id, AttemptCause::Other(why.to_owned()), id == 3);
        let alert = "received fatal alert: UnknownCA";
        let attempts = vec![other(1, alert), other(2, alert), other(3, "no leader is known")];
        let help = no_quorum(&Attempts(attempts)).help.clone().unwrap();
        assert!(help.contains("has been removed") && !help.contains("declare-dead"), "{help}");
    }

    #[test]
    fn a_missing_majority_is_counted_and_the_silent_ones_are_named_by_id() {
        let refused = AttemptCause::Os(ErrorKind::ConnectionRefused);
        let mut attempts = Attempts(vec![
            attempt(3, refused.clone(), false),
            attempt(1, AttemptCause::Other("no leader is known".to_owned()), true),
            attempt(2, refused, false),
        ]);
        let failure = no_quorum(&attempts);
        assert_eq!(
            failure.message,
            "1 of 3 coordinators answered, a majority is 2; not answering: 2 (connection refused), 3 \
             (connection refused)"
        );
        assert!(failure.help.as_ref().is_some_and(|help| help.contains("--stale")));
        attempts.0.retain(|attempt| attempt.answered);
        let failure = no_quorum(&attempts);
        assert!(failure.message.ends_with("none could serve: 1 (no leader is known)"));
    }
}
