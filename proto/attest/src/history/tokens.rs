//! The incarnation that issued each decision (rules version 5).

use std::collections::BTreeMap;

use super::History;
use crate::charter::Charter;
use crate::id::ClusterId;
use crate::number::{DecisionNumber, FencingToken, Incarnation};

/// For each cluster, the last number that each ended incarnation issued.
pub(super) type Incarnations = BTreeMap<ClusterId, BTreeMap<DecisionNumber, Incarnation>>;

impl History {
    /// Returns the token of decision `number` of `cluster`. A recovery under older rules has left no
    /// record here, so the decisions before it get the incarnation that followed.
    pub fn token_of(&self, cluster: &ClusterId, number: DecisionNumber) -> FencingToken {
        let ended = self.v3.incarnations.get(cluster).and_then(|all| all.range(number..).next());
        let incarnation = ended.map_or(self.origin().incarnation, |(_, ended)| *ended);
        FencingToken { incarnation, number }
    }

    /// Records the end of the present incarnation, if `next` begins another. Call it before `next` takes
    /// effect.
    pub(super) fn note_incarnation(&mut self, next: &Charter) {
        let ended = self.charter.origin.incarnation;
        if !next.is_v5() || next.origin.incarnation == ended {
            return;
        }
        for (cluster, known) in self.clusters.iter() {
            let Some(number) = known.number else { continue };
            self.v3.incarnations.entry(cluster.clone()).or_default().entry(number).or_insert(ended);
        }
    }
}
