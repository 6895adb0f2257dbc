//! The exit codes. Scripts can rely on them; `quorate help exit-codes` prints the table.

use std::process::ExitCode;

use quorate_proto::error_code::ErrorCode;

use crate::failure::Failure;

/// The result of a command.
pub type CommandResult = Result<Exit, Failure>;

/// A command's exit code. The numbers are part of the interface and never change their meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Exit {
    /// Success.
    Ok = 0,
    /// A failure that no other code covers.
    Error = 1,
    /// The command line or an argument is wrong; nothing was sent.
    Usage = 2,
    /// A negative answer, or a failed verification.
    Negative = 3,
    /// No quorum, no leader or no reachable coordinator; the outcome of a write may be unknown.
    NoQuorum = 4,
    /// A budget, cooldown or caller limit; the message says when it is next allowed.
    RateLimited = 5,
    /// The confirmation is missing; the message names the flag to add.
    NotConfirmed = 6,
    /// A precondition failed: a rule, the slot, an expectation or a closed proposal.
    Precondition = 7,
    /// This identity is not authorised.
    NotAuthorised = 8,
    /// `--wait` timed out; the operation continues.
    WaitTimedOut = 9,
    /// `status --check`: a cluster is degraded.
    Degraded = 10,
    /// `status --check`: the state of a cluster is unknown.
    Unknown = 11,
    /// `status --check`: a cluster does not serve.
    NotServing = 12,
    /// Ctrl-C.
    Interrupted = 130,
    /// SIGTERM.
    Terminated = 143,
}

impl Exit {
    /// Every code, in numerical order.
    pub const ALL: [Exit; 15] = [
        Exit::Ok,
        Exit::Error,
        Exit::Usage,
        Exit::Negative,
        Exit::NoQuorum,
        Exit::RateLimited,
        Exit::NotConfirmed,
        Exit::Precondition,
        Exit::NotAuthorised,
        Exit::WaitTimedOut,
        Exit::Degraded,
        Exit::Unknown,
        Exit::NotServing,
        Exit::Interrupted,
        Exit::Terminated,
    ];

    /// Returns the process's exit code.
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// Returns the meaning that `help exit-codes` prints.
    pub const fn meaning(self) -> &'static str {
        match self {
            Exit::Ok => "ok",
            Exit::Error => "error",
            Exit::Usage => "usage: the command line or an argument is wrong",
            Exit::Negative => "negative answer, or a verification failed",
            Exit::NoQuorum => "no quorum, or no coordinator could be reached",
            Exit::RateLimited => "rate-limited: the message says when it is next allowed",
            Exit::NotConfirmed => "not confirmed: the message names the flag to add",
            Exit::Precondition => {
                "precondition failed: a rule, a running action or an --expect option"
            }
            Exit::NotAuthorised => "not authorised: this identity may not do it",
            Exit::WaitTimedOut => "the wait timed out; the operation continues",
            Exit::Degraded => "status --check: a cluster is degraded",
            Exit::Unknown => "status --check: the state of a cluster is unknown",
            Exit::NotServing => "status --check: a cluster is not serving",
            Exit::Interrupted => "interrupted (SIGINT)",
            Exit::Terminated => "terminated (SIGTERM)",
        }
    }
}

impl From<ErrorCode> for Exit {
    fn from(code: ErrorCode) -> Self {
        code.exit().into()
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        ExitCode::from(exit.code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_has_one_meaning_and_each_meaning_one_code() {
        for (at, exit) in Exit::ALL.into_iter().enumerate() {
            for other in &Exit::ALL[at + 1..] {
                assert!(exit.code() < other.code());
                assert_ne!(exit.meaning(), other.meaning());
            }
        }
    }
}
