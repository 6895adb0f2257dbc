//! Keeps the page of an outage unchanged while members start after the wait of shared hosts.

use std::{collections::BTreeMap, time::Duration};

use quorate_attest::{id::ClusterId, reading::Cause};
use quorate_proto::pb::v1::{HostReport, HostStatus};
use tokio::time::Instant;

use super::service::{Condition, Services};
use crate::tasks::host_wait::needs_permits;

/// The time that members get to start after the wait, before the page names another command.
const START_WITHIN: Duration = Duration::from_secs(30);

/// The clusters whose pages ask for permits, each with the last time at which it did.
#[derive(Default)]
pub(super) struct HostWaits(BTreeMap<ClusterId, Instant>);

impl HostWaits {
    /// Takes this coordinator's next `report`, and marks an outage as unclear right after a wait.
    pub(super) fn see(&mut self, services: &mut Services, report: &HostReport, now: Instant) {
        self.0.retain(|_, asked| now.saturating_duration_since(*asked) < START_WITHIN);
        for (cluster, service) in services {
            if service.condition == Condition::Up || service.has_cause(Cause::TwoWriters) {
                self.0.remove(cluster);
            } else if report.status() == HostStatus::Waiting {
                if needs_permits(report) && service.is_out() {
                    self.0.insert(cluster.clone(), now);
                }
            } else if self.0.contains_key(cluster) {
                service.condition = Condition::Unclear;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::page::fixture::Scene;

    /// Returns a lost quorum as it is paged when these of three hosts have confirmed.
    fn outage(waits: &mut HostWaits, confirmed: &[u64], now: Instant) -> Scene {
        let status = if confirmed.len() < 3 { HostStatus::Waiting } else { HostStatus::Confirmed };
        let report = HostReport {
            hosts: vec![1, 2, 3],
            confirmed: confirmed.to_vec(),
            status: status.into(),
            ..HostReport::default()
        };
        let mut scene = Scene::new(Condition::Down, 0);
        if needs_permits(&report) {
            "quorate hosts permit".clone_into(&mut scene.service.facts.command);
        }
        let mut services = Services::from([(scene.cluster.clone(), scene.service.clone())]);
        waits.see(&mut services, &report, now);
        scene.service = services[&scene.cluster].clone();
        scene
    }

    #[test]
    fn a_waiting_majority_asks_for_permits_until_its_members_have_had_time_to_start() {
        let (mut waits, now) = (HostWaits::default(), Instant::now());
        let page = outage(&mut waits, &[1, 2], now).pager(10).current(None).unwrap();
        assert_eq!(page.command, "quorate hosts permit");
        let mut next = |after: Duration| {
            outage(&mut waits, &[1, 2, 3], now + after).pager(99).current(Some(&page)).unwrap()
        };
        assert_eq!(next(START_WITHIN / 2), page);
        assert_eq!(next(START_WITHIN).command, "quorate declare-dead kv");
    }
}
