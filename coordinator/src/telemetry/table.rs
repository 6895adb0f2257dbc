//! Every metric this process shows, in one table: name, kind, labels, whether only the leader has
//! it.
//!
//! `docs/reference/metrics.md` is generated from here by the test below (`UPDATE_REFERENCE=1`
//! writes it), and a metric that is recorded without a row fails `telemetry::tests`.

use metrics::{Unit, describe_counter, describe_gauge, describe_histogram};

/// A Prometheus metric type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only rises, starts at 0 with the process.
    Counter,
    /// A present value.
    Gauge,
    /// Buckets in seconds.
    Histogram,
}

/// The coordinators on which a metric is meaningful.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Where {
    /// Each for itself.
    Each,
    /// The replicated state: equal everywhere, up to replication lag.
    Replicated,
    /// The leader only; absent or stale elsewhere.
    Leader,
}

/// One row of the reference.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    /// The full name, unit last.
    pub name: &'static str,
    /// The Prometheus type.
    pub kind: Kind,
    /// Label names, in order; empty if none.
    pub labels: &'static [&'static str],
    /// The coordinators that report it.
    pub at: Where,
    /// One sentence.
    pub help: &'static str,
}

const fn row(
    name: &'static str,
    kind: Kind,
    labels: &'static [&'static str],
    at: Where,
    help: &'static str,
) -> Metric {
    Metric { name, kind, labels, at, help }
}

/// Histogram buckets in seconds: from a memory hit to a refused deadline.
pub(super) const BUCKETS_SECONDS: [f64; 14] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

use self::{Kind::*, Where::*};

/// The table, alphabetical.
#[rustfmt::skip]
pub const METRICS: &[Metric] = &[
    row("quorate_agent_last_seen_timestamp_seconds", Gauge, &["agent", "cluster", "member"], Each, "Time of an agent's newest check-in with this coordinator, or of its newest observation; 0 if there is neither."),
    row("quorate_alertmanager_alerts_total", Counter, &["result"], Each, "Alerts in Alertmanager's posts: accepted, ignored, or invalid because a label does not fit the charter."),
    row("quorate_approval_waiting_seconds", Gauge, &["cluster", "waiting_for"], Replicated, "How long the oldest approved proposal has waited, by what it waits for (slot, budget, rule, veto)."),
    row("quorate_automation_paused", Gauge, &["cluster"], Replicated, "1 while automation is paused; cluster `*` is the whole deployment."),
    row("quorate_automation_paused_timestamp_seconds", Gauge, &["cluster"], Replicated, "When this coordinator learnt of the pause; 0 while none is in force."),
    row("quorate_backup_failing", Gauge, &["cluster", "member"], Each, "1 while a member's agent reports that its backups are missing or failing; absent without a store."),
    row("quorate_backup_verified_timestamp_seconds", Gauge, &["cluster", "member"], Each, "Time of a member's newest verified backup; absent if it has none."),
    row("quorate_breaker_open", Gauge, &["cluster", "target"], Replicated, "1 while a target's breaker refuses further attempts. A target without attempts has no series."),
    row("quorate_budget_next_allowed_timestamp_seconds", Gauge, &["key"], Replicated, "When a spent budget allows the next action; 0 while it allows one."),
    row("quorate_call_seconds", Histogram, &["method"], Each, "Time from a call's headers to its answer's headers."),
    row("quorate_calls_limited_total", Counter, &["reason"], Each, "Calls refused before Raft: CALLER_LIMITED or OVERLOADED."),
    row("quorate_calls_total", Counter, &["method", "code"], Each, "Calls answered, by method and gRPC or HTTP code."),
    row("quorate_clock_calm_timestamp_seconds", Gauge, &[], Each, "When this coordinator last saw the leader without uncommitted entries. It refuses that leader's decisions dated more than 10 s earlier."),
    row("quorate_clock_jumps_total", Counter, &[], Each, "Jumps of the wall clock against the monotonic clock, backwards or by more than 2 s."),
    row("quorate_clock_offset_seconds", Gauge, &["peer"], Each, "That coordinator's clock minus this one's, less the time its last message travelled; positive is ahead."),
    row("quorate_cluster_alarms", Gauge, &["cluster", "kind", "severity"], Each, "Subjects for which live agents raise an alarm of that kind; absent without one."),
    row("quorate_cluster_serving", Gauge, &["cluster"], Each, "1 if a member acknowledges writes, 0 if none does; absent if unknown."),
    row("quorate_cluster_verdict", Gauge, &["cluster", "state", "cause"], Each, "1 for the cluster's verdict: `serving`, `degraded`, `not-serving` or `unknown`, with its cause or `none`."),
    row("quorate_cluster_writers", Gauge, &["cluster"], Each, "Members that write as the only one. More than 1 is a split cluster; absent if no role is known."),
    row("quorate_connections", Gauge, &[], Each, "Open connections, all listeners."),
    row("quorate_connections_refused_total", Counter, &[], Each, "Connections closed at once because a cap was reached."),
    row("quorate_cosign_refusals_total", Counter, &["cause"], Each, "Leaves this coordinator refused to cosign: vetoed, contradicted, clock, votes."),
    row("quorate_cosignatures_total", Counter, &[], Each, "Cosignatures this coordinator made, refreshes included."),
    row("quorate_cosigner_ready", Gauge, &[], Each, "1 while this coordinator would cosign a new leaf. It does not show a lost quorum."),
    row("quorate_decisions_total", Counter, &["cluster"], Replicated, "Decisions in the log, from the last number of each cluster."),
    row("quorate_decisions_unacknowledged", Gauge, &["cluster"], Replicated, "Decisions no operator has acknowledged, of the newest 1,000."),
    row("quorate_drafts_open", Gauge, &[], Replicated, "Drafts that alerts have opened."),
    row("quorate_drill_failed", Gauge, &["cluster"], Replicated, "Agents whose newest drill failed or missed a target."),
    row("quorate_drill_overdue", Gauge, &["cluster"], Replicated, "Agents that have not passed a drill in time."),
    row("quorate_drill_running", Gauge, &["cluster"], Replicated, "1 while a drill is running."),
    row("quorate_equivocations_total", Counter, &[], Replicated, "Evidence leaves: two conflicting signed statements."),
    row("quorate_escalations", Gauge, &["cluster"], Replicated, "Incidents escalated to operators after their playbook failed, until they are closed."),
    row("quorate_host_slowness_ratio", Gauge, &[], Each, "How long this process waits for a CPU for each unit of work, from 1 to 16. Above 4, its timeouts are longer."),
    row("quorate_incidents_overdue", Gauge, &["cluster", "timer"], Replicated, "Incidents that missed a deadline of their playbook (first-response, rto-target, rto-max, resolution)."),
    row("quorate_incidents_unverified", Gauge, &["cluster"], Replicated, "Incidents that were recovered from and whose evidence is missing: an operator has to close them."),
    row("quorate_log_applied_size", Gauge, &[], Each, "Leaves this coordinator's own state machine has applied."),
    row("quorate_log_certified_size", Gauge, &[], Each, "Size of the newest head with k cosignatures this coordinator knows."),
    row("quorate_log_certified_timestamp_seconds", Gauge, &[], Each, "Cosignature time of that head: the k-th newest of its lines."),
    row("quorate_log_divergence_total", Counter, &[], Each, "Heads whose root contradicts this coordinator's own tree."),
    row("quorate_log_lines_dropped_total", Counter, &[], Each, "Lines of this process's own log that were dropped because standard error was closed, full or too slow."),
    row("quorate_log_verified_size", Gauge, &[], Each, "Leaves this coordinator has verified for cosigning. It trails the applied size during a join."),
    row("quorate_member_lag", Gauge, &["cluster", "member"], Each, "A member's distance behind the writer, or else behind the best current copy, in the unit of its position; absent if unknown."),
    row("quorate_member_participating", Gauge, &["cluster", "member"], Each, "1 while a member does its part, 0 while it does not; absent if unknown, or if it is declared dead or removed."),
    row("quorate_member_position", Gauge, &["cluster", "member"], Each, "A member's last known revision, height or log position; absent if unknown."),
    row("quorate_member_position_before_fall", Gauge, &["cluster", "member"], Each, "A member's earlier, higher position; present only while no decision explains the fall."),
    row("quorate_member_reading_timestamp_seconds", Gauge, &["cluster", "member"], Each, "Time at which a member's role and position were last known to be true."),
    row("quorate_member_role", Gauge, &["cluster", "member", "role"], Each, "1 for a member's last known role (writer, follower, none); absent if unknown."),
    row("quorate_member_unlisted", Gauge, &["cluster", "member"], Each, "1 for a member of the charter that its system no longer lists; otherwise absent."),
    row("quorate_member_unstarted", Gauge, &["cluster", "member"], Replicated, "1 while a member has never run, as before the cluster's first start."),
    row("quorate_notification_attempts_total", Counter, &["sink", "result"], Each, "Attempts that this coordinator made while it led: delivered, retry, or failed for good."),
    row("quorate_notification_oldest_pending_seconds", Gauge, &["sink"], Replicated, "How long the oldest undelivered notification has waited; 0 if there is none."),
    row("quorate_notifications_dropped_total", Counter, &["sink"], Replicated, "Notifications that were given up, or pushed out of the full outbox."),
    row("quorate_notifications_pending", Gauge, &["sink"], Replicated, "Notifications that wait for delivery."),
    row("quorate_open_proposals", Gauge, &["cluster"], Replicated, "Proposals that have not ended."),
    row("quorate_outcome_records_missing_total", Counter, &[], Replicated, "Effective outcomes whose report names no record."),
    row("quorate_outcomes_total", Counter, &["verdict"], Replicated, "Outcome leaves, by verified effect."),
    row("quorate_raft_applied_index", Gauge, &[], Each, "Raft log index this coordinator has applied."),
    row("quorate_raft_clock_refusals_total", Counter, &["peer"], Each, "AppendEntries refused because their newest log time is more than 2 s ahead."),
    row("quorate_raft_dials_total", Counter, &["peer"], Each, "Connections opened to a peer, all lanes."),
    row("quorate_raft_has_leader", Gauge, &[], Each, "1 while this coordinator knows a leader."),
    row("quorate_raft_is_leader", Gauge, &[], Each, "1 on the leader."),
    row("quorate_raft_leader_changes_total", Counter, &[], Each, "Changes of the known leader."),
    row("quorate_raft_messages_refused_total", Counter, &["peer", "reason"], Each, "Messages of a peer refused before Raft saw them."),
    row("quorate_raft_term", Gauge, &[], Each, "Raft's present term."),
    row("quorate_raft_trails_leader_entries", Gauge, &["peer"], Leader, "Log entries a peer is behind the leader."),
    row("quorate_records_bytes", Gauge, &[], Each, "Bytes of the records of executed decisions, beside the store."),
    row("quorate_slot_deadline_seconds", Gauge, &["cluster"], Replicated, "Seconds after which a held slot counts as stuck: the end of the start window, an hour later while the member is starting, or the charter's rule `stuck`."),
    row("quorate_slot_held_seconds", Gauge, &["cluster"], Replicated, "How long the slot of a cluster has been held."),
    row("quorate_store_bytes", Gauge, &[], Each, "Bytes of the store's three files."),
    row("quorate_store_fsync_seconds", Histogram, &[], Each, "Time of one durable commit of the Raft log."),
    row("quorate_store_quota_bytes", Gauge, &[], Each, "Bytes the store may use."),
    row("quorate_tls_certificate_not_after_timestamp_seconds", Gauge, &[], Each, "When this coordinator's TLS certificate expires."),
    row("quorate_tls_handshake_failures_total", Counter, &[], Each, "TLS handshakes that failed or took longer than 5 s."),
    row("quorate_votes_verified_total", Counter, &["answer"], Each, "Signed statements verified on arrival, by answer: good or refused."),
    row("quorate_watches", Gauge, &[], Each, "Watches open."),
    row("quorate_writes_limit", Gauge, &[], Each, "The adaptive limit on signed statements in flight."),
];

/// Registers each metric's unit and description.
pub(super) fn describe() {
    for metric in METRICS {
        let unit = unit(metric.name);
        match metric.kind {
            Counter => describe_counter!(metric.name, unit, metric.help),
            Gauge => describe_gauge!(metric.name, unit, metric.help),
            Histogram => describe_histogram!(metric.name, unit, metric.help),
        }
    }
}

fn unit(name: &str) -> Unit {
    if name.ends_with("_seconds") {
        Unit::Seconds
    } else if name.ends_with("_bytes") {
        Unit::Bytes
    } else {
        Unit::Count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the reference page, from the table.
    fn reference() -> String {
        let mut page = String::from(
            "# Metrics\n\n<!-- Generated from coordinator/src/telemetry/table.rs: \
             UPDATE_REFERENCE=1 cargo test -p quorate-coordinator reference -->\n\n\
             `GET /metrics` on the public port, role `reader` or above. *Where*: each coordinator for itself, \
             the replicated state (equal everywhere up to replication lag), or the leader only. Counters start at 0, except \
             that those of the replicated state appear once the coordinator has read its log. Agents have \
             [their own metrics](#agents).\n\n\
             | name | kind | labels | where | meaning |\n|--|--|--|--|--|\n",
        );
        for metric in METRICS {
            let kind = match metric.kind {
                Counter => "counter",
                Gauge => "gauge",
                Histogram => "histogram",
            };
            let at = match metric.at {
                Each => "each",
                Replicated => "replicated",
                Leader => "leader only",
            };
            let labels = metric.labels.join(", ");
            page +=
                &format!("| `{}` | {kind} | {labels} | {at} | {} |\n", metric.name, metric.help);
        }
        page
    }

    #[test]
    fn metric_names_are_unique_prefixed_and_end_with_their_unit() {
        for pair in METRICS.windows(2) {
            assert!(pair[0].name < pair[1].name, "{} is out of order", pair[1].name);
        }
        for metric in METRICS {
            assert!(metric.name.starts_with("quorate_"), "{}", metric.name);
            assert_eq!(metric.kind == Counter, metric.name.ends_with("_total"), "{}", metric.name);
            assert!(metric.kind != Histogram || metric.name.ends_with("_seconds"));
            assert!(metric.help.ends_with('.'), "{}", metric.name);
        }
    }

    #[test]
    fn the_metrics_reference_matches_the_metrics_table() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");
        // The agent's crate checks its own section, which ends the page.
        let old = std::fs::read_to_string(path).unwrap();
        let expected = reference() + &old[old.find("\n## Agents\n").unwrap()..];
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            std::fs::write(path, &expected).unwrap();
        }
        let page = std::fs::read_to_string(path).unwrap();
        assert_eq!(page, expected, "run with UPDATE_REFERENCE=1 to write {path}");
    }
}
