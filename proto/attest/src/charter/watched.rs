//! Watched clusters: the line `rule <cluster> mode watched` (rules version 4).

use super::Charter;
use crate::id::ClusterId;
use crate::operator_statement::Scope;

const MODE_RULE: &str = "mode";
const WATCHED: &str = "watched";

impl Charter {
    /// Returns whether `cluster` is only watched, so that its members may have no gates.
    pub fn is_watched(&self, cluster: &ClusterId) -> bool {
        self.rule(cluster, MODE_RULE).is_some_and(|mode| mode.as_str() == WATCHED) && self.is_v4()
    }

    /// Makes `cluster` watched or armed.
    pub fn set_watched(&mut self, cluster: &ClusterId, is_watched: bool) {
        let mode = if is_watched { WATCHED } else { "armed" };
        self.set_valid(Scope::Cluster(cluster.clone()), MODE_RULE, mode);
    }
}
