//! Failure detection, without I/O, clock or randomness.
//!
//! A suspicion is local and is never signed. A proposal is opened only when other agents' signed
//! facts agree, and executed only when enough validators vote for it. An agent that cannot reach
//! most of its peers assumes that it is partitioned itself (`partition-not-death`).

mod agreement;
mod liveness;
mod partition;

pub use self::agreement::{Agreement, PeerFact};
pub use self::liveness::{Change, Liveness, MemberView, Settings};
pub use self::partition::{Surroundings, surroundings};

use quorate_attest::id::MemberId;
use quorate_attest::log_time::LogTime;

use crate::probe::Reading;

/// This agent's suspicion that a member does not work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suspicion {
    /// The member.
    pub member: MemberId,
    /// The newest probe's reading: down or unreachable.
    pub reading: Reading,
    /// When the first of the failures in a row was seen.
    pub since: LogTime,
    /// How many in a row.
    pub failures: u32,
}
