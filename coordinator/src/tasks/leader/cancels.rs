//! The leader's timing of cancellations.

use std::{collections::BTreeMap, time::Duration};

use quorate_attest::leaf::CancelCause;
use quorate_core::{Body, Cancellable};
use quorate_platform::pace;
use tokio::time::Instant;

/// The time for which a leader must have known a cause before it cancels. After an outage every agent
/// looks silent until it has reconnected, and an executor that is running declines an expired decision
/// itself, with its reason.
const CONFIRM: Duration = Duration::from_secs(5);

/// The time since which each decision, by leaf index, has been cancellable.
#[derive(Debug, Default)]
pub(super) struct Cancels(BTreeMap<u64, Instant>);

impl Cancels {
    /// Returns the commands to propose now. Only decisions among the `certified` leaves are cancelled.
    pub(super) fn ready(&mut self, due: Vec<Cancellable>, certified: u64) -> Vec<Body> {
        let now = Instant::now();
        let before = std::mem::take(&mut self.0);
        let mut ready = Vec::new();
        for one in due.into_iter().filter(|one| one.leaf.get() < certified) {
            let since = before.get(&one.leaf.get()).copied().unwrap_or(now);
            self.0.insert(one.leaf.get(), since);
            if one.cause == CancelCause::OperatorsFirst || now >= since + pace::extend(CONFIRM) {
                ready.push(Body::Cancel { cluster: one.cluster, number: one.number });
            }
        }
        ready
    }
}
