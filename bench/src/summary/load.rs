//! The limits for recoveries under load: during a flood, and in a fleet.

use super::bars::{Bar, Bound, ROUNDS, times};
use crate::figures::MedianRange;
use crate::fleet;
use crate::overload::priority;
use crate::report::{mib, short};

/// Decisions below which a 99th percentile says little.
const DECISIONS: u64 = 100;
/// The clusters of the fleet for which the limits hold.
const CLUSTERS: usize = 100;
/// The longest recovery alone on a host with spare CPU time, in milliseconds: agents poll once a second.
const ALONE_MS_MAX: f64 = 1_500.0;
/// The limit for the slowest simultaneous recovery, in milliseconds. It was set from 2.1 s on two cores of an
/// AMD EPYC, where runs differ by about 30 %.
const TOGETHER_MS_MAX: f64 = 3_000.0;

/// Compares a run of `priority` with its targets.
#[must_use]
pub fn priority_bars(report: &priority::Report) -> Vec<Bar> {
    let priority::Report {
        callers, peak_per_second, overloaded_per_second, idle, overloaded, ..
    } = report;
    let name = "last vote to certificate p99, under 10× overload ÷ idle";
    let latency = times(overloaded.p99_ms, idle.p99_ms).map(|(ratio, raw)| {
        let medians = format!("p50 {} and {} ms", short(overloaded.p50_ms), short(idle.p50_ms));
        (ratio, format!("{raw}; {medians}; {} and {} decisions", overloaded.samples, idle.samples))
    });
    let goodput =
        MedianRange::of_ratios(overloaded_per_second, peak_per_second).and_then(|ratio| {
            let [most, peak] = [overloaded_per_second, peak_per_second]
                .map(|all| MedianRange::of(all.iter().copied()));
            Some((ratio.median, format!("{}/s ÷ {}/s with {callers} callers", most?, peak?)))
        });
    vec![
        Bar::new(name, Bound::AtMost(5.0))
            .less(overloaded.samples.min(idle.samples) < DECISIONS)
            .seen(latency),
        Bar::new("goodput at 10× overload ÷ peak", Bound::AtLeast(0.9))
            .less(peak_per_second.len() < ROUNDS)
            .seen(goodput),
    ]
}

/// Compares a run of `fleet` with its limits.
#[must_use]
pub fn fleet_bars(report: &fleet::Report) -> Vec<Bar> {
    let fleet::Report { clusters, agents, alone_ms, together_ms, peak_bytes, .. } = report;
    let [alone, together] = [alone_ms, together_ms].map(|all| MedianRange::of(all.iter().copied()));
    // Agents on a saturated host fall behind their intervals, and so make too few calls.
    let is_saturated = alone_ms.iter().any(|ms| *ms > ALONE_MS_MAX);
    let seen = alone.zip(together).map(|(alone, together)| {
        let size = format!("{clusters} clusters, {agents} agents, {} MiB", mib(*peak_bytes));
        let warning = if is_saturated { "; the idle fleet saturates this host" } else { "" };
        (together.high, format!("alone {alone} ms, together {together} ms; {size}{warning}"))
    });
    let name = format!("floor: slowest of {} simultaneous recoveries, ms", together_ms.len());
    let is_small = *clusters < CLUSTERS;
    let rate = report.idle_calls_per_second;
    let calls = u32::try_from(*agents).ok().map(|count| {
        (rate * 1_000.0 / f64::from(count), format!("{rate:.0} a second by {agents} agents"))
    });
    vec![
        Bar::new(name, Bound::AtMost(TOGETHER_MS_MAX)).less(is_small).seen(seen),
        Bar::new("calls a second of 1,000 idle agents", Bound::AtMost(1_000.0))
            .less(is_small || is_saturated)
            .seen(calls),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Machine;

    /// Returns whether the time and the idle calls keep their limits.
    fn holds(clusters: usize, alone_ms: f64, slowest_ms: f64) -> Vec<Option<bool>> {
        let report = fleet::Report {
            clusters,
            agents: 1_000,
            idle_calls_per_second: 920.0,
            alone_ms: vec![alone_ms; 3],
            together_ms: vec![alone_ms, slowest_ms, alone_ms],
            peak_bytes: 0,
            machine: Machine::now(),
        };
        fleet_bars(&report).iter().map(Bar::holds).collect()
    }

    #[test]
    fn the_fleet_is_judged_by_its_slowest_recovery_and_not_by_a_ratio() {
        assert_eq!(holds(CLUSTERS, 400.0, 2_100.0), [Some(true), Some(true)]);
        assert_eq!(holds(CLUSTERS, 400.0, 3_100.0), [Some(false), Some(true)]);
    }

    #[test]
    fn a_small_fleet_or_a_saturated_host_cannot_show_that_the_limits_hold() {
        assert_eq!(holds(20, 400.0, 700.0), [None, None]);
        assert_eq!(holds(CLUSTERS, 7_000.0, 13_000.0), [Some(false), None]);
    }
}
