//! Metrics and the timing of every call.

mod call_timer;
mod table;
mod zero;

use std::{sync::OnceLock, time::Duration};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use quorate_platform::timer;

pub use self::table::{METRICS, Metric};
pub(crate) use self::{call_timer::CallTimer, zero::register_peer};

/// The process's recorder: installed once, whoever starts first, since `metrics` allows only one.
static RECORDER: OnceLock<PrometheusHandle> = OnceLock::new();

/// Returns the recorder of this process, installed on first use.
///
/// If another recorder was installed first, it receives our metrics and `/metrics` stays empty.
pub fn recorder() -> &'static PrometheusHandle {
    RECORDER.get_or_init(|| {
        let builder = PrometheusBuilder::new()
            .set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &table::BUCKETS_SECONDS);
        let recorder = builder.unwrap_or_else(|_| PrometheusBuilder::new()).build_recorder();
        let handle = recorder.handle();
        if metrics::set_global_recorder(recorder).is_err() {
            tracing::warn!("another metrics recorder is installed: /metrics will be empty");
        }
        table::describe();
        zero::register();
        handle
    })
}

/// Renders the metrics that `record` sets, apart from the process's recorder. A series that it no
/// longer sets disappears, instead of keeping its last value. No metric may be set in both.
pub(crate) fn render_snapshot(record: impl FnOnce()) -> String {
    let snapshot = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&snapshot, || {
        table::describe();
        record();
    });
    snapshot.handle().render()
}

/// The most bytes of log lines that a daemon queues for a slow destination.
pub const LOG_QUEUE_BYTES_MAX: usize = 1 << 20;

/// Publishes the number of log lines that this process has dropped since it started.
pub fn set_dropped_log_lines(total: u64) {
    metrics::counter!("quorate_log_lines_dropped_total").absolute(total);
}

/// Converts a count for Prometheus; exact up to 2^53.
#[expect(clippy::cast_precision_loss, reason = "metrics are floating point")]
pub(crate) fn float(count: u64) -> f64 {
    count as f64
}

/// The interval at which histogram samples are bucketed.
const COUNT_EVERY: Duration = Duration::from_secs(5);

/// Buckets samples. Otherwise memory would grow with every call while `/metrics` is not scraped.
pub(crate) async fn count_samples() {
    loop {
        timer::pause(COUNT_EVERY).await;
        recorder().run_upkeep();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every metric recorded anywhere in this crate or in the store has a row in the table, and
    /// every row is recorded somewhere.
    #[test]
    fn the_metrics_table_lists_exactly_the_recorded_metrics() {
        let root = concat!(env!("CARGO_MANIFEST_DIR"), "/");
        let mut seen = std::collections::BTreeSet::new();
        for file in sources(root.as_ref()) {
            let text = std::fs::read_to_string(&file).unwrap();
            for kind in ["counter", "gauge", "histogram"] {
                for rest in text.split(&format!("{kind}!(")).skip(1) {
                    let Some(name) = rest.trim_start().strip_prefix('"') else { continue };
                    let name = name.split('"').next().unwrap();
                    assert!(
                        METRICS.iter().any(|metric| metric.name == name),
                        "{name} in {} has no row in telemetry/table.rs",
                        file.display()
                    );
                    seen.insert(name.to_owned());
                }
            }
        }
        for metric in METRICS {
            assert!(seen.contains(metric.name), "{} is never recorded", metric.name);
        }
    }

    fn sources(directory: &std::path::Path) -> Vec<std::path::PathBuf> {
        let mut files = Vec::new();
        for entry in std::fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                files.extend(sources(&path));
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                files.push(path);
            }
        }
        files
    }
}
