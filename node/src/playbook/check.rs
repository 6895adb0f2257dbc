//! Checks that a charter pins a playbook and that a cluster can follow it, and finds settings
//! that automation does not act on.

use quorate_attest::charter::{Charter, PlaybookLine};
use quorate_attest::id::{AdapterName, ClusterId};

use super::{Beginning, Matching, Place, Playbook, PlaybookRefused, Why};

impl Playbook {
    /// Returns whether it is written for clusters of that adapter.
    #[must_use]
    pub fn is_for(&self, adapter: &AdapterName) -> bool {
        self.system.as_str() == "any" || self.system == *adapter
    }

    /// Whether a cluster of the charter can follow it.
    ///
    /// # Errors
    /// The charter has no such cluster, or a signal asks for more observers than it has.
    pub fn check(&self, charter: &Charter, cluster: &ClusterId) -> Result<(), PlaybookRefused> {
        let epoch = charter.epoch.get();
        let cluster_name = || cluster.clone();
        if charter.cluster(cluster).is_none() {
            let why = Why::NoCluster { cluster: cluster_name(), epoch };
            return Err(PlaybookRefused { at: Box::new(self.whole()), why });
        }
        let have = charter.observers(cluster).count();
        let above = |needed: u32| usize::try_from(needed).is_ok_and(|needed| needed > have);
        match self.detect.signals.iter().find(|signal| above(signal.observers)) {
            Some(signal) => Err(PlaybookRefused {
                at: Box::new(signal.observers_at.clone()),
                why: Why::AboveRoster { cluster: cluster_name(), have, epoch },
            }),
            None => Ok(()),
        }
    }

    /// Whether the charter pins exactly this file (*authority*).
    ///
    /// # Errors
    /// It pins another digest under this id, or none.
    pub fn check_pinned(&self, charter: &Charter) -> Result<(), PlaybookRefused> {
        let line = charter.playbook.iter().find(|line| line.playbook == self.id);
        match line {
            Some(line) if line.digest == self.digest => Ok(()),
            Some(_) | None => Err(PlaybookRefused {
                at: Box::new(self.whole()),
                why: Why::NotPinned {
                    pinned: line.map_or_else(|| "nothing".into(), |line| line.digest.to_string()),
                    here: self.digest,
                },
            }),
        }
    }

    /// Returns the charter's line that pins it.
    #[must_use]
    pub fn pinned_by(&self) -> PlaybookLine {
        PlaybookLine { playbook: self.id.clone(), digest: self.digest }
    }

    fn whole(&self) -> Place {
        Place { line: 1, key: "id".to_owned(), value: format!("{:?}", self.id.as_str()) }
    }

    /// Returns `playbook check`'s warnings about settings that only operators can act on.
    #[must_use]
    pub fn left_to_people(&self) -> Vec<String> {
        let mut left = Vec::new();
        if self.detect.matching == Matching::All && !self.is_measured() {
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
