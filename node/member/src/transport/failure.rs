//! The ways in which a call fails, and which of them are silence.

use std::error::Error;
use std::io;

use thiserror::Error;

use super::AccessInvalid;

/// The reason why a call has no result.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the names describe the variants and fields")]
pub enum Failure {
    /// The host refused the connection: nothing listens there.
    #[error("{0}")]
    Refused(io::Error),
    /// No connection was made: no route, an unknown name, or a timeout.
    #[error("{0}")]
    Silent(String),
    /// The connection was accepted, then it broke off or the deadline passed.
    #[error("{0}")]
    Broken(String),
    /// The connection was accepted and TLS failed.
    #[error("TLS failed: {0}; check the address's scheme and the `tls` table")]
    Tls(String),
    /// The server rejected the credentials.
    #[error("access was denied: {0}; check the `auth` table")]
    Denied(String),
    /// The server answered with this redirect status.
    #[error("HTTP status {0}: redirects are not followed; configure the final address")]
    Redirected(u16),
    /// Nothing was sent, because a local file or setting is unusable. It says nothing of the server.
    #[error("{0}")]
    Local(String),
    /// The answer does not follow the protocol, or is too long.
    #[error("{0}")]
    Malformed(String),
    /// The gRPC server answered with an error.
    #[error("{code:?}: {message}")]
    Status { code: tonic::Code, message: String },
}

impl Failure {
    /// Returns whether no connection was accepted. No other failure may count towards a death.
    #[must_use]
    pub fn is_silence(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::Silent(_))
    }

    /// Classifies the failure of a TCP connection attempt.
    pub(super) fn connecting(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::ConnectionRefused {
            Self::Refused(error)
        } else {
            Self::Silent(error.to_string())
        }
    }
}

impl From<AccessInvalid> for Failure {
    fn from(invalid: AccessInvalid) -> Self {
        Self::Local(invalid.to_string())
    }
}

/// Lists an error and its causes, including those inside an `io::Error`, which `source` skips.
pub(super) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<io::Error>() {
        Some(io) => io.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => error.source(),
    })
}

/// Describes the innermost cause. The outer ones add nothing, and may quote a URL.
pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    causes(error).last().unwrap_or(error).to_string()
}

/// Finds the TLS error among the causes.
pub(super) fn tls_cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    causes(error).find_map(|cause| cause.downcast_ref())
}
