//! The results of `quorate system test`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_proto::shell;
use quorate_systems::system_file::SystemFile;
use serde::Serialize;

use super::violation::{Part, Requirement, Violation};
use crate::Subject;

const NEVER_COVERED: [&str; 2] = [
    "your hosts' own configuration, logins and rights: run `quorate drill recovery` on each",
    "large data, the default timers, and writes that a power cut takes from a disk's cache",
];

/// The outcome of a check, a history or an everyday event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum TestVerdict {
    /// Every requirement was met.
    Passed,
    /// A requirement was broken.
    Failed,
    /// It could not be run in full.
    #[default]
    Skipped,
}

/// The number of results with each verdict.
#[derive(Debug, Serialize)]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Totals {
    pub passed: usize,
    pub failed: usize,
    pub skipped: usize,
}

impl Totals {
    pub(super) fn of(all: impl Iterator<Item = TestVerdict> + Clone) -> Self {
        let [passed, failed, skipped] =
            [TestVerdict::Passed, TestVerdict::Failed, TestVerdict::Skipped]
                .map(|verdict| all.clone().filter(|it| *it == verdict).count());
        Self { passed, failed, skipped }
    }
}

/// The steps and requirements that a check or history left out.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Gaps {
    /// The steps that were not done in full, each with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped_steps: Vec<String>,
    /// The requirements that could not be checked, each with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
}

/// The result of one check or history.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    /// The check's name, `steps`, or the seed.
    pub name: String,
    /// Its outcome.
    pub result: TestVerdict,
    /// The seed of a random history, in decimal like every 64-bit number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<String>,
    /// All steps since the deployment began.
    pub steps: String,
    /// The time that it took.
    pub duration_ms: u64,
    pub(super) events: Vec<&'static str>,
    /// The checks that the history left out.
    #[serde(flatten)]
    pub gaps: Gaps,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) requirement: Option<Requirement>,
    /// The reason why it failed or was skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The cause of a failure with its line breaks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cause_lines: Vec<String>,
    #[serde(skip)]
    pub(super) used_parts: Vec<Part>,
    /// The change to make in the system file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// The folder with the hosts' logs, if they were kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logs: Option<PathBuf>,
    /// The fewest steps that failed the same requirement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shortest: Option<String>,
    /// Whether each of those was found to be needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_minimal: Option<bool>,
    /// The command that runs the shortest failing steps again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

impl Entry {
    pub(super) fn passed(name: impl Into<String>, steps: String) -> Self {
        Self { name: name.into(), result: TestVerdict::Passed, steps, ..Self::default() }
    }

    /// Marks a named check as skipped if it passed without one of its steps.
    pub(super) fn require_all_steps(&mut self) {
        if self.result == TestVerdict::Passed && !self.gaps.skipped_steps.is_empty() {
            self.result = TestVerdict::Skipped;
            self.cause = Some("a step that it needs was not done".to_owned());
        }
    }

    /// Marks it as failed. Only a system with a `file` gets a remedy.
    pub(super) fn fail(&mut self, violation: &Violation, file: Option<&SystemFile>) {
        self.result = TestVerdict::Failed;
        self.requirement = Some(violation.requirement);
        self.remedy = file.and_then(|file| violation.remedy(file));
        let lines = violation.cause.lines().map(str::trim).filter(|line| !line.is_empty());
        self.cause_lines = lines.map(str::to_owned).collect();
        self.cause = Some(self.cause_lines.join("; ").replace(":; ", ": "));
    }

    /// Adds the command that repeats a failure on `system`.
    pub(super) fn name_command(&mut self, system: &str) {
        let steps = self.shortest.as_ref().unwrap_or(&self.steps);
        let command = shell::quorate("system test").argument(system).option("--steps", steps);
        self.command = (self.result == TestVerdict::Failed).then(|| command.into());
    }
}

/// Lists what a run with these results says nothing about.
fn not_covered(subject: &Subject, results: &[Entry]) -> Vec<String> {
    let mut all = subject.untested();
    for (part, text) in [
        (Part::Alone, "[alone]: no survivor went on without the others"),
        (Part::Join, "[join]: no member rejoined"),
    ] {
        let is_used = results.iter().any(|entry| entry.used_parts.contains(&part));
        all.extend((subject.file().is_some() && !is_used).then(|| text.to_owned()));
    }
    all.extend(NEVER_COVERED.map(str::to_owned));
    all
}

/// The name of a kind of event, and the reason if the system cannot have it.
pub(super) type EventKind = (&'static str, Option<&'static str>);

/// The result of a whole run.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    system: String,
    /// The number of results of each kind.
    #[serde(flatten)]
    pub totals: Totals,
    /// Each check or history.
    pub results: Vec<Entry>,
    /// The situations that the run does not cover.
    pub not_covered: Vec<String>,
    /// For random histories, the number in which each kind of event happened.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub events: BTreeMap<&'static str, usize>,
    /// The kinds that this system cannot have, each with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub impossible_events: BTreeMap<&'static str, &'static str>,
}

impl Report {
    pub(super) fn new(
        system: &str,
        subject: &Subject,
        kinds: Vec<EventKind>,
        results: Vec<Entry>,
    ) -> Self {
        let (mut events, mut impossible_events) = (BTreeMap::new(), BTreeMap::new());
        for (name, obstacle) in
            kinds.into_iter().filter(|_| results.iter().any(|it| it.seed.is_some()))
        {
            if let Some(why) = obstacle {
                impossible_events.insert(name, why);
            } else {
                events.insert(name, results.iter().filter(|it| it.events.contains(&name)).count());
            }
        }
        Self {
            system: system.to_owned(),
            totals: Totals::of(results.iter().map(|it| it.result)),
            not_covered: not_covered(subject, &results),
            results,
            events,
            impossible_events,
        }
    }

    /// Returns whether nothing has failed.
    pub fn has_passed(&self) -> bool {
        self.totals.failed == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_without_one_of_its_steps_has_not_passed() {
        let mut entry = Entry::passed("hung member", "hang n2".to_owned());
        entry.gaps.unchecked.push("the forecast".to_owned());
        entry.require_all_steps();
        assert_eq!(entry.result, TestVerdict::Passed);
        entry.gaps.skipped_steps.push("hang n2: the member does not run".to_owned());
        entry.require_all_steps();
        let json = serde_json::to_value(&entry).unwrap();
        assert_eq!(json["result"], "skipped");
        assert_eq!(json["skippedSteps"][0], "hang n2: the member does not run");
        assert_eq!(json["unchecked"][0], "the forecast");
        entry.fail(&Violation::new(Requirement::Probe, "it counts as up"), None);
        entry.require_all_steps();
        assert_eq!(entry.result, TestVerdict::Failed);
    }
}
