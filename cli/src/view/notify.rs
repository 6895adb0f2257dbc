//! Drafts, notifications and sinks.

use std::collections::BTreeSet;

use quorate_proto::pb::v1::{
    Delivery, DeliveryState, DismissDraftResponse, Draft, DraftState, InspectSinksResponse,
    ListDraftsResponse, ListNotificationsResponse, Notification, TestSinkResponse,
};
use serde::Serialize;

use super::{at, read_line, short, word};
use crate::output::{Paper, Tone, View, items};

impl View for ListDraftsResponse {
    fn draw(&self, paper: &mut Paper) {
        read_line(paper, self.read.as_ref());
        if self.drafts.is_empty() {
            return paper.line("no open drafts");
        }
        let row = |draft: &Draft| {
            vec![
                short(&draft.id).to_owned(),
                draft.cluster.clone(),
                draft.target.clone(),
                draft.playbook.clone(),
                word!(DraftState, draft.state, "DRAFT_STATE_"),
                at(paper, draft.since.as_ref()),
                draft.summary.clone(),
            ]
        };
        let rows = self.drafts.iter().map(row).collect();
        paper.table(&["draft", "cluster", "target", "playbook", "state", "since", "alert"], rows);
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.drafts)
    }
}

impl View for Draft {
    fn draw(&self, paper: &mut Paper) {
        let facts = [
            ("draft", short(&self.id).to_owned()),
            ("cluster", self.cluster.clone()),
            ("target", self.target.clone()),
            ("playbook", self.playbook.clone()),
            ("state", word!(DraftState, self.state, "DRAFT_STATE_")),
            ("proposal", short(&self.proposal_id).to_owned()),
            ("since", at(paper, self.since.as_ref())),
            ("alerts", self.alerts.to_string()),
            ("alert", self.summary.clone()),
            ("approve", self.command.clone()),
        ];
        paper.facts(&facts);
    }
}

impl View for DismissDraftResponse {
    fn draw(&self, paper: &mut Paper) {
        paper.line(format_args!("dismissed draft {}", short(&self.id)));
    }
}

fn delivery(paper: &Paper, delivery: &Delivery) -> String {
    let Delivery { sink, attempts, error, .. } = delivery;
    let tried =
        if error.is_empty() { String::new() } else { format!(", attempt {attempts}: {error}") };
    match delivery.state() {
        DeliveryState::Delivered => paper.tone(Tone::Good, format!("✔ {sink}: delivered")),
        DeliveryState::Failed => paper.tone(Tone::Bad, format!("✖ {sink}: given up{tried}")),
        DeliveryState::Pending | DeliveryState::Unspecified => {
            paper.tone(Tone::Warn, format!("● {sink}: pending{tried}"))
        }
    }
}

/// Adds a notification and its deliveries.
pub(crate) fn draw_notification(paper: &mut Paper, one: &Notification) {
    let time = at(paper, one.time.as_ref());
    paper.line(format_args!("{time}  {}  {}", one.r#type, one.id));
    paper.line(format_args!("  {}", one.summary));
    paper.line(format_args!("  {}", one.command));
    for to in &one.deliveries {
        let line = delivery(paper, to);
        paper.line(format_args!("  {line}"));
    }
}

impl View for ListNotificationsResponse {
    fn draw(&self, paper: &mut Paper) {
        read_line(paper, self.read.as_ref());
        if !self.replicated {
            paper.line(
                "rules version 1 has no outbox, so only outages are paged; run `quorate upgrade`",
            );
        }
        for (sink, count) in &self.dropped {
            paper.toned(Tone::Bad, format!("✖ {sink}: {count} were never delivered"));
        }
        if self.notifications.is_empty() {
            paper.line("no notifications");
        }
        self.notifications.iter().for_each(|one| draw_notification(paper, one));
    }

    fn items(&self) -> Option<Vec<serde_json::Value>> {
        items(&self.notifications)
    }
}

/// Draws whom each coordinator notifies.
pub(super) fn draw_sinks(paper: &mut Paper, coordinators: &[InspectSinksResponse]) {
    let row = |one: &InspectSinksResponse| {
        let sinks = one.sinks.iter();
        let sinks: Vec<String> = sinks
            .map(|it| format!("{} ({}: {})", it.name, it.r#type, it.topics.join(" ")))
            .collect();
        let sinks = if sinks.is_empty() { "none".to_owned() } else { sinks.join(", ") };
        let token = if one.alertmanager_token { "yes" } else { "no" };
        vec![one.coordinator_id.to_string(), token.to_owned(), sinks]
    };
    let rows = coordinators.iter().map(row).collect();
    paper.table(&["coordinator", "alertmanager token", "sinks"], rows);
}

/// The result of `notify test`.
#[derive(Serialize)]
pub(crate) struct Tests {
    pub(crate) tests: Vec<TestSinkResponse>,
}

impl View for Tests {
    fn draw(&self, paper: &mut Paper) {
        let row = |test: &TestSinkResponse| {
            let result = if test.delivered {
                paper.tone(Tone::Good, "✔ delivered")
            } else {
                paper.tone(Tone::Bad, format!("✖ {}", test.error))
            };
            vec![test.coordinator_id.to_string(), test.sink.clone(), result]
        };
        let rows = self.tests.iter().map(row).collect();
        paper.table(&["coordinator", "sink", "result"], rows);
    }
}

/// The result of `key show --webhook`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Keys {
    pub(crate) public_keys: BTreeSet<String>,
}

impl View for Keys {
    fn draw(&self, paper: &mut Paper) {
        self.public_keys.iter().for_each(|key| paper.line(key));
    }
}
