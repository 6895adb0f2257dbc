//! The error of every operation: a kind, a stable reason, a message and metadata.
//!
//! A coordinator's refusal arrives as a gRPC status and keeps its reason. A failure detected on this
//! host has a [`LocalReason`].

pub mod exit;
pub(crate) mod remote;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use quorate_attest::redact;
use quorate_member::profile::FlagError;
use quorate_proto::error_code::ErrorCode;
pub use quorate_proto::inspection::causes as chain;
use serde::Serialize;

use self::exit::Exit;

macro_rules! local_reasons {
    ($($variant:ident = $word:literal, $kind:ident, $meaning:literal;)*) => {
        /// A reason that arises in this program, not in a coordinator.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum LocalReason {
            $(#[doc = $meaning] $variant,)*
        }

        impl LocalReason {
            /// Every local reason, alphabetically.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the stable reason code.
            pub const fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)*
                }
            }

            /// Returns the exit code of such a failure.
            pub const fn kind(self) -> Exit {
                match self {
                    $(Self::$variant => Exit::$kind,)*
                }
            }

            /// Returns the meaning, for `help reasons` and the reference.
            pub const fn meaning(self) -> &'static str {
                match self {
                    $(Self::$variant => $meaning,)*
                }
            }
        }
    };
}

local_reasons! {
    ArmingRefused = "ARMING_REFUSED", Precondition,
        "a host or cluster was not armed or disarmed; the message says why";
    BadArgument = "BAD_ARGUMENT", Usage, "a flag, an argument or a value is wrong";
    ChecklistOpen = "CHECKLIST_OPEN", Precondition,
        "a closing check did not pass automatically and was not signed off";
    ClusterServes = "CLUSTER_SERVES", Precondition,
        "the cluster serves and has no dead member, so `declare-dead` has nothing to do";
    ConfigInvalid = "CONFIG_INVALID", Usage, "a configuration is wrong or names no coordinator";
    DemoFailed = "DEMO_FAILED", Error, "a process of the demo ended, or a step did not happen";
    FileExists = "FILE_EXISTS", Error, "the file already exists; nothing is overwritten";
    FileFailed = "FILE_FAILED", Error, "a file could not be read or written";
    GateClosed = "GATE_CLOSED", Precondition,
        "the gate cannot confirm that the member may start; `why` says what is missing";
    GuaranteeBroken = "GUARANTEE_BROKEN", Negative,
        "`demo --assert` found a guarantee that does not hold";
    HoldRefused = "HOLD_REFUSED", Precondition,
        "this host's agent cannot hold or release its member; the message says why";
    Interrupted = "INTERRUPTED", Interrupted, "stopped by Ctrl-C, or a wait whose output was closed";
    LabFailed = "LAB_FAILED", Error,
        "`system test` cannot create its throw-away hosts, or run a command on them";
    NotConfirmed = "NOT_CONFIRMED", NotConfirmed, "a dangerous action was not confirmed";
    NotKnownYet = "NOT_KNOWN_YET", Precondition,
        "the coordinator is still reading its log, or did not answer; repeat the command";
    NotServed = "NOT_SERVED", Error,
        "the address is not a coordinator's client port, or that coordinator runs an older release";
    PortBusy = "PORT_BUSY", Error, "a port that the demo or `up` needs is taken";
    RecoveryRefused = "RECOVERY_REFUSED", Precondition,
        "this host or this plan does not allow that step of `recover`; the message says why";
    ServerFailed = "SERVER_FAILED", Error, "a server could not start, or a fault stopped it";
    SshAgentFailed = "SSH_AGENT_FAILED", Error,
        "ssh-agent is unreachable, lacks the key, or refused to sign";
    VerificationFailed = "VERIFICATION_FAILED", Negative,
        "a note, proof, leaf or log did not verify";
    WaitTimedOut = "WAIT_TIMED_OUT", WaitTimedOut, "the awaited state was not reached in time";
    WouldEquivocate = "WOULD_EQUIVOCATE", Precondition,
        "this key has already signed a conflicting statement";
}

/// A failed operation. It is boxed, because almost every function may return one.
#[derive(Debug, Clone, Serialize, derive_more::Display)]
#[serde(transparent)]
#[display("{}", self.without_keys().message)]
pub struct Failure(Box<Facts>);

/// The content of a failure.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Facts {
    /// The exit code, which also tells a caller how to react.
    #[serde(skip)]
    pub kind: Exit,
    /// The gRPC code's name, or `LOCAL` for a failure detected on this host.
    pub code: String,
    /// The stable reason.
    pub reason: String,
    /// The operation and the cause.
    pub message: String,
    /// Every dynamic part of the message.
    pub metadata: BTreeMap<String, String>,
    /// When the same request is next allowed, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_allowed: Option<String>,
    /// The standard remedy for the reason, shown only in human-readable output.
    #[serde(skip)]
    pub remedy: Option<&'static str>,
    /// The next step, usually a command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
    /// For a missing confirmation: the message without the flags that give it.
    #[serde(skip)]
    pub(crate) unconfirmed: Option<String>,
}

impl From<Facts> for Failure {
    fn from(facts: Facts) -> Self {
        Self(Box::new(facts))
    }
}

impl From<FlagError> for Failure {
    fn from(error: FlagError) -> Self {
        let mut failure = Self::usage(error.to_string());
        failure.help = error.help;
        failure
    }
}

impl std::ops::Deref for Failure {
    type Target = Facts;

    fn deref(&self) -> &Facts {
        &self.0
    }
}

impl std::ops::DerefMut for Failure {
    fn deref_mut(&mut self) -> &mut Facts {
        &mut self.0
    }
}

/// Returns the valid key that is closest to the unknown one in a parser's message, if it looks like a typo.
fn nearest_key(message: &str) -> Option<&str> {
    let (unknown, expected) =
        message.split_once("unknown field `")?.1.split_once("`, expected ")?;
    let keys = expected.lines().next()?.split('`').skip(1).step_by(2);
    let distances = keys.map(|key| (strsim::damerau_levenshtein(unknown, key), key));
    distances.min().filter(|(distance, _)| *distance <= unknown.len().div_ceil(3)).map(|it| it.1)
}

impl Failure {
    /// Creates a failure without metadata.
    pub fn bare(kind: Exit, code: &str, reason: &str, message: impl Into<String>) -> Self {
        Self::from(Facts {
            kind,
            code: code.to_owned(),
            reason: reason.to_owned(),
            message: message.into(),
            metadata: BTreeMap::new(),
            next_allowed: None,
            remedy: None,
            unconfirmed: None,
            help: None,
        })
    }

    /// Creates a failure detected on this host.
    pub fn local(reason: LocalReason, message: impl Into<String>) -> Self {
        let mut message = message.into();
        if let Some(key) = nearest_key(&message) {
            message = format!("{}; did you mean `{key}`?", message.trim_end());
        }
        Self::bare(reason.kind(), "LOCAL", reason.word(), message)
    }

    /// Creates a locally detected failure with a reason that coordinators also use.
    pub fn known(code: ErrorCode, message: impl Into<String>) -> Self {
        Self::bare(code.exit().into(), code.grpc().name(), code.reason(), message)
    }

    /// Changes the reason to one that coordinators also use.
    #[must_use]
    pub fn known_as(mut self, code: ErrorCode) -> Self {
        self.kind = code.exit().into();
        code.reason().clone_into(&mut self.reason);
        self
    }

    /// Creates a usage error.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::local(LocalReason::BadArgument, message)
    }

    /// Creates the failure for a file that could not be read or written.
    pub fn file(path: &Path, error: impl Display) -> Self {
        Self::local(LocalReason::FileFailed, format!("{}: {error}", path.display()))
            .with("path", path.display())
    }

    /// Creates the failure for a configuration that is wrong.
    pub fn config(message: impl Into<String>) -> Self {
        Self::local(LocalReason::ConfigInvalid, message)
    }

    /// Creates the failure for something that is in the way at `path`.
    pub fn exists(path: &Path, why: &str) -> Self {
        Self::local(LocalReason::FileExists, format!("{}: {why}", path.display()))
    }

    /// Creates a verification failure.
    pub fn unverified(message: impl Into<String>) -> Self {
        Self::local(LocalReason::VerificationFailed, message)
    }

    /// Adds one metadata entry.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Display) -> Self {
        self.metadata.insert(key.to_owned(), value.to_string());
        self
    }

    /// Returns the same failure with private keys masked, such as one given in place of a path.
    pub fn without_keys(&self) -> Self {
        let mut masked = self.clone();
        let Facts { message, metadata, help, .. } = &mut *masked;
        for text in metadata.values_mut().chain(help).chain([message]) {
            *text = redact::private_keys(text);
        }
        masked
    }

    /// Words it together with its next step, for one line of a report.
    pub fn with_help(&self) -> String {
        self.help.as_ref().map_or_else(|| self.to_string(), |help| format!("{self}; {help}"))
    }

    /// Adds the next step.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }
}

impl std::error::Error for Failure {}
