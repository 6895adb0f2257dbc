//! Errors of a call, and the retry policy.

use std::error::Error as _;
use std::fmt;
use std::io::ErrorKind;
use std::time::Duration;

use thiserror::Error;
use tonic::{Code, Status};

use super::channel::{Endpoint, causes, never_sent, os_error, root_cause};
use crate::error_code::ErrorCode;
use crate::exit_code::ExitCode;
use crate::problem::Problem;
use quorate_platform::resolve;

/// A failed attempt at one coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Attempt {
    pub id: u64,
    pub address: String,
    /// The whole error.
    pub why: String,
    pub cause: AttemptCause,
    /// Whether it responded, with a retryable error or the leader's id.
    pub answered: bool,
}

impl Attempt {
    /// Returns whether the error `why` is that of a coordinator which has refused the caller's certificate.
    #[must_use]
    pub fn is_rejection(why: &str) -> bool {
        use rustls::AlertDescription::{
            AccessDenied, BadCertificate, CertificateUnknown, UnknownCA,
        };
        // The alert follows the handshake, and HTTP/2 keeps only the text of that error.
        let alerts = [AccessDenied, BadCertificate, CertificateUnknown, UnknownCA];
        let mut texts = alerts.into_iter().map(|it| rustls::Error::AlertReceived(it).to_string());
        texts.any(|text| why.contains(&text))
    }
}

/// The cause of a failed attempt, for a message that names the coordinator already.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AttemptCause {
    /// The operating system could not connect, or lost the connection.
    #[error("{0}")]
    Os(ErrorKind),
    /// Any other failure, or the coordinator's own words.
    #[error("{0}")]
    Other(String),
}

/// The last failed attempt at each coordinator that was tried. One that the call's deadline cut short
/// does not replace an answer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attempts(pub Vec<Attempt>);

impl fmt::Display for Attempts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, Attempt { address, why, .. }) in self.0.iter().enumerate() {
            let separator = if at == 0 { "" } else { "; " };
            write!(f, "{separator}{address}: {why}")?;
        }
        Ok(())
    }
}

impl Attempts {
    pub(super) fn has_answer_of(&self, endpoint: &Endpoint) -> bool {
        self.0.iter().any(|attempt| attempt.answered && attempt.address == endpoint.address)
    }

    pub(super) fn note(&mut self, endpoint: &Endpoint, why: String, answered: bool) {
        self.note_cause(endpoint, (why.clone(), AttemptCause::Other(why)), answered);
    }

    pub(super) fn note_cause(
        &mut self,
        endpoint: &Endpoint,
        failure: (String, AttemptCause),
        answered: bool,
    ) {
        let Endpoint { id, address } = endpoint.clone();
        let pending = resolve::pending(&address).filter(|_| !answered);
        let (why, cause) = pending.map_or(failure, |why| (why.clone(), AttemptCause::Other(why)));
        self.0.retain(|attempt| attempt.address != address);
        self.0.push(Attempt { id, address, why, cause, answered });
    }
}

/// A failure of a call.
#[derive(Debug, Clone, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum CallError {
    /// A coordinator refused, with a reason.
    #[error("{0}")]
    Refused(Box<Problem>),
    /// No coordinator responded in time, and nothing that was sent can have taken effect.
    #[error("no coordinator could be reached: {attempts}")]
    Unreachable { attempts: Attempts },
    /// It may have taken effect. Repeating it with the same request id is safe.
    #[error("the outcome is unknown: {attempts}")]
    OutcomeUnknown {
        /// The id to repeat it with; empty for a read.
        request_id: String,
        attempts: Attempts,
    },
    #[error(
        "{address} does not serve quorate.v1; this may be a coordinator's peer port; the public one \
         is the port before it. Or that coordinator runs an older release: upgrade it"
    )]
    NotServed { address: String },
    /// A status without a Quorate reason, from tonic or a proxy.
    #[error("{}: {}", .0.code().description(), .0.message())]
    Status(Box<Status>),
}

impl CallError {
    /// Adds the address if the method is unknown there, which means a wrong server or port.
    pub(super) fn at(self, endpoint: &Endpoint) -> Self {
        if let Self::Status(status) = &self
            && status.code() == Code::Unimplemented
        {
            return Self::NotServed { address: endpoint.address.clone() };
        }
        self
    }

    /// Returns the refusal, if a coordinator refused.
    #[must_use]
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Refused(problem) => Some(problem),
            Self::Unreachable { .. }
            | Self::OutcomeUnknown { .. }
            | Self::NotServed { .. }
            | Self::Status(_) => None,
        }
    }

    /// Returns the exit code of the command line.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Refused(problem) => problem.exit_code(),
            Self::Unreachable { .. } | Self::OutcomeUnknown { .. } => ExitCode::NoQuorum,
            Self::NotServed { .. } => ExitCode::Error,
            Self::Status(status) => match status.code() {
                Code::Unauthenticated | Code::PermissionDenied => ExitCode::NotAuthorised,
                Code::InvalidArgument | Code::OutOfRange => ExitCode::Usage,
                Code::Ok
                | Code::Cancelled
                | Code::Unknown
                | Code::DeadlineExceeded
                | Code::NotFound
                | Code::AlreadyExists
                | Code::ResourceExhausted
                | Code::FailedPrecondition
                | Code::Aborted
                | Code::Unimplemented
                | Code::Internal
                | Code::Unavailable
                | Code::DataLoss => ExitCode::Error,
            },
        }
    }
}

/// The next step after a failed attempt.
pub(super) enum Reaction {
    /// Final: asking again changes nothing.
    Final(CallError),
    /// Final at this coordinator only: ask another one.
    Local(CallError),
    /// Ask the coordinator with this Raft node id, at once.
    AskLeader(u64),
    /// It was overloaded and did not process the request. Retry after this delay.
    Wait(Box<Problem>, Duration),
    /// Ask again, a little later.
    Again(RetryCause),
}

pub(super) struct RetryCause {
    pub(super) why: String,
    pub(super) cause: AttemptCause,
    /// The attempt may have taken effect.
    pub(super) unknown: bool,
    /// A coordinator responded; this is not a transport failure.
    pub(super) answered: bool,
    /// The delay that the server requested.
    pub(super) delay: Option<Duration>,
}

/// Classifies a failed attempt.
pub(super) fn classify(status: Status) -> Reaction {
    if let Some(problem) = Problem::from_status(&status) {
        if let Some(leader) = problem.leader_id().filter(|&id| id != 0) {
            return Reaction::AskLeader(leader);
        }
        if let (ErrorCode::Overloaded | ErrorCode::CallerLimited, Some(delay)) =
            (problem.code(), problem.delay())
        {
            return Reaction::Wait(Box::new(problem), delay);
        }
        if !problem.is_retryable() {
            let is_local = problem.coordinator().is_some();
            let refused = CallError::Refused(Box::new(problem));
            return if is_local { Reaction::Local(refused) } else { Reaction::Final(refused) };
        }
        let unknown = problem.code() == ErrorCode::OutcomeUnknown;
        let delay = problem.delay();
        return Reaction::Again(RetryCause {
            why: problem.message().to_owned(),
            cause: AttemptCause::Other(problem.cause().to_owned()),
            unknown,
            answered: true,
            delay,
        });
    }
    match status.code() {
        // A failure of the connection has a source; an answer of the server has none.
        Code::Internal | Code::ResourceExhausted | Code::DataLoss if status.source().is_none() => {
            Reaction::Local(CallError::Status(Box::new(status)))
        }
        // TLS refusals surface as `Unknown`; a server's own timeout as `Cancelled`.
        Code::Unavailable
        | Code::Unknown
        | Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Internal
        | Code::ResourceExhausted
        | Code::DataLoss => {
            let unknown = !never_sent(&status);
            let why = root_cause(&status);
            let innermost = causes(&status).last().map(ToString::to_string);
            let other = AttemptCause::Other(innermost.unwrap_or_else(|| why.clone()));
            Reaction::Again(RetryCause {
                why,
                cause: os_error(&status).map_or(other, AttemptCause::Os),
                unknown,
                answered: false,
                delay: None,
            })
        }
        Code::Ok
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Unauthenticated => Reaction::Final(CallError::Status(Box::new(status))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unimplemented_method_is_reported_as_a_wrong_port() {
        let endpoint = Endpoint { id: 1, address: "10.0.0.1:7701".to_owned() };
        let of = |status| CallError::Status(Box::new(status)).at(&endpoint).to_string();
        let words = of(Status::unimplemented(""));
        assert!(words.starts_with("10.0.0.1:7701 does not serve quorate.v1;"), "{words}");
        assert!(!of(Status::internal("broken")).contains("10.0.0.1"));
    }
}
