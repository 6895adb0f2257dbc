//! The agent's metrics, computed anew for each scrape. `docs/reference/metrics.md` lists them.

use std::time::UNIX_EPOCH;

use metrics::{Label, counter, describe_counter, describe_gauge, gauge};
use metrics_exporter_prometheus::PrometheusBuilder;
use quorate_attest::id::MemberId;
use quorate_member::probe::Reading;

use super::Telemetry;
use crate::log::trust::View;

/// Each metric's name and help. A name that ends in `_total` is a counter.
#[rustfmt::skip]
const METRICS: &[(&str, &str)] = &[
    ("quorate_agent_action_pending", "1 while a decision in the cluster's slot awaits this agent's outcome."),
    ("quorate_agent_info", "Always 1. Its labels name the agent, its own member and the program's version."),
    ("quorate_agent_log_fresh", "1 while the verified head is recent enough to act on."),
    ("quorate_agent_log_split_view", "1 once two cosigned heads contradict each other. The agent then starts nothing."),
    ("quorate_agent_log_verified_size", "Leaves that this agent has verified."),
    ("quorate_agent_member_reachable", "0 if the newest probe got no answer in time, otherwise 1."),
    ("quorate_agent_member_tombstoned", "1 while the member is declared dead."),
    ("quorate_agent_member_unchecked", "1 if the member is alive but turns the probe away, as with wrong credentials."),
    ("quorate_agent_member_up", "1 if the newest probe found the member working; 0 if it is down or unreachable."),
    ("quorate_agent_probe_duration_seconds", "Time that the newest probe took."),
    ("quorate_agent_probes_total", "Probes of all members, by result: up, down or unreachable."),
    ("quorate_agent_slowness_ratio", "1 on an idle host, and up to 16 while this agent waits for a CPU."),
    ("quorate_agent_submissions_total", "Observations, proposals, reports and votes sent, by result: accepted or failed."),
    ("quorate_tls_certificate_not_after_timestamp_seconds", "When this agent's TLS certificate expires."),
];

impl Telemetry {
    /// Returns the metrics in Prometheus's text format.
    pub(super) fn render(&self) -> String {
        let recorder = PrometheusBuilder::new().build_recorder();
        let view = self.view.borrow().clone();
        metrics::with_local_recorder(&recorder, || {
            for (name, help) in METRICS {
                if name.ends_with("_total") {
                    describe_counter!(*name, *help);
                } else {
                    describe_gauge!(*name, *help);
                }
            }
            self.record_agent(&view);
            self.record_probes(&view);
        });
        recorder.handle().render()
    }

    /// Returns the label `cluster`, followed by `more`.
    fn labels(&self, more: &[(&'static str, &str)]) -> Vec<Label> {
        let all = [("cluster", self.cluster.as_str())].into_iter().chain(more.iter().copied());
        all.map(|(key, value)| Label::new(key, value.to_owned())).collect()
    }

    fn record_agent(&self, view: &View) {
        let info = [
            ("agent", self.name.as_str()),
            ("member", self.member.as_str()),
            ("version", env!("CARGO_PKG_VERSION")),
        ];
        gauge!("quorate_agent_info", self.labels(&info)).set(1.0);
        let own = self.labels(&[("member", self.member.as_str())]);
        for (name, holds) in [
            ("quorate_agent_action_pending", view.order_for(&self.cluster, &self.name).is_some()),
            ("quorate_agent_log_fresh", view.is_fresh(self.clock.now())),
            ("quorate_agent_log_split_view", view.alarm().is_some()),
        ] {
            gauge!(name, own.clone()).set(u8::from(holds));
        }
        gauge!("quorate_agent_slowness_ratio", own.clone()).set(quorate_platform::pace::factor());
        let size = view.history().map_or(0, |history| history.size().get());
        gauge!("quorate_agent_log_verified_size", own).set(u32::try_from(size).unwrap_or(u32::MAX));
        for kind in ["observation", "proposal", "report", "vote"] {
            for (result, is_accepted) in [("accepted", true), ("failed", false)] {
                let labels = self.labels(&[("kind", kind), ("result", result)]);
                counter!("quorate_agent_submissions_total", labels)
                    .absolute(self.link.submitted(kind, is_accepted));
            }
        }
        if let Some(certificate) = self.tls.certificate_in_use() {
            gauge!("quorate_tls_certificate_not_after_timestamp_seconds")
                .set(certificate.not_after.duration_since(UNIX_EPOCH).unwrap_or_default());
        }
    }

    fn record_probes(&self, view: &View) {
        let probed = self.readings.0.borrow();
        for result in [Reading::Up, Reading::Down, Reading::Unreachable].map(Reading::word) {
            counter!("quorate_agent_probes_total", self.labels(&[("result", result)]))
                .absolute(probed.counts.get(result).copied().unwrap_or(0));
        }
        let dead = view.history().map(|log| log.tombstoned(&self.cluster)).unwrap_or_default();
        // A member that an amendment removed is still probed, but must raise no alert.
        let is_listed = |member: &MemberId| {
            view.history().is_none_or(|log| {
                let mut lines = log.charter().member.iter();
                lines.any(|line| line.cluster == self.cluster && line.member == *member)
            })
        };
        for (member, newest) in probed.newest.iter().filter(|(member, _)| is_listed(member)) {
            let labels = self.labels(&[("member", member.as_str())]);
            for (name, holds) in [
                ("quorate_agent_member_reachable", newest.reading != Reading::Unreachable),
                ("quorate_agent_member_tombstoned", dead.contains(member)),
                ("quorate_agent_member_unchecked", newest.has_warning),
                ("quorate_agent_member_up", newest.reading == Reading::Up),
            ] {
                gauge!(name, labels.clone()).set(u8::from(holds));
            }
            gauge!("quorate_agent_probe_duration_seconds", labels).set(newest.took);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_page_has_every_metric_with_its_help() {
        let page = include_str!("../../../docs/reference/metrics.md");
        let (_, page) = page.split_once("\n## Agents\n").expect("the agents' section");
        let rows: Vec<&str> = page.lines().filter(|row| row.starts_with("| `quorate_")).collect();
        assert_eq!(rows.len(), METRICS.len());
        for ((name, help), row) in METRICS.iter().zip(rows) {
            let is_same = row.contains(&format!("`{name}`")) && row.ends_with(&format!("{help} |"));
            assert!(is_same, "{name}: {row}");
        }
    }
}
