//! A charter's summary.

use quorate_attest::charter::{Charter, ClusterLine, Gate};

use crate::pb::v1 as pb;

impl pb::Charter {
    /// Summarises `charter`, without its note.
    #[must_use]
    pub fn of(charter: &Charter, leaf_index: u64) -> Self {
        let cluster = |line: &ClusterLine| pb::CharterCluster {
            name: line.name.to_string(),
            adapter: line.adapter.to_string(),
            fail_open: line.gate == Gate::Open,
            members: charter.members(&line.name).map(|line| line.member.to_string()).collect(),
            agents: charter.agents(&line.name).map(|line| line.key.to_string()).collect(),
        };
        Self {
            epoch: charter.epoch.get(),
            id: charter.id().to_string(),
            leaf_index,
            origin: charter.origin.to_string(),
            faults: charter.faults,
            threshold: charter.threshold,
            coordinators: charter.coordinator.iter().map(ToString::to_string).collect(),
            operators: charter.operator.iter().map(|line| line.key.to_string()).collect(),
            clusters: charter.cluster.iter().map(cluster).collect(),
            note: Vec::new(),
        }
    }
}
