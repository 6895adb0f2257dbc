//! Registers counters at 0. Prometheus's `increase()` misses the event that creates a series.

use metrics::{counter, gauge, histogram};

use super::table::{Kind, METRICS, Where};
use crate::admission::access::PATHS;

/// The reasons for which a peer's message is refused.
const PEER_REFUSALS: [&str; 8] =
    ["body", "charter", "codec", "envelope", "from", "origin", "term", "to"];

/// Registers the series whose labels are known when the process starts.
pub(super) fn register() {
    for metric in METRICS.iter().filter(|it| it.at == Where::Each && it.labels.is_empty()) {
        match metric.kind {
            Kind::Counter => counter!(metric.name).increment(0),
            Kind::Histogram => drop(histogram!(metric.name)),
            Kind::Gauge => {}
        }
    }
    gauge!("quorate_watches").increment(0.0);
    for reason in ["CALLER_LIMITED", "OVERLOADED"] {
        counter!("quorate_calls_limited_total", "reason" => reason).increment(0);
    }
    for cause in ["clock", "contradicted", "vetoed", "votes"] {
        counter!("quorate_cosign_refusals_total", "cause" => cause).increment(0);
    }
    for answer in ["good", "refused"] {
        counter!("quorate_votes_verified_total", "answer" => answer).increment(0);
    }
    for (method, _, _) in PATHS {
        counter!("quorate_calls_total", "method" => *method, "code" => "200").increment(0);
    }
}

/// Registers the series about one other coordinator.
pub(crate) fn register_peer(peer: &str) {
    counter!("quorate_raft_dials_total", "peer" => peer.to_owned()).increment(0);
    counter!("quorate_raft_clock_refusals_total", "peer" => peer.to_owned()).increment(0);
    for reason in PEER_REFUSALS {
        let labels = [("peer", peer.to_owned()), ("reason", reason.to_owned())];
        counter!("quorate_raft_messages_refused_total", &labels).increment(0);
    }
}
