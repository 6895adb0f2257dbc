//! The targets on a saturated host.

use super::bars::{Bar, Bound, count};
use crate::recover::saturated::{Recovery, Report};
use crate::report::short;

/// The duration of the load in which elections are counted.
const MINUTES: f64 = 10.0;

/// Compares a run of `saturated` with its targets.
#[must_use]
pub fn saturated_bars(report: &Report) -> Vec<Bar> {
    let Report { saturated_ratio, recoveries, false_actions, elections, load, .. } = report;
    let times = |one: &Recovery| {
        let saturated = one.saturated_seconds.map_or_else(|| "-".to_owned(), short);
        format!("{} {saturated} s ÷ {} s", one.name, short(one.idle_seconds))
    };
    let times = recoveries.iter().map(times).collect::<Vec<_>>().join(", ");
    let under = format!(
        "{} busy processes for {} min; load {}; each ran {}× slower",
        load.processes,
        short(load.minutes),
        short(load.average),
        short(load.slowdown)
    );
    let ratio = saturated_ratio.map(|ratio| (ratio, format!("{times}; {under}")));
    let actions = (count(false_actions.len() as u64), false_actions.join(", "));
    let more = elections.as_ref().and_then(|all| {
        let raw = format!("deployments {:?}, etcd {}; {under}", all.coordinators, all.etcd);
        Some((count(*all.coordinators.iter().max()?) - count(all.etcd), raw))
    });
    vec![
        Bar::new("saturated_ratio", Bound::AtMost(2.0)).less(recoveries.len() < 2).seen(ratio),
        Bar::new("false actions", Bound::AtMost(0.0)).seen(Some(actions)),
        Bar::new("elections in ten minutes − etcd's", Bound::AtMost(0.0))
            .less(load.minutes < MINUTES)
            .seen(more),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recover::saturated::{Elections, Load};
    use crate::report::Machine;

    #[test]
    fn the_worst_deployment_is_compared_with_etcd_and_any_false_action_fails() {
        let holds = |coordinators: &[u64], minutes, false_actions: &[&str]| {
            let report = Report {
                saturated_ratio: None,
                recoveries: Vec::new(),
                errors: Vec::new(),
                false_actions: false_actions.iter().map(ToString::to_string).collect(),
                elections: Some(Elections { coordinators: coordinators.to_vec(), etcd: 1 }),
                load: Load { processes: 100, minutes, average: 100.0, slowdown: 50.0 },
                machine: Machine::now(),
            };
            saturated_bars(&report).iter().map(Bar::holds).collect::<Vec<_>>()
        };
        assert_eq!(holds(&[1, 1], 10.0, &[]), [None, Some(true), Some(true)]);
        assert_eq!(holds(&[0, 2], 10.0, &["restart"]), [None, Some(false), Some(false)]);
        assert_eq!(holds(&[0], 2.0, &[]), [None, Some(true), None]);
    }
}
