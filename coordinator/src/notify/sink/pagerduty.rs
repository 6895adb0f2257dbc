//! The requests to PagerDuty's Events API v2 for one event.
//!
//! An alert stands for an outage, or else for one topic. A trigger of an open alert only adds to its
//! log, and notifies nobody once the alert is acknowledged. An event that needs a person again
//! therefore resolves the alert first: the trigger then opens it anew under the same key.

use quorate_attest::{
    id::{Digest, Origin},
    ladder::Severity,
    wording::quotes_command,
};
use quorate_core::notify::Event;
use serde_json::{Value, json};

use crate::notify::{
    event::{self, ASKS_PERSON, OUTAGE, clip, detail},
    page::TIMER,
};

/// The most characters of a `dedup_key`.
const DEDUP_KEY_MAX: usize = 255;
/// The most characters of a summary.
const SUMMARY_MAX: usize = 1_024;

const TRIGGER: &str = "trigger";
const ACKNOWLEDGE: &str = "acknowledge";
const RESOLVE: &str = "resolve";

/// Returns the bodies to post, in order. `has_pages` says that the sink gets the pages of outages,
/// and so their ends.
pub(super) fn bodies(
    origin: &Origin,
    event: &Event,
    routing_key: &str,
    has_pages: bool,
) -> Vec<String> {
    let body = |(action, alert): (&str, &str)| {
        // Decision numbers and cluster names repeat between deployments.
        let mut key = format!("{}/{alert}", origin.network);
        if key.len() > DEDUP_KEY_MAX {
            key = Digest::of(key.as_bytes()).to_string();
        }
        let mut body =
            json!({"routing_key": routing_key, "event_action": action, "dedup_key": key});
        if action == TRIGGER {
            body["client"] = json!("Quorate");
            body["payload"] = payload(origin, event);
        }
        body.to_string()
    };
    actions(event, has_pages).into_iter().map(body).collect()
}

/// Returns each action with its alert. PagerDuty drops any but a trigger if that alert is not open.
fn actions(event: &Event, has_pages: bool) -> Vec<(&'static str, &str)> {
    let (kind, own, page) = (event.kind.as_str(), event.topic.as_str(), detail(event, OUTAGE));
    if event::topic_kind(event) == "test" {
        return vec![(if kind == event::TEST { TRIGGER } else { RESOLVE }, "test")];
    }
    if has_pages && !page.is_empty() {
        return match (event::is_end(event), detail(event, ASKS_PERSON) == "true") {
            (true, _) if own == page => vec![(RESOLVE, page)],
            // The topic has an alert of its own if it began before the outage.
            (true, _) => vec![(RESOLVE, own), (TRIGGER, page)],
            // Several survivors may send the first event.
            (false, true) if kind != event::OUTAGE_OPENED => vec![(RESOLVE, page), (TRIGGER, page)],
            (false, _) => vec![(TRIGGER, page)],
        };
    }
    if event::is_end(event) {
        vec![(RESOLVE, own)]
    } else if !event::asks_by_itself(event) {
        vec![(ACKNOWLEDGE, own)]
    } else if kind == event::VETO_OPENED || detail(event, TIMER) == "rto-max" {
        vec![(RESOLVE, own), (TRIGGER, own)]
    } else {
        vec![(TRIGGER, own)]
    }
}

fn payload(origin: &Origin, event: &Event) -> Value {
    let mut details: serde_json::Map<String, Value> =
        event.details.iter().map(|(key, text)| (key.clone(), json!(text))).collect();
    details.insert("command".to_owned(), json!(event.command));
    details.insert("id".to_owned(), json!(event.id));
    let has_command = quotes_command(&event.summary, &event.command);
    let run = if has_command { String::new() } else { format!(". Run: {}", event.command) };
    let run = clip(&run, SUMMARY_MAX / 2);
    let summary = clip(event.summary.trim_end_matches('.'), SUMMARY_MAX - run.len()) + &run;
    json!({
        "summary": summary,
        "source": origin.network.to_string(),
        "severity": match event.severity {
            _ if event.details.contains_key(OUTAGE) => "critical",
            Severity::P1 => "critical",
            Severity::P2 => "error",
            Severity::P3 => "warning",
            Severity::P4 => "info",
        },
        "timestamp": event.time.utc().to_string(),
        "group": event.cluster,
        "class": event.kind,
        "custom_details": details,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notify::{page::fixture::Scene, service::Condition};

    const PAGE: &str = "recovery/kv/cluster:kv";
    const OWN: &str = "proposal/1";

    /// Builds an event of this type and topic that belongs to an outage.
    fn during_outage(kind: &str, topic: &str) -> Event {
        let page = Scene::new(Condition::Down, 0).pager(10).current(None).unwrap();
        event::finish(Event { kind: kind.to_owned(), topic: topic.to_owned(), ..page })
    }

    #[test]
    fn an_outage_is_one_alert_that_notifies_again_when_it_needs_a_person() {
        for (kind, topic, expected) in [
            (event::OUTAGE_OPENED, PAGE, vec![(TRIGGER, PAGE)]),
            (event::OUTAGE_UPDATED, PAGE, vec![(TRIGGER, PAGE)]),
            (event::VOTE_NEEDED, OWN, vec![(RESOLVE, PAGE), (TRIGGER, PAGE)]),
            (event::VETO_OPENED, OWN, vec![(RESOLVE, PAGE), (TRIGGER, PAGE)]),
            (event::PROPOSAL_APPROVED, OWN, vec![(TRIGGER, PAGE)]),
            (event::PROPOSAL_CLOSED, OWN, vec![(RESOLVE, OWN), (TRIGGER, PAGE)]),
            (event::RECOVERY_CLOSED, PAGE, vec![(RESOLVE, PAGE)]),
        ] {
            assert_eq!(actions(&during_outage(kind, topic), true), expected, "{kind}");
        }
    }

    #[test]
    fn a_false_alarm_opens_no_alert() {
        let failed = during_outage(event::ACTION_FAILED, OWN);
        assert_eq!(actions(&failed, false), [(TRIGGER, OWN)]);
        let excused = event::with(failed, [(event::FALSE_ALARM, "true".to_owned())]);
        assert_eq!(actions(&excused, false), [(ACKNOWLEDGE, OWN)]);
    }

    #[test]
    fn a_sink_without_pages_keeps_one_alert_for_each_topic() {
        for (kind, expected) in [
            (event::VOTE_NEEDED, vec![(TRIGGER, OWN)]),
            (event::VETO_OPENED, vec![(RESOLVE, OWN), (TRIGGER, OWN)]),
            (event::PROPOSAL_APPROVED, vec![(ACKNOWLEDGE, OWN)]),
            (event::PROPOSAL_CLOSED, vec![(RESOLVE, OWN)]),
        ] {
            assert_eq!(actions(&during_outage(kind, OWN), false), expected, "{kind}");
        }
    }
}
