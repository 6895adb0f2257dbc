//! The adapter's part of a preflight: measurements that operators see before they vote.

use std::time::Duration;

use super::Precondition;

/// The measurements that show whether an action can be finished and verified.
///
/// Taking them has no effect on the target. `None` means that the adapter cannot tell.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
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
