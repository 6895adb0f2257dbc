//! Passes a scene's events to the invariant checkers, and collects the violations.

use crate::invariants::{Event, Invariants};

/// All checkers, and what they found.
#[derive(Default)]
pub struct Checkers {
    invariants: Invariants,
    /// The only guarantee that is checked, or `None` for all.
    only: Option<&'static str>,
    violations: Vec<String>,
}

impl Checkers {
    /// Checks one guarantee, for a scene with too few events for the others.
    #[must_use]
    pub fn of(guarantee: &'static str) -> Self {
        Self { only: Some(guarantee), ..Self::default() }
    }

    /// Shows them something that happened.
    pub fn see(&mut self, event: &Event<'_>) {
        let broken = self.invariants.see(event);
        let counts = |(name, _): &(&str, String)| self.only.is_none_or(|only| only == *name);
        let said = broken
            .into_iter()
            .filter(counts)
            .map(|(guarantee, what)| format!("{guarantee}: {what}"));
        self.violations.extend(said);
    }

    /// Returns the violations.
    #[must_use]
    pub fn verdict(self) -> Vec<String> {
        self.violations
    }
}
