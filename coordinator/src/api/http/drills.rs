//! The gauges of drills, from the agents' newest facts.

use metrics::gauge;
use quorate_attest::drill::Standing;
use quorate_attest::id::ClusterId;
use quorate_attest::log_time::LogTime;
use quorate_core::Machine;

/// Sets the gauges of failed and overdue drills, and returns whether a drill is running.
pub(super) fn record(machine: &Machine, cluster: &ClusterId, now: LogTime) -> bool {
    let observed = machine.state().observations().signed().map(|signed| &signed.statement);
    let all: Vec<Standing> =
        observed.filter(|observe| observe.cluster == *cluster).filter_map(Standing::of).collect();
    let sum = |is: &dyn Fn(&Standing) -> bool| {
        all.iter().fold(0.0, |sum, it| sum + f64::from(u8::from(is(it))))
    };
    gauge!("quorate_drill_failed", "cluster" => cluster.to_string())
        .set(sum(&|it| it.last.is_some_and(|last| !last.passed)));
    gauge!("quorate_drill_overdue", "cluster" => cluster.to_string())
        .set(sum(&|it| it.is_overdue(now)));
    all.iter().any(|standing| standing.running)
}
