//! Follows one value over time, and says whether its criterion has held for its window.

use std::time::Duration;

use quorate_attest::closing::CheckResult;
use quorate_member::primitive::Measure;
use tokio::time::Instant;

use crate::playbook::{Criterion, Test, number};

/// The recent history of one value.
#[derive(Debug, Clone, Default)]
pub(super) struct Track {
    /// The start of the unbroken run of readings that the test counts.
    since: Option<Instant>,
    /// The previous value.
    value: Option<String>,
    /// The time of the last increase.
    grew: Option<Instant>,
}

impl Track {
    /// Adds a reading. The result is unknown while the value is unreachable or the window is not full.
    pub(super) fn add(
        &mut self,
        criterion: &Criterion,
        measure: &Measure,
        now: Instant,
    ) -> CheckResult {
        let window = Duration::from_millis(criterion.lasting.get());
        let holds = match (&criterion.test, measure) {
            (Test::Is(condition), _) => condition.holds(measure),
            (Test::Grows | Test::Unchanged, Measure::Unreachable) => None,
            (Test::Grows | Test::Unchanged, Measure::Absent) => Some(false),
            (Test::Grows, Measure::Value(value)) => number(value).map(|_| true),
            (Test::Unchanged, Measure::Value(value)) => {
                Some(self.value.as_ref().is_none_or(|before| before == value))
            }
        };
        if holds != Some(true) {
            *self = Self::default();
            return holds.map_or(CheckResult::Unknown, |_| CheckResult::Failed);
        }
        let before = std::mem::replace(&mut self.value, measure.value().map(str::to_owned));
        let is_full = now.duration_since(*self.since.get_or_insert(now)) >= window;
        if criterion.test != Test::Grows {
            return if is_full { CheckResult::Passed } else { CheckResult::Unknown };
        }
        let values = before.as_deref().and_then(number).zip(measure.value().and_then(number));
        if values.is_some_and(|(before, now)| now > before) {
            self.grew = Some(now);
        }
        match self.grew {
            Some(grew) if now.duration_since(grew) <= window => CheckResult::Passed,
            Some(_) | None if is_full => CheckResult::Failed,
            Some(_) | None => CheckResult::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::log_time::Span;

    use super::*;
    use crate::playbook::{Comparison, Condition, Selector};

    /// Returns the first letters of the results for readings five seconds apart, in a window of ten.
    fn results(test: Test, readings: &str) -> String {
        let selector = Selector::Measure("x".into());
        let criterion = Criterion { selector, test, lasting: Span::from_secs(10) };
        let (mut track, start) = (Track::default(), Instant::now());
        let result = |(at, reading): (u64, char)| {
            let measure = match reading {
                '?' => Measure::Unreachable,
                '-' => Measure::Absent,
                digit => Measure::Value(digit.to_string()),
            };
            let now = start + Duration::from_secs(5 * at);
            track.add(&criterion, &measure, now).as_str().chars().next().unwrap()
        };
        (0..).zip(readings.chars()).map(result).collect()
    }

    #[test]
    fn a_gap_in_the_samples_restarts_the_window() {
        let low = Test::Is(Condition::Compares { with: Comparison::Below, value: "5".into() });
        assert_eq!(results(low, "111?111-1119"), "uupuuupfuupf");
        assert_eq!(results(Test::Unchanged, "1112222-"), "uupfuupf");
        assert_eq!(results(Test::Grows, "1112222?3"), "uufpppfuu");
    }
}
