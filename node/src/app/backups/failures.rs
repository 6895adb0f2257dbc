//! Tells a fault of the backups from a failure that only follows from the member's state.

/// The failures since the last backup that worked.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// Whether one has failed while the member seemed to work.
    has_failed: bool,
    cause: Option<String>,
}

impl Failures {
    /// Takes a round's `failure`, and returns the cause to report.
    ///
    /// A failure while the member is down changes nothing. The first of the others is only tried
    /// again, because the probes may not have noticed an outage yet.
    pub(super) fn note(&mut self, failure: Option<String>, is_member_down: bool) -> Option<String> {
        match failure {
            None => *self = Self::default(),
            Some(_) if is_member_down => {}
            Some(cause) => {
                self.cause = self.has_failed.then_some(cause);
                self.has_failed = true;
            }
        }
        self.cause.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns for each round whether a cause is reported. A round works (`+`), fails (`-`), or fails
    /// while the member is down (`d`).
    fn reported(rounds: &str) -> String {
        let mut failures = Failures::default();
        let note = |round: char| {
            let failure = (round != '+').then(|| "no".to_owned());
            if failures.note(failure, round == 'd').is_some() { '!' } else { '.' }
        };
        rounds.chars().map(note).collect()
    }

    #[test]
    fn an_outage_is_no_fault_of_the_backups_and_hides_none() {
        assert_eq!(reported("+-ddd+-+"), "........");
        assert_eq!(reported("+---+"), "..!!.");
        assert_eq!(reported("--dd+"), ".!!!.");
        assert_eq!(reported("-d-"), "..!");
    }
}
