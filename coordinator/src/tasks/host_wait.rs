//! The verdict on an outage while shared hosts wait for a missing one.
//!
//! A cluster's report shows only members that do not run, so its plan may name a declaration.
//! But their gates are waiting, and their data may be intact.

use quorate_attest::reading::{Cause, ClusterHealth, ServiceState};
use quorate_proto::pb::v1::{HostReport, HostStatus};

fn missing(report: &HostReport) -> impl Iterator<Item = &u64> {
    report.hosts.iter().filter(|host| !report.confirmed.contains(host))
}

/// Returns whether most hosts are waiting. A minority has no quorum even with permits.
pub(crate) fn needs_permits(report: &HostReport) -> bool {
    report.status() == HostStatus::Waiting && missing(report).count() * 2 < report.hosts.len()
}

/// Adds the wait in this coordinator's `report` to a verdict that the wait can explain. Permits count
/// `signers`: operators or parties.
pub(super) fn explain(
    mut verdict: ClusterHealth,
    report: &HostReport,
    signers: &str,
) -> ClusterHealth {
    if report.status() != HostStatus::Waiting
        || matches!(verdict.state, ServiceState::Serving | ServiceState::Degraded)
        || matches!(
            verdict.cause,
            Some(Cause::TwoWriters | Cause::WrongData | Cause::Halted | Cause::NotStarted)
        )
    {
        return verdict;
    }
    let ids: Vec<String> = missing(report).map(u64::to_string).collect();
    let hosts = if ids.len() == 1 { "host of coordinator" } else { "hosts of coordinators" };
    verdict.summary += &format!(
        "; the shared hosts wait for the {hosts} {}, and let members start once every host is back",
        ids.join(", ")
    );
    if needs_permits(report) {
        verdict.summary += &format!(
            "; to go on without a host that was not recovered alone, {} {signers} each give a permit",
            report.permits_needed
        );
        verdict.awaits_permits = true;
    }
    verdict
}

#[cfg(test)]
mod tests {
    use quorate_attest::{
        log_time::LogTime,
        reading::{ClusterReport, MemberReport},
    };
    use quorate_proto::pb::v1::ClusterVerdict;

    use super::*;

    #[test]
    fn an_outage_names_the_missing_hosts_and_only_a_majority_asks_for_permits() {
        let waiting = |confirmed: &[u64]| HostReport {
            hosts: vec![1, 2, 3],
            confirmed: confirmed.to_vec(),
            status: HostStatus::Waiting.into(),
            permits_needed: 2,
            ..HostReport::default()
        };
        let members = vec![MemberReport::new("n1".parse().unwrap())];
        let now = LogTime::new(1_767_225_600_000).unwrap();
        let mut lost = ClusterReport::new("kv".parse().unwrap(), members, now).verdict();
        (lost.state, lost.cause) = (ServiceState::NotServing, Some(Cause::QuorumLost));

        let majority = explain(lost.clone(), &waiting(&[1, 2]), "operators");
        assert_eq!(
            ClusterVerdict::of(&"kv".parse().unwrap(), &majority).command,
            "quorate hosts permit"
        );
        for words in ["host of coordinator 3,", "2 operators each"] {
            assert!(majority.summary.contains(words), "{}", majority.summary);
        }
        let minority = explain(lost.clone(), &waiting(&[1]), "operators");
        assert!(!minority.awaits_permits);
        assert!(minority.summary.contains("hosts of coordinators 2, 3,"), "{}", minority.summary);

        assert_eq!(explain(lost.clone(), &HostReport::default(), "operators"), lost);
        lost.cause = Some(Cause::TwoWriters);
        assert_eq!(explain(lost.clone(), &waiting(&[1, 2]), "operators"), lost);
    }
}
