//! The data that a promotion loses, by the agents' readings and the executor's own survey.

use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::preflight::Loss;
use quorate_attest::reading::{ClusterReadings, ReadingNote, Source};
use quorate_member::replication::Group;
use quorate_platform::wait::Wait;

use super::fence::{Fence, POLL};
use super::survey::ReplicationSurvey;
use crate::log::trust::Succession;

/// How long the agent of a stopped primary gets to report its disk.
const DISK: Duration = Duration::from_secs(10);

/// Fetches the agents' readings. If an agent has stopped one of `lost`, it waits for the reading of
/// that disk, since only that has the last writes.
pub(super) async fn final_readings(
    (group, fence): (&Group, &Fence),
    lost: &[MemberId],
) -> Result<ClusterReadings, String> {
    let wait = Wait::at_most(DISK, POLL);
    loop {
        let all = fence.agent.cluster_readings().await;
        let is_due = |all: &ClusterReadings| {
            let notes = lost.iter().filter(|it| fence.is_fenced(it)).filter_map(|it| all.of(it));
            notes.filter(|it| it.is_fresh(all.now())).any(|it| it.source != Source::Disk)
        };
        if !(group.reads_disks() && all.as_ref().is_ok_and(is_due) && wait.again().await) {
            return all;
        }
    }
}

/// Returns the acknowledged data that is lost if `next` is promoted.
pub(super) async fn measure(
    (group, fence): (&Group, &Fence),
    lost: &[MemberId],
    (survey, next): (&ReplicationSurvey, &MemberId),
) -> Loss {
    let readings = final_readings((group, fence), lost).await;
    let readings = readings.inspect_err(|why| tracing::warn!(why, "the data loss is unknown"));
    let own = fence.agent.readings().and_then(|it| it.own());
    let (Ok(mut all), Some(own), Some(kept)) = (readings, own, survey.status(next)) else {
        return Loss::UNKNOWN;
    };
    for (member, reading) in survey.readings() {
        let names = (own.origin.clone(), own.cluster.clone(), own.agent.clone());
        all.insert(&member, ReadingNote::new(names, all.now(), reading));
    }
    // An earlier failover has given up what only the primary of that time holds.
    let is_replaced =
        |it: &MemberId| fence.isolation(it).is_some_and(|it| it.succession == Succession::Replaced);
    all.retain(|it| group.members.contains(it) && (lost.contains(it) || !is_replaced(it)));
    all.loss(&kept.reading, Some(next))
}
