//! Views of incidents.

use quorate_ops::checklist::{CheckStatus, Checked};
use quorate_proto::pb::v1::{Incident, ListIncidentsResponse};
use quorate_proto::wkt::Timestamp;

use super::{at, last, lasts, read_line};
use crate::output::{Paper, Tone, View, items};

/// Formats an incident's status: open, closed, escalated, or missing its evidence.
fn state(paper: &Paper, incident: &Incident) -> String {
    match (&incident.escalated, &incident.unverified, incident.closed) {
        (Some(_), _, _) => paper.tone(Tone::Bad, "ESCALATED"),
        (None, Some(_), _) => paper.tone(Tone::Warn, "UNVERIFIED"),
        (None, None, true) => paper.tone(Tone::Dim, "closed"),
        (None, None, false) => "open".to_owned(),
    }
}

/// Formats a timer's deadline, and whether it was met.
fn due(paper: &Paper, incident: &Incident, timer: &str, time: Option<&Timestamp>) -> String {
    let when = at(paper, time);
    let answered = timer == "first-response" && incident.answered;
    match (time, incident.overdue.iter().any(|missed| missed == timer)) {
        (None, _) => when,
        (Some(_), true) => format!("{when} {}", paper.tone(Tone::Bad, "OVERDUE")),
        (Some(_), false) if answered => format!("{when} (an operator has responded)"),
        (Some(_), false) => when,
    }
}

impl View for ListIncidentsResponse {
    fn draw(&self, paper: &mut Paper) {
        read_line(paper, self.read.as_ref());
        let row = |incident: &Incident| {
            vec![
                incident.id.clone(),
                incident.cluster.clone(),
                state(paper, incident),
                incident.severity.clone(),
                incident.playbook.clone(),
                incident.attempt.clone(),
                at(paper, incident.since.as_ref()),
                at(paper, incident.escalated.as_ref()),
                incident.overdue.join(" "),
            ]
        };
        let rows = self.incidents.iter().map(row).collect();
        let header = [
            "incident",
            "cluster",
            "state",
            "severity",
            "playbook",
            "newest",
            "since",
            "escalated",
            "overdue",
        ];
        paper.table(&header, rows);
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.incidents)
    }
}

impl View for Incident {
    fn draw(&self, paper: &mut Paper) {
        paper.facts(&[
            ("incident", self.id.clone()),
            ("cluster", self.cluster.clone()),
            ("state", state(paper, self)),
            ("severity", self.severity.clone()),
            ("playbook", self.playbook.clone()),
            ("latest attempt", self.attempt.clone()),
            ("since", at(paper, self.since.as_ref())),
            ("escalated", at(paper, self.escalated.as_ref())),
            ("unverified", at(paper, self.unverified.as_ref())),
            ("first response", due(paper, self, "first-response", self.first_response.as_ref())),
            ("RTO target", due(paper, self, "rto-target", self.rto_target.as_ref())),
            ("RTO maximum", due(paper, self, "rto-max", self.rto_max.as_ref())),
            ("resolution", due(paper, self, "resolution", self.resolution.as_ref())),
            ("escalates to", self.asked.join(" → ")),
            ("decisions", lasts(&self.tokens)),
        ]);
    }
}

/// Draws the checklist below an incident.
pub(crate) fn draw_checklist(paper: &mut Paper, checks: &[Checked]) {
    if checks.is_empty() {
        return;
    }
    paper.heading("Closing");
    let rows = checks.iter().map(|one| {
        let standing = match one.standing {
            CheckStatus::Passed => paper.tone(Tone::Good, "passed"),
            CheckStatus::Failed => paper.tone(Tone::Bad, "NOT PASSED"),
            CheckStatus::NotMeasured => "needs an operator's sign-off".to_owned(),
        };
        let by: Vec<_> = one.by.iter().map(|name| last(name)).collect();
        vec![
            one.check.clone(),
            standing,
            one.value.clone(),
            at(paper, one.at.as_ref()),
            by.join(" "),
        ]
    });
    let rows = rows.collect();
    paper.table(&["check", "result", "value", "since", "by"], rows);
}
