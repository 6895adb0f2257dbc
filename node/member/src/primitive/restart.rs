//! The rules that systems share when they examine the restart of their member.
//!
//! * A member that takes part with less data than it had is harmful, because clients can read that data.
//!   One that does not take part yet is only late.
//! * A running member is restarted only if it would find a quorum, and nobody waits for one that cannot.
//! * A member without its data needs a rejoin instead.

use std::fmt;

use quorate_attest::shell;

use super::Precondition;
use super::operation::Found;

/// The name of the condition that a validator remembers what it has signed.
pub const SIGNING_STATE: &str = "signing-state";

impl Found {
    /// Compares the positions, within one history, of a member that takes part. A lower one is `fallen`.
    pub fn at<P: Ord + fmt::Display>(
        now: Option<P>,
        before: Option<P>,
        fallen: fn(String) -> Self,
    ) -> Self {
        let shown = |it: &Option<P>| it.as_ref().map_or("unknown".to_owned(), P::to_string);
        let fact =
            format!("it participates at position {}, before {}", shown(&now), shown(&before));
        match now {
            _ if now >= before => Self::Reached(fact),
            Some(_) => fallen(fact),
            None => Self::Awaited(fact),
        }
    }
}

/// The voters of the member's cluster, and how many of the others accept no connection.
#[derive(Debug, Clone, Copy, derive_more::Display)]
#[display("{silent} of {all} voters accept no connection")]
pub struct Voters {
    /// The number of voters.
    pub all: usize,
    /// The number of other voters that accept no connection.
    pub silent: usize,
}

impl Voters {
    fn have_quorum(self) -> bool {
        self.all - self.silent > self.all / 2
    }

    /// Checks that the member would find a quorum after its restart. Either side is the fact.
    pub fn allow_restart(self) -> Result<String, String> {
        if self.have_quorum() {
            return Ok(self.to_string());
        }
        Err(format!(
            "{self}: after a restart it would serve nothing; start the other members, or run \
             `quorate status` for the declare-dead command"
        ))
    }

    /// Founds the state of a restarted member that does not take part, for the reason `why`.
    pub fn awaited(self, why: String) -> Found {
        if self.have_quorum() {
            return Found::Awaited(why);
        }
        Found::Stuck(format!("it runs and waits for a quorum: {self}"))
    }
}

/// The usual reason for [`needs_rejoin`].
pub const LOST_DATA: &str = "has lost its data, which no restart brings back";

/// Founds the failed condition of a `member` that only a rejoin brings back.
pub fn needs_rejoin(member: impl fmt::Display, why: &str) -> Precondition {
    let rejoin = shell::quorate("rejoin").argument(&member);
    Precondition::check("has-data", false, format!("{member} {why}: {rejoin}"))
}
