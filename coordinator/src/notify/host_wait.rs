//! The page of an outage while shared hosts wait for a missing one.
//!
//! The verdict sees only members that do not run, and may name a declaration. But their gates are
//! waiting, and their data is intact.

use std::{collections::BTreeMap, time::Duration};

use quorate_attest::{id::ClusterId, reading::Cause, shell};
use quorate_proto::pb::v1::{HostReport, HostStatus};
use tokio::time::Instant;

use super::{
    event::clip,
    service::{Condition, Facts, Services},
};

/// The time that members get to start after the wait, before the page names another command.
const START_WITHIN: Duration = Duration::from_secs(30);
/// The most bytes of the verdict before the description of the wait.
const VERDICT_BYTES_MAX: usize = 240;

/// The clusters whose pages ask for permits, each with the last time at which it did.
#[derive(Default)]
pub(super) struct HostWaits(BTreeMap<ClusterId, Instant>);

impl HostWaits {
    /// Adds the wait in this coordinator's `report` to each outage.
    pub(super) fn explain(&mut self, services: &mut Services, report: &HostReport, now: Instant) {
        self.0.retain(|_, asked| now.saturating_duration_since(*asked) < START_WITHIN);
        for (cluster, service) in services {
            if service.condition == Condition::Up || service.has_cause(Cause::TwoWriters) {
                self.0.remove(cluster);
            } else if report.status() == HostStatus::Waiting {
                if describe(&mut service.facts, report) && service.is_out() {
                    self.0.insert(cluster.clone(), now);
                }
            } else if self.0.contains_key(cluster) {
                service.condition = Condition::Unclear;
            }
        }
    }
}

/// Adds the wait to `facts`, and returns whether permits would help. A minority of the hosts has no
/// quorum even with permits, so it keeps the verdict's command.
fn describe(facts: &mut Facts, report: &HostReport) -> bool {
    let missing = report.hosts.iter().filter(|host| !report.confirmed.contains(host));
    let missing: Vec<String> = missing.map(u64::to_string).collect();
    let hosts = if missing.len() == 1 { "host of coordinator" } else { "hosts of coordinators" };
    facts.verdict = format!(
        "{}. After a restart, the shared hosts wait for the {hosts} {}, and start no member until \
         then. The wait ends by itself once every host is back",
        clip(&facts.verdict, VERDICT_BYTES_MAX),
        missing.join(", ")
    );
    let has_majority = missing.len() * 2 < report.hosts.len();
    if has_majority {
        facts.verdict += &format!(
            ". To go on without a host that was not recovered alone, {} operators each run this \
             page's command",
            report.permits_needed
        );
        facts.command = shell::quorate("hosts permit").into();
    }
    has_majority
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
            permits_needed: 2,
            ..HostReport::default()
        };
        let mut scene = Scene::new(Condition::Down, 0);
        let mut services = Services::from([(scene.cluster.clone(), scene.service.clone())]);
        waits.explain(&mut services, &report, now);
        scene.service = services[&scene.cluster].clone();
        scene
    }

    #[test]
    fn a_waiting_majority_asks_for_permits_until_its_members_have_had_time_to_start() {
        let (mut waits, now) = (HostWaits::default(), Instant::now());
        let page = outage(&mut waits, &[1, 2], now).pager(10).current(None).unwrap();
        assert_eq!(page.command, "quorate hosts permit");
        for words in ["host of coordinator 3,", "2 operators each", "Run `quorate hosts permit`"] {
            assert!(page.summary.contains(words), "{}", page.summary);
        }
        let mut next = |after: Duration| {
            outage(&mut waits, &[1, 2, 3], now + after).pager(99).current(Some(&page)).unwrap()
        };
        assert_eq!(next(START_WITHIN / 2), page);
        assert_eq!(next(START_WITHIN).command, "quorate declare-dead kv");
    }

    #[test]
    fn a_waiting_minority_names_the_wait_and_keeps_its_command() {
        let scene = outage(&mut HostWaits::default(), &[1], Instant::now());
        let page = scene.pager(10).current(None).unwrap();
        assert_eq!(page.command, "quorate declare-dead kv");
        assert!(page.summary.contains("hosts of coordinators 2, 3,"), "{}", page.summary);
    }
}
