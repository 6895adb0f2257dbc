//! The exit codes of the command line: one meaning each.

/// The exit code of a `quorate` process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum ExitCode {
    /// Done.
    Ok = 0,
    /// Any other error.
    Error = 1,
    /// The command line or an input is malformed.
    Usage = 2,
    /// The answer is no, or a verification failed.
    Negative = 3,
    /// No quorum, or no coordinator was reachable. The outcome may be unknown.
    NoQuorum = 4,
    /// Rate-limited; retry later.
    RateLimited = 5,
    /// A confirmation is missing.
    NotConfirmed = 6,
    /// A precondition does not hold.
    Precondition = 7,
    /// Not authorised.
    NotAuthorised = 8,
    /// The time given by `--wait` ran out.
    WaitTimedOut = 9,
}

impl ExitCode {
    /// Returns the number.
    #[must_use]
    pub const fn code(self) -> u8 {
        self as u8
    }
}
