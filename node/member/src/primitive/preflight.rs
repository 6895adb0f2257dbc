//! The adapter's part of a preflight: measurements that operators see before they vote.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::reading::Reading;

use super::Precondition;

/// The time that an adapter gets for one preflight or preparation in all.
pub const PREFLIGHT_MAX: Duration = Duration::from_secs(120);

/// The measurements that show whether an action can be finished and verified.
///
/// Taking them has no effect on the target. `None` means that the adapter cannot tell.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Preflight {
    /// The conditions that must hold before the action starts.
    pub preconditions: Vec<Precondition>,
    /// Free bytes on the volume that the action writes to.
    pub free_bytes: Option<u64>,
    /// Bytes that the action needs on that volume.
    pub needed_bytes: Option<u64>,
    /// Estimated duration of the action and its verification.
    pub estimate: Option<Duration>,
    /// The revision or height of the data that the action keeps.
    pub position: Option<u64>,
    /// Whether that data replaces the member's own, so that the member's later writes are lost.
    pub replaces_data: bool,
    /// The role, history and position of the data that the action keeps or puts in place. It takes
    /// precedence over `position`.
    pub kept: Option<Reading>,
    /// The member that holds the kept data, if it is not this agent's: the standby that a failover promotes.
    pub keeper: Option<MemberId>,
    /// Readings of running members that the adapter has just taken itself. They replace the agents' own.
    pub members: BTreeMap<MemberId, Reading>,
    /// Consequences that operators should know, one sentence each.
    pub warnings: Vec<String>,
}

impl Preflight {
    /// Returns a preflight with these preconditions and no other measurement.
    #[must_use]
    pub fn new(preconditions: Vec<Precondition>) -> Self {
        Self { preconditions, ..Self::default() }
    }
}
