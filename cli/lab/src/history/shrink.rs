//! Shortens a failing history by running parts of it again.

use std::ops::Range;

use super::step::{History, Step, Vocabulary};

/// The shortest history that still failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Shrunk<V> {
    pub history: History<V>,
    /// Whether each of its steps was found to be needed before the runs were used up.
    pub is_minimal: bool,
}

/// Leaves out whole episodes and then single steps while `fails`, in at most `runs` calls.
pub(super) fn shrink<V: Vocabulary>(
    history: &History<V>,
    mut runs: usize,
    mut fails: impl FnMut(&History<V>) -> bool,
) -> Shrunk<V> {
    let mut steps = history.0.clone();
    let mut passed: Vec<History<V>> = Vec::new();
    'shorter: loop {
        for part in parts(&steps) {
            let mut candidate = History(steps.clone());
            candidate.0.drain(part);
            if candidate.0.is_empty() || passed.contains(&candidate) {
                continue;
            }
            let Some(left) = runs.checked_sub(1) else {
                return Shrunk { history: History(steps), is_minimal: false };
            };
            runs = left;
            if fails(&candidate) {
                steps = candidate.0;
                continue 'shorter;
            }
            passed.push(candidate);
        }
        return Shrunk { history: History(steps), is_minimal: true };
    }
}

/// Lists the parts to leave out, the larger first. The layout and the last step stay.
fn parts<V: Vocabulary>(steps: &[Step<V>]) -> Vec<Range<usize>> {
    let first = usize::from(steps.first().is_some_and(Step::is_layout));
    let last = steps.len().saturating_sub(1);
    let ends: Vec<usize> =
        (first..last).filter(|at| steps[*at].is_recovery()).map(|at| at + 1).collect();
    let past = ends.last().map(|end| first..*end);
    let episodes = [first].into_iter().chain(ends.iter().copied()).zip(&ends);
    let episodes = episodes.map(|(start, end)| start..*end);
    past.into_iter().chain(episodes).chain((first..last).map(|at| at..at + 1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: &str = "shared, backup, lose n1, recover, rotate n2, hang n3, recover, doctor, \
                        lag n1, lose n2 n3, serve";

    fn needs_a_key_and_a_loss(history: &History) -> bool {
        let text = history.to_string();
        text.contains("rotate n2") && text.contains("lose n2 n3")
    }

    #[test]
    fn only_the_steps_that_the_failure_needs_remain() {
        let shrunk = shrink(&LONG.parse::<History>().unwrap(), 100, needs_a_key_and_a_loss);
        assert_eq!(shrunk.history.to_string(), "shared, rotate n2, lose n2 n3, serve");
        assert!(shrunk.is_minimal);
    }

    #[test]
    fn the_number_of_runs_is_bounded() {
        for limit in [0, 2] {
            let mut runs = 0;
            let shrunk = shrink(&LONG.parse::<History>().unwrap(), limit, |history| {
                runs += 1;
                needs_a_key_and_a_loss(history)
            });
            assert_eq!(runs, limit);
            assert!(!shrunk.is_minimal && needs_a_key_and_a_loss(&shrunk.history));
        }
    }
}
