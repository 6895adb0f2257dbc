//! The results of `quorate system test`.

use quorate_lab::history::{Entry, EverydayReport, Report, Row, TestVerdict, Totals};

use crate::output::time::span;
use crate::output::{Paper, Tone, View, items, wrap};

/// The width at which a failure's lines are wrapped.
const WIDTH: usize = 116;

impl View for Entry {
    fn draw(&self, paper: &mut Paper) {
        let (name, cause) = (&self.name, self.cause.as_deref().unwrap_or_default());
        let steps = self.seed.as_ref().map(|_| format!(": {}", self.steps)).unwrap_or_default();
        let (tone, sign, result) = match self.result {
            TestVerdict::Passed => {
                (Tone::Good, "✔", format!("passed in {}{steps}", span(self.duration_ms)))
            }
            TestVerdict::Failed => (Tone::Bad, "✖", "failed:".to_owned()),
            TestVerdict::Skipped => (Tone::Warn, "●", format!("skipped: {cause}")),
        };
        paper.line(format_args!("{} {name:16}  {result}", paper.tone(tone, sign)));
        let remedy = self.remedy.as_ref().map(|remedy| format!("In the file, {remedy}."));
        for line in self.cause_lines.iter().chain(&remedy) {
            draw_indented(paper, line);
        }
        for step in &self.gaps.skipped_steps {
            paper.line(format_args!("    skipped {step}"));
        }
        for what in &self.gaps.unchecked {
            paper.line(format_args!("    not checked: {what}"));
        }
    }
}

/// Draws one item of a list. Its further lines are indented more.
fn draw_indented(paper: &mut Paper, text: &str) {
    for (at, line) in text.lines().flat_map(|line| wrap(line, WIDTH)).enumerate() {
        paper.line(format_args!("    {}{line}", if at == 0 { "" } else { "  " }));
    }
}

/// Draws the summary only, because each entry is printed as soon as it is known.
impl View for Report {
    fn draw(&self, paper: &mut Paper) {
        draw_totals(paper, &self.totals);
        if !self.events.is_empty() {
            let counted = self.events.iter().map(|(name, count)| (name, count.to_string()));
            let never =
                self.impossible_events.iter().map(|(name, why)| (name, format!("never: {why}")));
            paper.line("");
            let rows = counted.chain(never).map(|(name, count)| vec![(*name).to_owned(), count]);
            paper.table(&["event", "histories"], rows.collect());
        }
        paper.heading("Not covered");
        for text in &self.not_covered {
            draw_indented(paper, text);
        }
        for entry in
            self.results.iter().filter(|it| it.result == TestVerdict::Failed || it.logs.is_some())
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

fn draw_totals(paper: &mut Paper, Totals { passed, failed, skipped }: &Totals) {
    paper.line("");
    paper.line(format_args!("{passed} passed, {failed} failed, {skipped} skipped"));
}

impl View for Row {
    fn draw(&self, paper: &mut Paper) {
        let (tone, sign, result) = match (&self.cause, self.result) {
            (Some(cause), _) => (Tone::Warn, "●", format!("skipped: {cause}")),
            (None, TestVerdict::Passed) => (Tone::Good, "✔", self.figures()),
            (None, _) => (Tone::Bad, "✖", self.figures()),
        };
        paper.line(format_args!("{} {:22} {result}", paper.tone(tone, sign), self.name));
        for (label, text) in self.facts() {
            for (at, line) in text.lines().enumerate() {
                paper.line(format_args!("    {:12} {line}", if at == 0 { label } else { "" }));
            }
        }
    }
}

/// Draws the summary only, because each row is printed as soon as it is known.
impl View for EverydayReport {
    fn draw(&self, paper: &mut Paper) {
        draw_totals(paper, &self.totals);
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.results)
    }
}
