//! The page of `quorate hosts`.

use quorate_ops::hosts::Process;
use quorate_proto::pb::v1::{HostReport, HostStatus};
use quorate_proto::shell;
use serde::Serialize;

use crate::output::{Paper, Tone, View, items};

/// The state of each process that was asked, and the next steps.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HostsPage {
    processes: Vec<Process>,
    next_steps: Vec<String>,
}

impl HostsPage {
    pub(crate) fn of(processes: Vec<Process>) -> Self {
        // A confirmed process passes its confirmations on, so the others need nothing.
        let is_ending = processes.iter().any(|one| one.report_if(HostStatus::Confirmed).is_some());
        let mut next_steps = Vec::new();
        for one in &processes {
            let Some(report) = &one.report else { continue };
            let is_waiting = report.status() == HostStatus::Waiting;
            if is_waiting && is_ending {
                continue;
            }
            let is_open = matches!(report.status(), HostStatus::Confirmed | HostStatus::NotShared);
            let mut steps = Vec::from_iter((!is_open).then(|| report.message.clone()));
            if is_waiting {
                steps.extend(permit_steps(report, one.coordinator.is_none()));
            }
            steps.retain(|step| !next_steps.contains(step));
            next_steps.extend(steps);
        }
        Self { processes, next_steps }
    }
}

fn permit_steps(report: &HostReport, is_agent: bool) -> Vec<String> {
    let mut steps = Vec::new();
    if !report.permitted_by.is_empty() {
        let (have, need) = (report.permitted_by.len(), report.permits_needed);
        steps.push(format!(
            "{have} of {need} permits are in; another operator runs `quorate hosts permit`"
        ));
    }
    if is_agent {
        let sign = shell::quorate("hosts permit").option("--origin", &report.origin);
        let sign = sign.option("--nonce", &report.nonce);
        steps.push(format!("if no coordinator runs, each of them saves the output of: {sign}"));
        steps.push("then, on this host: quorate submit --config AGENT_TOML NOTE NOTE".to_owned());
    }
    steps
}

impl View for HostsPage {
    fn draw(&self, paper: &mut Paper) {
        let or_dash =
            |words: Vec<String>| if words.is_empty() { "-".to_owned() } else { words.join(" ") };
        let row = |one: &Process| {
            let Some(report) = &one.report else {
                let state = paper.tone(Tone::Bad, "no answer");
                return vec![one.name.clone(), state, "-".to_owned(), "-".to_owned()];
            };
            let (tone, state) = match report.status() {
                HostStatus::NotShared => (Tone::Dim, "not shared"),
                HostStatus::Confirmed => (Tone::Good, "confirmed"),
                HostStatus::Waiting => (Tone::Warn, "waiting"),
                HostStatus::Suspended => (Tone::Warn, "suspended"),
                HostStatus::Retired => (Tone::Bad, "retired"),
                HostStatus::Unreadable | HostStatus::Unspecified => (Tone::Bad, "unknown"),
            };
            let is_waiting = report.status() == HostStatus::Waiting;
            let missing =
                report.hosts.iter().filter(|it| is_waiting && !report.confirmed.contains(it));
            let operator = |name: &String| name.rsplit('/').next().unwrap_or_default().to_owned();
            vec![
                one.name.clone(),
                paper.tone(tone, state),
                or_dash(missing.map(u64::to_string).collect()),
                or_dash(report.permitted_by.iter().map(operator).collect()),
            ]
        };
        let rows = self.processes.iter().map(row).collect();
        paper.table(&["process", "state", "missing hosts", "permits"], rows);
        if !self.next_steps.is_empty() {
            paper.steps("Next", &self.next_steps);
        }
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.processes)
    }
}
