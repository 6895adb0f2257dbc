//! The results of `quorate system test`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_proto::shell;
use serde::Serialize;

use super::violation::{Requirement, Violation};
use crate::output::time::span;
use crate::output::{Paper, Tone, View, items};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Verdict {
    Passed,
    Failed,
    Skipped,
}

/// The steps and requirements that a check or history left out.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Gaps {
    /// The steps that were not done in full, each with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped_steps: Vec<String>,
    /// The requirements that could not be checked, each with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
}

/// The result of one check or history.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    pub(super) name: String,
    pub(super) result: Verdict,
    /// The seed of a random history, in decimal like every 64-bit number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) seed: Option<String>,
    /// All steps since the deployment began.
    pub(super) steps: String,
    pub(super) duration_ms: u64,
    pub(super) events: Vec<&'static str>,
    #[serde(flatten)]
    pub(super) gaps: Gaps,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) requirement: Option<Requirement>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cause: Option<String>,
    /// The change to make in the system file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) remedy: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) logs: Option<PathBuf>,
    /// The fewest steps that failed the same requirement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) shortest: Option<String>,
    /// Whether each of those was found to be needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) is_minimal: Option<bool>,
    /// The command that runs the shortest failing steps again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) command: Option<String>,
}

impl Entry {
    pub(super) fn passed(name: impl Into<String>, steps: String) -> Self {
        Self {
            name: name.into(),
            result: Verdict::Passed,
            seed: None,
            steps,
            duration_ms: 0,
            events: Vec::new(),
            gaps: Gaps::default(),
            requirement: None,
            cause: None,
            remedy: None,
            logs: None,
            shortest: None,
            is_minimal: None,
            command: None,
        }
    }

    /// Marks a named check as skipped if it passed without one of its steps.
    pub(super) fn require_all_steps(&mut self) {
        if self.result == Verdict::Passed && !self.gaps.skipped_steps.is_empty() {
            self.result = Verdict::Skipped;
            self.cause = Some("a step that it needs was not done".to_owned());
        }
    }

    /// Marks it as failed. Only a system that `is_file` gets a remedy.
    pub(super) fn fail(&mut self, violation: Violation, is_file: bool) {
        self.result = Verdict::Failed;
        self.remedy = violation.remedy().filter(|_| is_file);
        (self.requirement, self.cause) = (Some(violation.requirement), Some(violation.cause));
    }

    /// Adds the command that repeats a failure on `system`.
    pub(super) fn name_command(&mut self, system: &str) {
        let steps = self.shortest.as_ref().unwrap_or(&self.steps);
        let command = shell::quorate("system test").argument(system).option("--steps", steps);
        self.command = (self.result == Verdict::Failed).then(|| command.into());
    }
}

impl View for Entry {
    fn draw(&self, paper: &mut Paper) {
        let (name, cause) = (&self.name, self.cause.as_deref().unwrap_or_default());
        let remedy = self.remedy.map(|it| format!(". In the file, {it}")).unwrap_or_default();
        let steps = self.seed.as_ref().map(|_| format!(": {}", self.steps)).unwrap_or_default();
        let (tone, sign, result) = match self.result {
            Verdict::Passed => {
                (Tone::Good, "✔", format!("passed in {}{steps}", span(self.duration_ms)))
            }
            Verdict::Failed => (Tone::Bad, "✖", format!("failed: {cause}{remedy}")),
            Verdict::Skipped => (Tone::Warn, "●", format!("skipped: {cause}")),
        };
        paper.line(format_args!("{} {name:16}  {result}", paper.tone(tone, sign)));
        for step in &self.gaps.skipped_steps {
            paper.line(format_args!("    skipped {step}"));
        }
        for what in &self.gaps.unchecked {
            paper.line(format_args!("    not checked: {what}"));
        }
    }
}

/// The name of a kind of event, and the reason if the system cannot have it.
pub(super) type EventKind = (&'static str, Option<&'static str>);

/// The result of a whole run.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    system: String,
    passed: usize,
    failed: usize,
    skipped: usize,
    results: Vec<Entry>,
    /// For random histories, the number in which each kind of event happened.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    events: BTreeMap<&'static str, usize>,
    /// The kinds that this system cannot have, each with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    impossible_events: BTreeMap<&'static str, &'static str>,
}

impl Report {
    pub(super) fn new(system: &str, kinds: Vec<EventKind>, results: Vec<Entry>) -> Self {
        let count = |verdict| results.iter().filter(|it| it.result == verdict).count();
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
            passed: count(Verdict::Passed),
            failed: count(Verdict::Failed),
            skipped: count(Verdict::Skipped),
            results,
            events,
            impossible_events,
        }
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.failed == 0
    }
}

/// Draws the summary only, because each entry is printed as soon as it is known.
impl View for Report {
    fn draw(&self, paper: &mut Paper) {
        paper.line("");
        paper.line(format_args!(
            "{} passed, {} failed, {} skipped",
            self.passed, self.failed, self.skipped
        ));
        if !self.events.is_empty() {
            let counted = self.events.iter().map(|(name, count)| (name, count.to_string()));
            let never =
                self.impossible_events.iter().map(|(name, why)| (name, format!("never: {why}")));
            paper.line("");
            let rows = counted.chain(never).map(|(name, count)| vec![(*name).to_owned(), count]);
            paper.table(&["event", "histories"], rows.collect());
        }
        for entry in
            self.results.iter().filter(|it| it.result == Verdict::Failed || it.logs.is_some())
        {
            let shortest =
                if entry.is_minimal == Some(true) { "minimal steps" } else { "shortest steps" };
            paper.heading(&entry.name);
            paper.facts(&[
                ("steps", entry.steps.clone()),
                (shortest, entry.shortest.clone().unwrap_or_default()),
                (
                    "logs",
                    entry.logs.as_ref().map(|it| it.display().to_string()).unwrap_or_default(),
                ),
                ("run again", entry.command.clone().unwrap_or_default()),
            ]);
        }
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.results)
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
        assert_eq!(entry.result, Verdict::Passed);
        entry.gaps.skipped_steps.push("hang n2: the member does not run".to_owned());
        entry.require_all_steps();
        let json = serde_json::to_value(&entry).unwrap();
        assert_eq!(json["result"], "skipped");
        assert_eq!(json["skippedSteps"][0], "hang n2: the member does not run");
        assert_eq!(json["unchecked"][0], "the forecast");
        entry.fail(Violation::new(Requirement::Probe, "it counts as up"), false);
        entry.require_all_steps();
        assert_eq!(entry.result, Verdict::Failed);
    }
}
