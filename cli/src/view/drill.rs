//! Drills: one verified report, each agent's newest, and each kind's newest execution.

use std::path::{Path, PathBuf};

use quorate_attest::agent_statement::Observe;
use quorate_attest::charter::Charter;
use quorate_attest::drill::{DrillReport, Standing};
use quorate_attest::id::Sentence;
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::remediation::Kind;
use quorate_node::drill::recovery::Outcome;
use quorate_proto::pb::v1::Decision;
use serde::Serialize;

use super::{lasts, ms};
use crate::output::time::{rfc3339, span};
use crate::output::{Paper, Tone, View, items};

impl View for Outcome {
    fn draw(&self, paper: &mut Paper) {
        paper.line(self);
    }
}

/// A report whose signatures were verified.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct VerifiedReport {
    pub(crate) passed: bool,
    failures: Vec<String>,
    file: PathBuf,
    cluster: String,
    agent: String,
    started: String,
    backup: Option<String>,
    backup_bytes: Option<u64>,
    checked: Option<String>,
    recovery_ms: u64,
    recovery_target_ms: u64,
    vote_ms: u64,
    restore_ms: u64,
    data_age_ms: Option<u64>,
    data_age_target_ms: u64,
    observers: Vec<String>,
    operators_needed: Option<usize>,
}

impl VerifiedReport {
    pub(crate) fn of(file: &Path, report: &DrillReport, charter: &Charter) -> Self {
        let (failures, votes) = (report.failures(charter), report.votes(charter));
        Self {
            passed: failures.is_empty(),
            failures,
            file: file.to_owned(),
            cluster: report.cluster.to_string(),
            agent: report.agent.to_string(),
            started: report.started.utc().to_string(),
            backup: report.backup.map(|backup| backup.digest.to_string()),
            backup_bytes: report.backup.map(|backup| backup.bytes),
            checked: report.checked.as_ref().map(Sentence::to_text),
            recovery_ms: report.recovery_time().get(),
            recovery_target_ms: report.recovery_target.get(),
            vote_ms: report.vote_time.get(),
            restore_ms: report.restore_time.get(),
            data_age_ms: report.data_age().map(Span::get),
            data_age_target_ms: report.data_age_target.get(),
            observers: votes.iter().flat_map(|it| &it.observers).map(ToString::to_string).collect(),
            operators_needed: votes.and_then(|votes| votes.operators_needed),
        }
    }
}

impl View for VerifiedReport {
    fn draw(&self, paper: &mut Paper) {
        let verdict = if self.passed {
            paper.tone(Tone::Good, "✔ the drill passed; its report verifies")
        } else {
            paper.tone(Tone::Bad, "✖ the drill failed; its report verifies")
        };
        paper.line(verdict);
        for failure in &self.failures {
            paper.line(format_args!("  {failure}"));
        }
        let against = |measured, target| format!("{}, target {}", span(measured), span(target));
        let recovery = against(self.recovery_ms, self.recovery_target_ms);
        let (vote, restore) = (span(self.vote_ms), span(self.restore_ms));
        let age = self.data_age_ms.map(|age| against(age, self.data_age_target_ms));
        paper.facts(&[
            ("agent", self.agent.clone()),
            ("started", self.started.clone()),
            ("backup", self.backup.clone().unwrap_or_default()),
            ("checked", self.checked.clone().unwrap_or_default()),
            ("recovery time", format!("{recovery} (vote {vote}, restore {restore})")),
            ("data age", age.unwrap_or_default()),
            ("observers", lasts(&self.observers)),
            (
                "operators needed",
                self.operators_needed.map(|it| it.to_string()).unwrap_or_default(),
            ),
            ("report", self.file.display().to_string()),
        ]);
    }
}

/// The state of one agent's drills.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AgentDrills {
    cluster: String,
    agent: String,
    running: bool,
    pub(crate) overdue: bool,
    due: Option<String>,
    pub(crate) passed: Option<bool>,
    finished: Option<String>,
    recovery_ms: Option<u64>,
    data_age_ms: Option<u64>,
}

impl AgentDrills {
    pub(crate) fn of(observe: &Observe, standing: Standing, now: LogTime) -> Self {
        Self {
            cluster: observe.cluster.to_string(),
            agent: observe.agent.to_string(),
            running: standing.running,
            overdue: standing.is_overdue(now),
            due: standing.due.map(|due| due.utc().to_string()),
            passed: standing.last.map(|last| last.passed),
            finished: standing.last.map(|last| last.finished.utc().to_string()),
            recovery_ms: standing.last.map(|last| last.recovery.get()),
            data_age_ms: standing.last.map(|last| last.data_age.get()),
        }
    }
}

/// The drills of all agents that run any.
#[derive(Serialize)]
pub(crate) struct Drills {
    pub(crate) drills: Vec<AgentDrills>,
}

impl View for Drills {
    fn draw(&self, paper: &mut Paper) {
        let rows = self.drills.iter().map(|one| {
            let result = match one.passed {
                Some(true) => paper.tone(Tone::Good, "passed"),
                Some(false) => paper.tone(Tone::Bad, "FAILED"),
                None => "none yet".to_owned(),
            };
            let due = one.due.clone().unwrap_or_default();
            vec![
                one.cluster.clone(),
                lasts(&[&one.agent]),
                if one.running { format!("{result}; running") } else { result },
                one.finished.clone().unwrap_or_default(),
                one.recovery_ms.map(span).unwrap_or_default(),
                one.data_age_ms.map(span).unwrap_or_default(),
                if one.overdue {
                    paper.tone(Tone::Bad, format!("OVERDUE since {due}"))
                } else {
                    due
                },
            ]
        });
        let rows = rows.collect();
        paper.table(&["cluster", "agent", "last", "finished", "recovery", "data age", "due"], rows);
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.drills)
    }
}

/// The newest effective decision of one kind.
#[derive(Serialize)]
pub(crate) struct Exercise {
    cluster: String,
    kind: String,
    decision: Option<u64>,
    decided: Option<String>,
    due: Option<String>,
    pub(crate) overdue: bool,
}

impl Exercise {
    /// The kind is overdue unless `last` is at most `within` old. Times are in milliseconds.
    pub(crate) fn of(
        cluster: &str,
        kind: Kind,
        last: Option<&Decision>,
        (within, now): (u64, u64),
    ) -> Self {
        let decided = last.and_then(|it| ms(it.time.as_ref()));
        let due = decided.map(|time| time.saturating_add(within));
        Self {
            cluster: cluster.to_owned(),
            kind: kind.to_string(),
            decision: last.map(|it| it.number),
            decided: decided.map(rfc3339),
            due: due.map(rfc3339),
            overdue: due.is_none_or(|due| now > due),
        }
    }
}

/// The kinds that operators have asked about.
#[derive(Serialize)]
pub(crate) struct Exercises {
    pub(crate) kinds: Vec<Exercise>,
}

impl View for Exercises {
    fn draw(&self, paper: &mut Paper) {
        let rows = self.kinds.iter().map(|one| {
            vec![
                one.cluster.clone(),
                one.kind.clone(),
                one.decision.map(|number| number.to_string()).unwrap_or_default(),
                one.decided.clone().unwrap_or_else(|| "never".to_owned()),
                match (&one.due, one.overdue) {
                    (Some(due), false) => due.clone(),
                    (Some(due), true) => paper.tone(Tone::Bad, format!("OVERDUE since {due}")),
                    (None, _) => paper.tone(Tone::Bad, "OVERDUE"),
                },
            ]
        });
        let rows = rows.collect();
        paper.table(&["cluster", "kind", "decision", "last effective", "due"], rows);
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.kinds)
    }
}
