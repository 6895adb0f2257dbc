//! Durations, their spread, and the machine on which they were measured.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

/// Durations, counted with three significant digits.
#[derive(Debug)]
pub struct Times(Histogram<u64>);

impl Times {
    /// None yet.
    #[must_use]
    #[expect(clippy::expect_used, reason = "the bounds are constants")]
    pub fn new() -> Self {
        let hour_ns = 3_600_000_000_000;
        Self(Histogram::new_with_bounds(1, hour_ns, 3).expect("the bounds make a histogram"))
    }

    /// Counts one; above an hour it counts as an hour.
    pub fn record(&mut self, took: Duration) {
        self.0.saturating_record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
    }

    /// How many were counted.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// Milliseconds that this share of them did not exceed; 0 if there are none.
    #[must_use]
    pub fn quantile_ms(&self, share: f64) -> f64 {
        if self.0.is_empty() { 0.0 } else { ms(self.0.value_at_quantile(share)) }
    }

    /// Counts those of `other` too.
    pub fn add(&mut self, other: &Self) {
        // Both have the same bounds, so nothing can lie outside.
        self.0 += &other.0;
    }

    /// Returns their median, 99th percentile and maximum.
    #[must_use]
    pub fn spread(&self) -> Spread {
        let at = |share| self.quantile_ms(share);
        Spread { samples: self.0.len(), p50_ms: at(0.5), p99_ms: at(0.99), max_ms: at(1.0) }
    }
}

impl Default for Times {
    fn default() -> Self {
        Self::new()
    }
}

/// Writes figures as JSON.
pub fn write_json(path: &Path, figures: &impl Serialize) -> Result<()> {
    let text = serde_json::to_string_pretty(figures)? + "\n";
    std::fs::write(path, text).with_context(|| path.display().to_string())
}

/// Nanoseconds as milliseconds.
#[expect(clippy::cast_precision_loss, reason = "three digits are shown")]
fn ms(nanos: u64) -> f64 {
    nanos as f64 / 1e6
}

/// A duration as milliseconds.
#[must_use]
pub fn as_ms(took: Duration) -> f64 {
    took.as_secs_f64() * 1e3
}

/// Median, 99th percentile and maximum.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Spread {
    pub samples: u64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
}

impl Spread {
    pub(crate) fn cell(&self) -> String {
        if self.samples == 0 {
            return "-".to_owned();
        }
        format!("{} / {} / {}", short(self.p50_ms), short(self.p99_ms), short(self.max_ms))
    }
}

/// Three digits or so.
#[must_use]
pub fn short(figure: f64) -> String {
    match figure.abs() {
        size if size == 0.0 || size >= 100.0 => format!("{figure:.0}"),
        size if size >= 10.0 => format!("{figure:.1}"),
        size if size >= 1.0 => format!("{figure:.2}"),
        _ => format!("{figure:.3}"),
    }
}

/// The version under test and the machine.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[allow(missing_docs, reason = "a comment would only repeat the name")]
pub struct Machine {
    pub version: String,
    pub processors: usize,
    /// Their model.
    pub model: String,
    /// Whether the benchmark was built to be fast. If not, its callers are what is measured.
    pub is_optimised: bool,
    /// Load average over one minute when the run began: other work makes everything slower.
    pub load: f64,
}

impl Machine {
    /// This one, as it is before a run.
    #[must_use]
    pub fn now() -> Self {
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let load = load.split(' ').next().and_then(|word| word.parse().ok()).unwrap_or(0.0);
        let known = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let model =
            known.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            processors: std::thread::available_parallelism().map_or(1, usize::from),
            model: model.map_or("unknown", |(_, model)| model).to_owned(),
            is_optimised: crate::binary::profile() == "dist",
            load,
        }
    }

    /// Returns whether figures of both machines are comparable.
    #[must_use]
    pub fn is_like(&self, other: &Self) -> bool {
        let what =
            |one: &Self| (one.version.clone(), one.processors, one.model.clone(), one.is_optimised);
        what(self) == what(other)
    }
}

impl Default for Machine {
    fn default() -> Self {
        Self::now()
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { version, processors, model, is_optimised, load } = self;
        write!(to, "quorate {version}, {processors} × {model}, load {load:.1} at the start")?;
        if *is_optimised { Ok(()) } else { write!(to, "; NOT OPTIMISED: no figure means anything") }
    }
}

#[expect(clippy::cast_precision_loss, reason = "one digit is shown")]
pub(crate) fn mib(bytes: u64) -> String {
    format!("{:.1}", bytes as f64 / f64::from(1 << 20))
}
