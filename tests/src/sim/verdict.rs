//! The result of one seed.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::genesis::MEMBERS;

/// Fewer good answers than this are too little traffic to prove anything.
const OK_MIN: u64 = 30;

/// The result of one seed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names and types say the rest")]
pub struct Verdict {
    pub seed: u64,
    /// The other options of `sim` that determine its events.
    pub course: String,
    /// Whether it is a run of [`recovery`](super::recovery).
    pub is_recovery: bool,
    /// Whether it is a story of the [`lifecycle`](super::lifecycle).
    pub is_lifecycle: bool,
    pub coordinators: u64,
    pub simulated_ms: u64,
    /// Faults that took effect, by kind.
    pub faults: BTreeMap<String, u64>,
    /// Sectors that were torn away by losses of power.
    pub lost_sectors: u64,
    /// Calls that were answered well.
    pub ok: u64,
    /// Calls that were refused.
    pub fail: u64,
    /// Calls that may have taken effect.
    pub unknown: u64,
    pub decisions: u64,
    /// From the end of the faults to a new certified decision.
    pub healed_ms: u64,
    /// The violations, each with its guarantee.
    pub violations: Vec<String>,
}

impl Verdict {
    /// The process of this seed ended without a verdict.
    #[must_use]
    pub fn lost(seed: u64, course: &str, why: &str) -> Self {
        Self {
            seed,
            course: course.to_owned(),
            violations: vec![format!("no verdict: {why}")],
            ..Self::default()
        }
    }

    /// Whether it proves anything: enough traffic, and a fault that took effect.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        // The real voter's calls are not counted. A recovery makes one decision for each member.
        let is_busy = if self.is_recovery {
            self.decisions >= MEMBERS.len() as u64
        } else {
            self.is_lifecycle || self.ok >= OK_MIN
        };
        is_busy && self.decisions > 0 && self.faults.values().any(|count| *count > 0)
    }

    /// One line of JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("plain data")
    }

    /// Reads that line back.
    #[must_use]
    pub fn from_json(line: &str) -> Option<Self> {
        serde_json::from_str(line).ok()
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, course, coordinators, ok, fail, unknown, decisions, .. } = self;
        writeln!(
            out,
            "seed {seed}: {coordinators} coordinators, {:.1} s, {decisions} decisions, {ok} ok, {fail} \
             fail, {unknown} unknown, healed in {:.1} s",
            self.simulated_ms as f64 / 1e3,
            self.healed_ms as f64 / 1e3,
        )?;
        if self.violations.is_empty() {
            return write!(out, "no violation");
        }
        for violation in &self.violations {
            writeln!(out, "VIOLATED {violation}")?;
        }
        write!(
            out,
            "REPRODUCE WITH: cargo run --profile dist -p quorate-tests --bin sim -- {course} --reproduce \
             {seed}"
        )
    }
}
