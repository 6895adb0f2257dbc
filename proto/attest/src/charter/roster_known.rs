//! The line `rule <cluster> roster-known <leaf index>`, by which a recovery carries the agents'
//! roster reports into the new incarnation. Their observations do not outlive the old one.

use super::Charter;
use crate::id::ClusterId;
use crate::number::LeafIndex;
use crate::operator_statement::Scope;

const RULE: &str = "roster-known";

impl Charter {
    /// Returns the leaf up to which older agents had reported every join to `cluster` at the last
    /// recovery, or 0.
    pub fn roster_known(&self, cluster: &ClusterId) -> LeafIndex {
        let word = self.rule(cluster, RULE).filter(|_| self.is_v3());
        word.and_then(|word| word.as_str().parse().ok()).unwrap_or(LeafIndex::MIN)
    }

    /// Sets the line of `cluster`, keeping the `rule` lines in canonical order.
    pub fn set_roster_known(&mut self, cluster: &ClusterId, index: LeafIndex) {
        let scope = Scope::Cluster(cluster.clone());
        self.set_valid(scope, RULE, index);
    }
}
