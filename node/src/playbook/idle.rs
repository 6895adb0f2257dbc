//! Finds valid playbook settings that automation does not act on.

use super::{Beginning, Matching, Playbook};

impl Playbook {
    /// Returns a warning for each such setting, naming who acts instead. `playbook check` prints
    /// them.
    #[must_use]
    pub fn left_to_people(&self) -> Vec<String> {
        let mut left = Vec::new();
        if self.detect.matching == Matching::All {
            left.push(
                "detect.match = all: no agent waits for all signals, operators begin it".to_owned(),
            );
        }
        if self.beginning() == Beginning::People {
            let steps = self.steps.iter().filter(|step| step.automatic);
            left.extend(steps.map(|step| {
                format!(
                    "step {}: automatic, but no agent begins this playbook by its signals, \
                         operators do",
                    step.name
                )
            }));
        }
        let facts =
            self.urgency.rise.iter().filter_map(|rise| Some((rise.to, rise.when.as_ref()?)));
        left.extend(facts.map(|(to, when)| {
            format!("severity.rise.when = {when}: nothing measures it, so operators must set {to}")
        }));
        left
    }
}
