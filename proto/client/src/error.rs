//! The error of every operation.

use std::fmt;

use quorate_platform::guard::GuardError;
use quorate_proto::client::CallError;
use quorate_proto::error_code::ErrorCode;

/// The kind of an [`Error`], which tells a program how to react.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The configuration, a key, a certificate or this host's clock cannot be used.
    Configuration,
    /// A filter names something that does not exist, or a period is empty.
    Filter,
    /// No coordinator, or no majority of them, answered in time. Repeating the call is safe.
    Unavailable,
    /// The proposal ended before the vote arrived, often because the other votes were enough.
    ProposalClosed,
    /// A coordinator refused for another reason; see [`Error::reason`].
    Refused,
    /// This key has signed the opposite verdict on the proposal. Nothing was signed.
    AlreadyVoted,
    /// The vote guard is damaged or cannot be written. Nothing was signed.
    Guard,
    /// A certificate, the log or a proposal's text did not verify.
    Unverified,
    /// The decision is in the log, but a later entry voids it.
    Voided,
}

/// A failed operation. Its message names the cause and, where there is one, the next step.
#[derive(Debug, Clone, derive_more::Display)]
#[non_exhaustive]
#[display("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: String,
    reason: Option<&'static str>,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), reason: None }
    }

    /// Creates an error whose message is `context`, then `cause` and its sources.
    pub(crate) fn caused(
        kind: ErrorKind,
        context: impl fmt::Display,
        cause: &dyn std::error::Error,
    ) -> Self {
        let causes = std::iter::successors(Some(cause), |cause| cause.source());
        // Some errors already include their source in their message.
        let message = causes.map(ToString::to_string).fold(context.to_string(), |text, cause| {
            if text.contains(&cause) { text } else { format!("{text}: {cause}") }
        });
        Self::new(kind, message)
    }

    /// Returns the kind.
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns the stable reason of a coordinator's refusal, such as `UNKNOWN_VALIDATOR`.
    /// `quorate help reasons` lists them.
    pub const fn reason(&self) -> Option<&str> {
        self.reason
    }
}

impl std::error::Error for Error {}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        let code = error.problem().map(|problem| problem.code());
        let kind = match &error {
            CallError::Unreachable { .. } | CallError::OutcomeUnknown { .. } => {
                ErrorKind::Unavailable
            }
            CallError::Refused(problem) if problem.is_retryable() => ErrorKind::Unavailable,
            CallError::Refused(_) if code == Some(ErrorCode::ProposalClosed) => {
                ErrorKind::ProposalClosed
            }
            CallError::Refused(_) | CallError::Status(_) => ErrorKind::Refused,
            CallError::NotServed { .. } => ErrorKind::Configuration,
        };
        Self { kind, message: error.to_string(), reason: code.map(ErrorCode::reason) }
    }
}

impl From<GuardError> for Error {
    fn from(error: GuardError) -> Self {
        let is_second = matches!(error, GuardError::SignedOtherwise { .. });
        let kind = if is_second { ErrorKind::AlreadyVoted } else { ErrorKind::Guard };
        Self::caused(kind, "the vote was not signed", &error)
    }
}
