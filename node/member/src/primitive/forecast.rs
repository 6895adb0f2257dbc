//! The obstacles that a preflight in a healthy cluster predicts for an outage (*true-forecast*).

use super::{ConditionResult, Precondition, Preflight};

/// The preconditions that hold only in an outage, by their name up to the first colon.
const ONLY_IN_AN_OUTAGE: [&str; 7] =
    ["outage", "silent", "no-leader", "no-quorum", "longest", "primary-down", "wal-stopped"];

impl Preflight {
    /// Returns the preconditions of a rehearsed preflight that would also refuse the real one.
    ///
    /// One that holds only in an outage is excused if it fails, but not if it cannot be measured.
    pub fn obstacles(&self) -> Vec<Precondition> {
        let is_obstacle = |condition: &&Precondition| {
            let stem = condition.name.split(':').next().unwrap_or_default();
            match condition.held {
                ConditionResult::Yes => false,
                ConditionResult::No => {
                    !ONLY_IN_AN_OUTAGE.contains(&stem) && !stem.starts_with("silent-")
                }
                // Logs that still grow do not compare.
                ConditionResult::Unknown => stem != "longest",
            }
        };
        let mut found: Vec<_> = self.preconditions.iter().filter(is_obstacle).cloned().collect();
        if self.preconditions.is_empty() {
            let fact = "the adapter measured no precondition".to_owned();
            found.push(Precondition::of("preconditions", Err(fact)));
        }
        if let Some((free, needed)) = self.free_bytes.zip(self.needed_bytes)
            && free < needed
        {
            let fact = format!("{free} bytes are free and {needed} are needed: make room");
            found.push(Precondition::of("free-space", Err(fact)));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_measured_failure_of_an_outage_condition_is_excused() {
        for (name, held, is_obstacle) in [
            ("outage:no-primary", ConditionResult::No, false),
            ("outage:no-primary", ConditionResult::Unknown, true),
            ("no-primary", ConditionResult::No, true),
            ("outages", ConditionResult::No, true),
            ("silent:n2", ConditionResult::No, false),
            ("longest", ConditionResult::Unknown, false),
            ("primary-down", ConditionResult::No, false),
        ] {
            let condition = Precondition { name: name.to_owned(), held, fact: String::new() };
            let found = Preflight::new(vec![condition]).obstacles();
            assert_eq!(found.len(), usize::from(is_obstacle), "{name} {held:?}");
        }
    }
}
