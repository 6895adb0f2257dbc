//! Compares `status` and the system's counters with what the clients saw. Times are Unix milliseconds.

use quorate_ops::clock::span;
use quorate_proto::pb::v1::ServiceState;

use super::super::violation::{Checked, Requirement, Violation};
use crate::{Write, WriteResult};

/// The time for which `status` may be wrong: twice the age at which a reading is stale.
pub(in super::super) const STATUS_LAG: u64 = 30_000;
/// The longest pause within an unbroken row of sightings, or of acknowledged writes.
const GAP_MAX: u64 = 6_000;
/// The failed writes from which a cluster counts as taking none.
const FAILURES_MIN: usize = 5;

/// A verdict of `status`, and the truth about the hosts at that time.
#[derive(Debug, Clone)]
pub(in super::super) struct Sighting {
    pub at: u64,
    pub state: ServiceState,
    pub summary: String,
    /// A member that should run, and lacks its process or its agent.
    pub stopped: Option<&'static str>,
    /// Whether the test hides a host from the coordinators, or has stopped its agent.
    pub is_blind: bool,
}

/// Requires that no verdict contradicts the clients for longer than [`STATUS_LAG`].
pub(in super::super) fn check_status(sightings: &[Sighting], attempts: &[Write]) -> Checked {
    let is_unbroken =
        |a: &Sighting, b: &Sighting| a.state == b.state && b.at.saturating_sub(a.at) <= GAP_MAX;
    for row in sightings.chunk_by(is_unbroken) {
        for (end, last) in row.iter().enumerate() {
            let Some(start) = row.iter().rposition(|it| it.at + STATUS_LAG <= last.at) else {
                continue;
            };
            if let Some(truth) = contradiction(&row[start..=end], attempts) {
                let (time, said) = (span(STATUS_LAG), &last.summary);
                let cause = format!("for {time}, status said \"{said}\", but {truth}");
                return Err(Violation::new(Requirement::TrueStatus, cause));
            }
        }
    }
    Ok(())
}

/// Returns the fact that contradicts the one state of `window`.
fn contradiction(window: &[Sighting], attempts: &[Write]) -> Option<String> {
    let (first, last) = (window.first()?, window.last()?);
    let within = attempts.iter().filter(|it| (first.at..=last.at).contains(&it.ended_ms));
    let (acknowledged, failed): (Vec<&Write>, Vec<&Write>) =
        within.partition(|it| it.result == WriteResult::Acknowledged);
    match last.state {
        ServiceState::Serving | ServiceState::Degraded
            if acknowledged.is_empty() && failed.len() >= FAILURES_MIN =>
        {
            Some(format!("all {} writes failed", failed.len()))
        }
        ServiceState::Serving => {
            let member =
                last.stopped.filter(|_| window.iter().all(|it| it.stopped == last.stopped));
            member.map(|member| format!("{member} or its agent did not run"))
        }
        ServiceState::NotServing if !window.iter().any(|it| it.is_blind) => {
            let mut times = Vec::from_iter(acknowledged.iter().map(|it| it.ended_ms));
            times.extend([first.at, last.at]);
            times.sort_unstable();
            let is_steady = times.array_windows().all(|[last, next]| *next - *last <= GAP_MAX);
            is_steady.then(|| format!("{} writes were acknowledged", acknowledged.len()))
        }
        ServiceState::NotServing
        | ServiceState::Degraded
        | ServiceState::Unknown
        | ServiceState::Unspecified => None,
    }
}

/// Requires that each write gets a higher counter than all that had ended before it began.
pub(in super::super) fn check_counters(attempts: &[Write]) -> Checked {
    let counted = || {
        let acknowledged = attempts.iter().filter(|it| it.result == WriteResult::Acknowledged);
        acknowledged.filter_map(|it| Some((it.counter?, it)))
    };
    for (counter, write) in counted() {
        let mut earlier = counted().filter(|(_, it)| it.ended_ms < write.began_ms);
        if let Some((seen, before)) = earlier.find(|(seen, _)| *seen >= counter) {
            let cause = format!(
                "{} gave write {} the counter {counter}, after {} had given {seen} to write {}",
                write.member, write.key, before.member, before.key
            );
            return Err(Violation::new(Requirement::RisingCounter, cause));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Host;

    fn write(second: u64, result: WriteResult, counter: Option<u64>) -> Write {
        let (began_ms, ended_ms) = (second * 1_000, second * 1_000 + 10);
        let (key, host, member) = (second, Host::WORKSTATION, "n1");
        Write { key, host, member, began_ms, ended_ms, result, counter }
    }

    /// Judges `seconds` in which every verdict and every write is the same.
    fn passes(seconds: u64, like: &Sighting, result: WriteResult) -> bool {
        let sightings = (0..seconds).map(|at| Sighting { at: at * 1_000, ..like.clone() });
        let writes = (0..seconds).map(|at| write(at, result, None));
        check_status(&Vec::from_iter(sightings), &Vec::from_iter(writes)).is_ok()
    }

    #[test]
    fn a_verdict_may_contradict_the_clients_only_briefly() {
        use ServiceState::{Degraded, NotServing, Serving, Unknown};
        use WriteResult::{Acknowledged, Refused};
        let seen = |state, stopped, is_blind| Sighting {
            at: 0,
            state,
            summary: String::new(),
            stopped,
            is_blind,
        };
        for (sighting, result, is_true) in [
            (seen(Serving, None, false), Acknowledged, true),
            (seen(Serving, None, true), Refused, false),
            (seen(Serving, Some("n2"), true), Acknowledged, false),
            (seen(Degraded, Some("n2"), false), Acknowledged, true),
            (seen(Degraded, None, false), Refused, false),
            (seen(NotServing, None, false), Refused, true),
            (seen(NotServing, None, false), Acknowledged, false),
            (seen(NotServing, None, true), Acknowledged, true),
            (seen(Unknown, None, false), Refused, true),
        ] {
            assert!(passes(25, &sighting, result), "{sighting:?}");
            assert_eq!(passes(35, &sighting, result), is_true, "{sighting:?} {result:?}");
        }
    }

    #[test]
    fn a_counter_that_is_used_again_fails() {
        let check = |counters: [u64; 3]| {
            let writes =
                (1..).zip(counters).map(|(at, it)| write(at, WriteResult::Acknowledged, Some(it)));
            check_counters(&Vec::from_iter(writes)).err().map(|it| it.requirement)
        };
        assert_eq!(check([5, 6, 1_000]), None);
        assert_eq!(check([5, 6, 6]), Some(Requirement::RisingCounter));
        assert_eq!(check([5, 9, 7]), Some(Requirement::RisingCounter));
    }
}
