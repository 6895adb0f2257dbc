//! The combined results of many seeds.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::verdict::Verdict;

/// Of many seeds, how many may prove nothing: one in so many.
const INVALID_ONE_IN: u64 = 10;

/// The sum of many verdicts.
#[derive(Debug, Clone, Serialize)]
#[allow(missing_docs, reason = "the names and types say the rest")]
pub struct Summary {
    /// The first seed; the others follow it.
    pub first_seed: u64,
    pub seeds: u64,
    /// Of them, those with enough traffic and a fault that took effect.
    pub valid: u64,
    /// Simulated time of all of them.
    pub simulated_seconds: u64,
    /// The minimum simulated time that was requested.
    pub least_simulated_seconds: u64,
    pub wall_seconds: u64,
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
    /// The longest time from the end of all faults to a new certified decision.
    pub longest_heal_ms: u64,
    /// Seeds with a violation, and what it was.
    pub violations: BTreeMap<u64, Vec<String>>,
}

impl Summary {
    /// Adds up `verdicts`.
    #[must_use]
    pub fn of(first_seed: u64, verdicts: &[Verdict], wall: Duration, least: Duration) -> Self {
        let sum = |of: fn(&Verdict) -> u64| verdicts.iter().map(of).sum::<u64>();
        let mut faults = BTreeMap::new();
        for (kind, count) in verdicts.iter().flat_map(|verdict| &verdict.faults) {
            *faults.entry(kind.clone()).or_default() += count;
        }
        let broken = verdicts.iter().filter(|verdict| !verdict.violations.is_empty());
        Self {
            first_seed,
            seeds: verdicts.len() as u64,
            valid: sum(|verdict| u64::from(verdict.is_valid())),
            simulated_seconds: sum(|verdict| verdict.simulated_ms) / 1_000,
            least_simulated_seconds: least.as_secs(),
            wall_seconds: wall.as_secs(),
            faults,
            lost_sectors: sum(|verdict| verdict.lost_sectors),
            ok: sum(|verdict| verdict.ok),
            fail: sum(|verdict| verdict.fail),
            unknown: sum(|verdict| verdict.unknown),
            decisions: sum(|verdict| verdict.decisions),
            longest_heal_ms: verdicts.iter().map(|v| v.healed_ms).max().unwrap_or_default(),
            violations: broken.map(|v| (v.seed, v.violations.clone())).collect(),
        }
    }

    /// No violation, as much time as was asked for, and hardly a run that proves nothing.
    #[must_use]
    pub fn is_good(&self) -> bool {
        let invalid = self.seeds - self.valid;
        self.violations.is_empty()
            && self.simulated_seconds >= self.least_simulated_seconds
            && self.valid > 0
            && invalid * INVALID_ONE_IN <= self.seeds
    }

    /// The figures that count, in one line.
    #[must_use]
    pub fn in_short(&self) -> String {
        let faults: u64 = self.faults.values().sum();
        format!(
            "{} of {} seeds broke a guarantee, in {:.1} simulated hours with {faults} faults and {} decisions.",
            self.violations.len(),
            self.seeds,
            self.simulated_seconds as f64 / 3_600.0,
            self.decisions,
        )
    }

    /// One line of JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("plain data")
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let last = self.first_seed + self.seeds.saturating_sub(1);
        writeln!(
            out,
            "seeds {} to {last}: {} of {} valid",
            self.first_seed, self.valid, self.seeds
        )?;
        writeln!(out, "{} simulated s in {} s", self.simulated_seconds, self.wall_seconds)?;
        if self.least_simulated_seconds > 0 {
            writeln!(out, "{} simulated s were asked for", self.least_simulated_seconds)?;
        }
        let faults: Vec<String> =
            self.faults.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        writeln!(out, "faults: {}; {} sectors lost", faults.join(", "), self.lost_sectors)?;
        writeln!(out, "clients: {} ok, {} fail, {} unknown", self.ok, self.fail, self.unknown)?;
        writeln!(
            out,
            "{} decisions; longest heal {:.1} s",
            self.decisions,
            self.longest_heal_ms as f64 / 1e3
        )?;
        write!(out, "{} seeds with a violation", self.violations.len())
    }
}
