//! Whether a pause binds, in the words that the command line and the board share.

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;

use crate::pb::v1 as pb;

/// The state of a pause that too few parties hold to bind the others.
pub const OWN_MEMBERS_ONLY: &str = "paused for its own members only";

/// Returns whether `pause` stops a cluster, or else only the actions on its party's own members.
#[must_use]
pub fn binds(pause: &pb::Pause, clusters: &[pb::ClusterStatus]) -> bool {
    let covered = || clusters.iter().filter(|it| pause.cluster == "*" || pause.cluster == it.name);
    covered().next().is_none() || covered().any(|cluster| cluster.paused)
}

/// Describes each cluster in which some parties have paused, but too few to bind the others.
#[must_use]
pub fn shortfalls(pauses: &[pb::Pause], charter: &Charter) -> Vec<String> {
    let need = charter.objectors_needed();
    let describe = |cluster: &str| {
        let covering = pauses.iter().filter(|it| it.cluster == "*" || it.cluster == cluster);
        let holders = covering.flat_map(|pause| &pause.operators);
        let holders: Vec<KeyName> = holders.filter_map(|name| name.parse().ok()).collect();
        let have = charter.count_operators(&holders);
        (1..need).contains(&have).then(|| {
            format!(
                "{cluster}: {have} of {need} parties have paused. Until {need} have, a pause stops \
                 only the actions on its party's own members."
            )
        })
    };
    charter.cluster.iter().filter_map(|line| describe(line.name.as_str())).collect()
}
