//! An API error: an [`ErrorCode`], a message, metadata and a retry time.
//!
//! Servers convert it to a `tonic::Status` with `google.rpc` details, and clients convert it back.
//! The CLI and the HTTP routes print it as one JSON object.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::error_code::{ErrorCode, Retry};
use crate::exit_code::ExitCode;
use crate::pb::v1::Refusal;
use crate::wkt::Timestamp;

/// The domain of Quorate's `google.rpc.ErrorInfo`.
pub const DOMAIN: &str = "quorate.v1";

/// Longest metadata value and message, in bytes: details travel in an HTTP/2 header block of at
/// most 16 KiB.
pub const TEXT_BYTES_MAX: usize = 512;

const NEXT_ALLOWED: &str = "next_allowed";
const COMMAND: &str = "command";
const COORDINATOR: &str = "coordinator";

/// A refused request, with its cause and remedy.
#[derive(Debug, Clone, PartialEq)]
pub struct Problem {
    code: ErrorCode,
    message: String,
    metadata: BTreeMap<String, String>,
    retry_after: Option<Duration>,
}

impl Problem {
    /// Creates a problem. `message` is one sentence with the cause and all relevant values.
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: bounded(message.into()),
            metadata: BTreeMap::new(),
            retry_after: None,
        }
    }

    /// Adds metadata. Keys are snake_case, as listed in the error table.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.metadata.insert(key.to_owned(), bounded(value.to_string()));
        self
    }

    /// Adds several metadata entries.
    #[must_use]
    pub fn with_all<K: Into<String>, V: Into<String>>(
        mut self,
        facts: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        self.metadata.extend(facts.into_iter().map(|(k, v)| (k.into(), bounded(v.into()))));
        self
    }

    /// Sets the retry delay.
    #[must_use]
    pub fn retry_after(mut self, delay: Duration) -> Self {
        self.retry_after = Some(delay);
        self
    }

    /// Sets the next allowed time, and the delay from `now`.
    #[must_use]
    pub fn next_allowed(self, at: Timestamp, now: Timestamp) -> Self {
        let problem = self.with(NEXT_ALLOWED, at);
        problem.retry_after(until(at, now))
    }

    /// Sets the command that would resolve it.
    #[must_use]
    pub fn command(self, command: impl fmt::Display) -> Self {
        self.with(COMMAND, command)
    }

    /// Marks the refusal as local to coordinator `id`, and names it in the message. Clients then try
    /// the next coordinator.
    #[must_use]
    pub fn local_to(mut self, id: u64) -> Self {
        self.message = bounded(format!("coordinator {id}: {}", self.message));
        self.with(COORDINATOR, id)
    }

    /// Returns the coordinator to which the refusal is local, if it is.
    #[must_use]
    pub fn coordinator(&self) -> Option<u64> {
        self.fact(COORDINATOR)?.parse().ok()
    }

    /// Returns the code.
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        self.code
    }

    /// Returns the message.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns the message without the name that [`Self::local_to`] gave it.
    #[must_use]
    pub fn cause(&self) -> &str {
        let named = self.coordinator().and_then(|_| self.message.split_once(": "));
        named.map_or(&self.message, |(_, cause)| cause)
    }

    /// Returns the metadata.
    #[must_use]
    pub const fn metadata(&self) -> &BTreeMap<String, String> {
        &self.metadata
    }

    /// Returns one metadata value.
    #[must_use]
    pub fn fact(&self, key: &str) -> Option<&str> {
        self.metadata.get(key).map(String::as_str)
    }

    /// Returns the retry delay.
    #[must_use]
    pub const fn delay(&self) -> Option<Duration> {
        self.retry_after
    }

    /// Returns the next allowed time.
    #[must_use]
    pub fn allowed_at(&self) -> Option<Timestamp> {
        self.fact(NEXT_ALLOWED)?.parse().ok()
    }

    /// Returns the exit code of the command line.
    #[must_use]
    pub const fn exit_code(&self) -> ExitCode {
        self.code.exit()
    }

    /// Returns whether the same request, repeated soon, may be answered.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self.code.retry() {
            Retry::Soon => true,
            Retry::Never | Retry::Later => false,
        }
    }

    /// Returns the leader that a `NOT_LEADER` names: its Raft node id.
    #[must_use]
    pub fn leader_id(&self) -> Option<u64> {
        let named = self.fact("leader_id").filter(|_| self.code == ErrorCode::NotLeader);
        named?.parse().ok()
    }

    /// Converts it to the JSON object `{"error":{…}}`.
    #[must_use]
    pub fn document(&self) -> ErrorDocument {
        ErrorDocument {
            error: ErrorObject {
                code: self.code.grpc().name().to_owned(),
                reason: self.code.reason().to_owned(),
                message: self.message.clone(),
                metadata: self.metadata.clone(),
                next_allowed: self.fact(NEXT_ALLOWED).map(str::to_owned),
                help: self.code.help(),
            },
        }
    }
}

impl fmt::Display for Problem {
    /// Writes the message, the retry time, the remedy and the command.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message.trim_end_matches('.'))?;
        f.write_str(".")?;
        if let Some(at) = self.fact(NEXT_ALLOWED) {
            write!(f, " Next allowed at {at}.")?;
        }
        write!(f, " {}", self.code.row().remedy)?;
        match self.fact(COMMAND) {
            Some(command) => write!(f, " Command: {command}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Problem {}

impl From<&Problem> for Refusal {
    fn from(problem: &Problem) -> Self {
        Self {
            reason: problem.code.reason().to_owned(),
            message: problem.message.clone(),
            rule: problem.fact("rule").unwrap_or_default().to_owned(),
            metadata: problem.metadata.clone(),
            next_allowed: problem.allowed_at(),
            command: problem.fact(COMMAND).unwrap_or_default().to_owned(),
            ..Self::default()
        }
    }
}

/// An error as the CLI and the HTTP routes print it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ErrorDocument {
    /// The error.
    pub error: ErrorObject,
}

/// The content of an [`ErrorDocument`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ErrorObject {
    /// gRPC code, for example `FAILED_PRECONDITION`.
    pub code: String,
    /// Stable reason.
    pub reason: String,
    /// One sentence.
    pub message: String,
    /// The metadata.
    pub metadata: BTreeMap<String, String>,
    /// The next allowed time in RFC 3339; absent if waiting does not help.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_allowed: Option<String>,
    /// The path of its documentation.
    pub help: String,
}

/// Time from `now` until `at`, zero if it has passed.
fn until(at: Timestamp, now: Timestamp) -> Duration {
    let nanos = |t: Timestamp| i128::from(t.seconds) * 1_000_000_000 + i128::from(t.nanos);
    let left = u64::try_from((nanos(at) - nanos(now)).max(0)).unwrap_or(u64::MAX);
    Duration::from_nanos(left)
}

/// Cuts a text at [`TEXT_BYTES_MAX`], on a character boundary.
fn bounded(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        let end = text.floor_char_boundary(TEXT_BYTES_MAX);
        text.truncate(end);
    }
    text
}
