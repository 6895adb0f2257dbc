//! The loop's decisions about a member while its cluster is started (*no-harm*, *progress*, *authority*).

use quorate_node::control::{Intent, next};
use quorate_world::snapshot;

use crate::seed::Seed;

/// In each of these states the loop must leave the member and its hold as they are.
const STATES: [(&str, &str); 4] = [
    (
        "open start; open start while another serves",
        "no-harm: a member is held for a start of a cluster that serves",
    ),
    (
        "open start; open start while the member may serve",
        "no-harm: a member that may serve is held for a start",
    ),
    ("hold for a start; open start", "progress: a stop is withdrawn while its start is open"),
    (
        "open nothing; follow cold start; follow a cluster that has served for 0; follow on a later host",
        "authority: a member is started on a host that took no part in the start",
    ),
];

pub(super) fn play(_: Seed) -> Vec<String> {
    let acts = |state: &str| {
        let intents = next(&snapshot::parse(&format!("member awaits a start; {state}")));
        intents
            .iter()
            .any(|it| matches!(it, Intent::Hold(_) | Intent::Advance(_) | Intent::Begin(_)))
    };
    STATES.iter().filter(|(state, _)| acts(state)).map(|(_, wrong)| (*wrong).to_owned()).collect()
}
