//! The view of a readiness check.

use quorate_ops::doctor::{DoctorVerdict, Finding, Outcome, RecoveryEstimate, Report, Tolerance};
use serde::Serialize;

use crate::output::time::span;
use crate::output::{Paper, Tone, View};

/// A report, and how much of it a table shows.
#[derive(Serialize)]
pub(crate) struct DoctorPage {
    #[serde(flatten)]
    pub(crate) report: Report,
    #[serde(skip)]
    pub(crate) shows_passed: bool,
}

impl View for DoctorPage {
    fn draw(&self, paper: &mut Paper) {
        let Report { verdict, findings, notes, tolerance, recovery, sinks, .. } = &self.report;
        for finding in
            findings.iter().filter(|it| self.shows_passed || it.result != Outcome::Passed)
        {
            draw_finding(paper, finding);
        }
        for note in notes.iter().filter(|_| !self.shows_passed) {
            paper.line(format_args!("note         {note}"));
        }
        let differ = findings.iter().any(|it| it.check == "sinks" && it.result != Outcome::Passed);
        if !sinks.is_empty() && (self.shows_passed || differ) {
            paper.heading("Notifications");
            super::notify::draw_sinks(paper, sinks);
        }
        if !tolerance.is_empty() {
            paper.heading("Tolerated losses");
            let header = ["of", "total", "needed", "working", "can lose", "and still"];
            paper.table(&header, tolerance.iter().map(tolerance_row).collect());
        }
        if !recovery.is_empty() {
            paper.heading("Expected recovery time, from the approval of a declaration");
            recovery.iter().for_each(|estimate| paper.line(recovery_line(estimate)));
        }
        let is_untried = findings.iter().any(|it| it.not_tried && !it.ignored);
        let (tone, answer) = match verdict {
            DoctorVerdict::Ready => (Tone::Good, "Ready to recover"),
            DoctorVerdict::Degraded if is_untried => (Tone::Warn, "Recovery not tried"),
            DoctorVerdict::Degraded if self.report.lacks_backup() => {
                (Tone::Warn, "No backup to recover from")
            }
            DoctorVerdict::Degraded => (Tone::Warn, "Ready to recover, with warnings"),
            DoctorVerdict::Unknown => (Tone::Warn, "Readiness unknown"),
            DoctorVerdict::NotReady => (Tone::Bad, "NOT ready to recover"),
        };
        let [failed, unknown, warnings, passed] =
            [Outcome::Failed, Outcome::Unknown, Outcome::Warning, Outcome::Passed]
                .map(|result| findings.iter().filter(|it| it.result == result).count());
        let answer = paper.tone(tone, answer);
        paper.line("");
        paper.line(format_args!(
            "{answer} (failed {failed}, not checked {unknown}, warnings {warnings}, passed {passed})"
        ));
    }
}

fn draw_finding(paper: &mut Paper, finding: &Finding) {
    let (tone, word) = match finding.result {
        Outcome::Failed => (Tone::Bad, "FAILED     "),
        Outcome::Unknown => (Tone::Warn, "NOT CHECKED"),
        Outcome::Warning if finding.not_tried => (Tone::Warn, "NOT TRIED  "),
        Outcome::Warning => (Tone::Warn, "WARNING    "),
        Outcome::Passed => (Tone::Good, "passed     "),
    };
    let (word, ignored) = (paper.tone(tone, word), if finding.ignored { " (ignored)" } else { "" });
    let Finding { check, subject, message, .. } = finding;
    paper.line(format_args!("{word}  {check}:{subject}{ignored}  {message}"));
    if let Some(fix) = &finding.fix {
        paper.line(format_args!("{:11}  fix: {fix}", ""));
    }
}

fn tolerance_row(tolerance: &Tolerance) -> Vec<String> {
    let count = |count: Option<usize>| count.map_or("unknown".to_owned(), |it| it.to_string());
    let is_short = tolerance.available.is_some_and(|available| available < tolerance.needed);
    vec![
        match &tolerance.cluster {
            Some(cluster) => format!("{} ({cluster})", tolerance.of),
            None => tolerance.of.to_owned(),
        },
        tolerance.total.to_string(),
        tolerance.needed.to_string(),
        if tolerance.of == "operators" { "assumed".to_owned() } else { count(tolerance.available) },
        if is_short { "too few left".to_owned() } else { count(tolerance.can_lose) },
        tolerance.purpose.clone(),
    ]
}

fn recovery_line(estimate: &RecoveryEstimate) -> String {
    let (cluster, wait) = (&estimate.cluster, span(estimate.wait_ms));
    let time = match estimate.total_ms.zip(estimate.work_ms) {
        Some((total, work)) => {
            format!("about {} ({wait} of waits, {} of work)", span(total), span(work))
        }
        None => format!("{wait} of waits, plus work that no agent has estimated"),
    };
    let target = estimate.target_ms.map(|ms| format!("; the playbook's target is {}", span(ms)));
    format!("{cluster}: {time}{}", target.unwrap_or_default())
}
